//! What callers can rely on, whichever implementation they get.

use std::{
    fmt::Debug,
    fs::File,
    io::{self, IoSlice},
    num::NonZeroU64,
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    process::Command,
};

use rustix::process::Pid;

/// The operations that differ between operating systems.
pub trait Os: Debug + Sync {
    /// Opens a file for reading, if that is known not to wait for the disk.
    fn open_cached(&self, path: &Path) -> Option<File>;

    /// Returns whether the byte at `offset` is known to be in the page cache.
    fn is_cached(&self, file: &File, offset: u64) -> bool;

    /// Advises the kernel not to read ahead in a file.
    fn disable_readahead(&self, file: &File);

    /// Advises the kernel to drop a range of a file from the page cache. Without a `length`, the
    /// range ends with the file.
    fn evict(&self, file: &File, offset: u64, length: Option<NonZeroU64>);

    /// Extends a file without holes to `size` bytes and allocates their disk space. A longer file
    /// stays as it is.
    ///
    /// # Errors
    /// Returns `StorageFull` or `QuotaExceeded` if there is no space, and another error if the file
    /// system cannot allocate in advance.
    fn allocate(&self, file: &File, size: u64) -> io::Result<()>;

    /// Makes a directory durable with all files and directories below it on the same file system.
    ///
    /// # Errors
    /// The directory cannot be opened, or the disk fails.
    fn sync_tree(&self, directory: &Path) -> io::Result<()>;

    /// Sends up to `most` bytes of a file, from `offset` on. Returns how many were sent, which is 0
    /// at the end of the file.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the socket accepts no bytes now, and all other errors of the socket
    /// and the file.
    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        offset: u64,
        most: usize,
    ) -> io::Result<usize>;

    /// Sends bytes that more follow at once, so the kernel may hold them back until then. Returns
    /// how many were sent.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the socket accepts no bytes now, and all other errors of the socket.
    fn send_more(&self, socket: BorrowedFd<'_>, bytes: &[IoSlice<'_>]) -> io::Result<usize>;

    /// Opens a pipe, if possible with room for `capacity` bytes. Returns `None` if the system has
    /// no `splice`, or no pipe left.
    fn open_pipe(&self, capacity: usize) -> Option<Box<dyn SplicePipe>>;

    /// Sets how many bytes must have arrived before a socket is readable, so that they go through a
    /// pipe together. Returns whether it is set.
    fn set_receive_low_water(&self, socket: BorrowedFd<'_>, bytes: usize) -> bool;

    /// Keeps a socket from queuing more than a few hundred KiB that its peer has no room for, if
    /// the system can. Otherwise each peer that reads nothing costs several MiB in the kernel.
    fn limit_unsent_bytes(&self, socket: BorrowedFd<'_>);

    /// Returns a short path to a directory. The address of a Unix socket has room for only about
    /// 100 bytes.
    ///
    /// # Errors
    /// The directory cannot be accessed, or the path cannot be created.
    fn short_path(&self, directory: &Path) -> io::Result<ShortPath>;

    /// Returns the bytes of memory of this machine or container, if they are known.
    fn memory_bytes(&self) -> Option<u64>;

    /// Returns the value to which this process can raise its limit on open files. `None` means no
    /// limit.
    fn open_files_max(&self) -> Option<u64>;

    /// Returns the resource usage of this process.
    fn usage(&self) -> ProcessUsage;

    /// Identifies the boot of the kernel and the PID namespace in which the ID of this process is
    /// valid, if they are known.
    fn pid_space(&self) -> Option<String>;

    /// Returns a command that runs `program`. Pass the process to [`Os::apply_limits`] after its
    /// start: some systems set the limits before the start, and others after it.
    ///
    /// # Errors
    /// Either this or the start returns `NotFound` if there is no such program.
    fn limited_command(&self, program: &Path, limits: ProcessLimits) -> io::Result<Command>;

    /// Completes [`Os::limited_command`].
    ///
    /// # Errors
    /// The system refuses the limits.
    fn apply_limits(&self, process: Pid, limits: ProcessLimits) -> io::Result<()>;
}

/// A pipe through which the kernel moves bytes between sockets without copying them. Each method
/// returns how many bytes it moved.
pub trait SplicePipe: Debug + Send + Sync {
    /// Moves up to `most` received bytes into the pipe. Moves none if the socket has ended.
    ///
    /// # Errors
    /// Returns `WouldBlock` if no bytes have arrived, and all other errors of the socket.
    fn fill(&self, socket: BorrowedFd<'_>, most: usize) -> io::Result<usize>;

    /// Moves up to `most` bytes to a socket.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the socket accepts no bytes now, and all other errors of the socket.
    fn send(&self, socket: BorrowedFd<'_>, most: usize) -> io::Result<usize>;

    /// Appends bytes to `memory`, up to its capacity.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the pipe is empty.
    fn read(&self, memory: &mut Vec<u8>) -> io::Result<usize>;
}

/// A short path to a directory. It is valid until this is dropped.
#[derive(Debug)]
pub struct ShortPath {
    path: PathBuf,
    _guard: Box<dyn Debug + Send>,
}

impl ShortPath {
    /// `guard` keeps the path valid.
    pub(crate) fn new(path: PathBuf, guard: impl Debug + Send + 'static) -> Self {
        Self { path, _guard: Box::new(guard) }
    }

    /// Returns the path of an entry of the directory.
    pub fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

/// Resource limits for a child process.
#[derive(Debug, Clone, Copy)]
pub struct ProcessLimits {
    /// The most memory that it can write to. macOS may refuse this limit, and then there is none.
    pub memory_bytes: u64,
    /// The largest file that it can write.
    pub file_bytes: u64,
}

/// The resource usage of a process, as far as the system reports it.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProcessUsage {
    /// User and system CPU time.
    pub cpu_seconds: Option<f64>,
    /// Resident memory.
    pub resident_bytes: Option<f64>,
    /// Virtual memory.
    pub virtual_bytes: Option<f64>,
    /// The number of threads.
    pub threads: Option<f64>,
    /// The number of open file descriptors.
    pub open_files: Option<f64>,
    /// The start of the process, since the Unix epoch.
    pub start_seconds: Option<f64>,
}
