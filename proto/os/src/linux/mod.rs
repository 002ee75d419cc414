//! The implementation for Linux.

mod memory;
mod pipe;
mod usage;

use std::{
    fs::{self, File},
    io::{self, IoSlice, IoSliceMut},
    num::NonZeroU64,
    os::fd::{AsRawFd as _, BorrowedFd},
    path::Path,
    process::Command,
};

use nix::{libc, setsockopt_impl, sockopt_impl, sys::socket::setsockopt};
use rustix::{
    fs::{
        Advice, CWD, FallocateFlags, Mode, OFlags, ResolveFlags, fadvise, fallocate, openat2,
        sendfile, syncfs,
    },
    io::{ReadWriteFlags, preadv2},
    net::{SendAncillaryBuffer, SendFlags, sendmsg},
    process::{Pid, Resource, Rlimit, getrlimit, prlimit},
};

use crate::{Os, ProcessLimits, ProcessUsage, ShortPath, SplicePipe};

sockopt_impl!(
    /// How many bytes must have arrived before the kernel wakes the reader (socket(7)).
    ReceiveLowWater,
    SetOnly,
    libc::SOL_SOCKET,
    libc::SO_RCVLOWAT,
    usize
);

sockopt_impl!(
    /// How many unsent bytes a socket accepts. Bytes in flight do not count.
    UnsentLowWater,
    SetOnly,
    libc::IPPROTO_TCP,
    libc::TCP_NOTSENT_LOWAT,
    usize
);

const UNSENT_BYTES_MAX: usize = 256 * 1024;

#[derive(Debug)]
pub(crate) struct Linux;

impl Os for Linux {
    fn open_cached(&self, path: &Path) -> Option<File> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        openat2(CWD, path, flags, Mode::empty(), ResolveFlags::CACHED).ok().map(File::from)
    }

    fn is_cached(&self, file: &File, offset: u64) -> bool {
        preadv2(file, &mut [IoSliceMut::new(&mut [0])], offset, ReadWriteFlags::NOWAIT) == Ok(1)
    }

    fn disable_readahead(&self, file: &File) {
        fadvise(file, 0, None, Advice::Random).ok();
    }

    fn evict(&self, file: &File, offset: u64, length: Option<NonZeroU64>) {
        fadvise(file, offset, length, Advice::DontNeed).ok();
    }

    fn allocate(&self, file: &File, size: u64) -> io::Result<()> {
        Ok(fallocate(file, FallocateFlags::empty(), 0, size)?)
    }

    fn sync_tree(&self, directory: &Path) -> io::Result<()> {
        Ok(syncfs(File::open(directory)?)?)
    }

    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        mut offset: u64,
        most: usize,
    ) -> io::Result<usize> {
        Ok(sendfile(socket, file, Some(&mut offset), most)?)
    }

    fn send_more(&self, socket: BorrowedFd<'_>, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        let flags = SendFlags::MORE | SendFlags::NOSIGNAL;
        Ok(sendmsg(socket, bytes, &mut SendAncillaryBuffer::default(), flags)?)
    }

    fn open_pipe(&self, capacity: usize) -> Option<Box<dyn SplicePipe>> {
        Some(Box::new(pipe::Pipe::open(capacity).ok()?))
    }

    fn set_receive_low_water(&self, socket: BorrowedFd<'_>, bytes: usize) -> bool {
        setsockopt(&socket, ReceiveLowWater, &bytes).is_ok()
    }

    fn limit_unsent_bytes(&self, socket: BorrowedFd<'_>) {
        setsockopt(&socket, UnsentLowWater, &UNSENT_BYTES_MAX).ok();
    }

    fn short_path(&self, directory: &Path) -> io::Result<ShortPath> {
        let opened = File::open(directory)?;
        Ok(ShortPath::new(format!("/proc/self/fd/{}", opened.as_raw_fd()).into(), opened))
    }

    fn memory_bytes(&self) -> Option<u64> {
        Some(memory::available())
    }

    fn open_files_max(&self) -> Option<u64> {
        getrlimit(Resource::Nofile).maximum
    }

    fn usage(&self) -> ProcessUsage {
        usage::read()
    }

    fn pid_space(&self) -> Option<String> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let namespace = fs::read_link("/proc/self/ns/pid").ok()?;
        Some(format!("{} {}", boot.trim(), namespace.display()))
    }

    fn limited_command(&self, program: &Path, _limits: ProcessLimits) -> io::Result<Command> {
        Ok(Command::new(program))
    }

    fn apply_limits(&self, process: Pid, limits: ProcessLimits) -> io::Result<()> {
        // `Data` counts memory that the process can write to. Its address space says little: Go
        // reserves much of it, and maps databases there.
        for (resource, bytes) in
            [(Resource::Data, limits.memory_bytes), (Resource::Fsize, limits.file_bytes)]
        {
            let limit = Rlimit { current: Some(bytes), maximum: Some(bytes) };
            prlimit(Some(process), resource, limit)?;
        }
        Ok(())
    }
}
