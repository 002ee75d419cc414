//! The implementation for every Unix. It copies bytes where Linux does not, and knows nothing about
//! the page cache.

mod link;
mod shell;
mod sync;

use std::{
    fs::{self, File},
    io::{self, IoSlice},
    num::NonZeroU64,
    os::{fd::BorrowedFd, unix::fs::FileExt as _},
    path::Path,
    process::Command,
    sync::LazyLock,
};

use rustix::{
    process::{Pid, Resource, getrlimit},
    time::{ClockId, clock_gettime},
};

use crate::{Os, ProcessLimits, ProcessUsage, ShortPath, SplicePipe};

/// The most bytes that one call copies. What a socket does not accept of them is read again.
const BUFFER_BYTES: usize = 64 * 1024;

/// `OPEN_MAX` of macOS. Its hard limit is usually "unlimited", but it does not grant that.
const OPEN_FILES_MAX: u64 = 10_240;

#[derive(Debug)]
pub(crate) struct Portable;

impl Os for Portable {
    fn open_cached(&self, _path: &Path) -> Option<File> {
        None
    }

    fn is_cached(&self, _file: &File, _offset: u64) -> bool {
        false
    }

    fn disable_readahead(&self, _file: &File) {}

    fn evict(&self, _file: &File, _offset: u64, _length: Option<NonZeroU64>) {}

    /// Writes zeros, because `set_len` would leave a hole.
    fn allocate(&self, file: &File, size: u64) -> io::Result<()> {
        let zeros = vec![0; BUFFER_BYTES];
        for offset in (file.metadata()?.len()..size).step_by(BUFFER_BYTES) {
            let length = (size - offset).min(BUFFER_BYTES as u64) as usize;
            file.write_all_at(&zeros[..length], offset)?;
        }
        Ok(())
    }

    fn sync_tree(&self, directory: &Path) -> io::Result<()> {
        sync::sync_tree(directory)
    }

    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        offset: u64,
        most: usize,
    ) -> io::Result<usize> {
        let mut buffer = vec![0; most.min(BUFFER_BYTES)];
        match file.read_at(&mut buffer, offset)? {
            0 => Ok(0),
            read => Ok(rustix::io::write(socket, &buffer[..read])?),
        }
    }

    fn send_more(&self, socket: BorrowedFd<'_>, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        Ok(rustix::io::writev(socket, bytes)?)
    }

    fn open_pipe(&self, _capacity: usize) -> Option<Box<dyn SplicePipe>> {
        None
    }

    /// Without pipes, waiting for more bytes would only add latency.
    fn set_receive_low_water(&self, _socket: BorrowedFd<'_>, _bytes: usize) -> bool {
        false
    }

    fn limit_unsent_bytes(&self, _socket: BorrowedFd<'_>) {}

    fn short_path(&self, directory: &Path) -> io::Result<ShortPath> {
        link::short_path(directory)
    }

    fn memory_bytes(&self) -> Option<u64> {
        static BYTES: LazyLock<Option<u64>> = LazyLock::new(|| {
            // rustix has no `sysconf`.
            let output = Command::new("getconf").arg("_PHYS_PAGES").output().ok()?;
            let pages: u64 = str::from_utf8(&output.stdout).ok()?.trim().parse().ok()?;
            pages.checked_mul(rustix::param::page_size() as u64)
        });
        *BYTES
    }

    fn open_files_max(&self) -> Option<u64> {
        let limit = getrlimit(Resource::Nofile);
        limit.maximum.or(limit.current.map(|current| current.max(OPEN_FILES_MAX)))
    }

    fn usage(&self) -> ProcessUsage {
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        ProcessUsage {
            cpu_seconds: Some(cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9),
            open_files: fs::read_dir("/dev/fd").ok().map(|files| files.count() as f64),
            ..ProcessUsage::default()
        }
    }

    fn pid_space(&self) -> Option<String> {
        None
    }

    fn limited_command(&self, program: &Path, limits: ProcessLimits) -> io::Result<Command> {
        shell::limited_command(program, limits)
    }

    /// The shell has set them.
    fn apply_limits(&self, _process: Pid, _limits: ProcessLimits) -> io::Result<()> {
        Ok(())
    }
}
