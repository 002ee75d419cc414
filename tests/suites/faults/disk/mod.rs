//! A disk for one test: a mounted file system in a file. It can be filled, frozen, made to fail, or
//! lose its power.
//!
//! The device file is in a second file system of the same kind. While that one is frozen
//! (`fsfreeze`), nothing can be written to the device. A copy of the file then has the content of
//! the device at one instant. When the copy is mounted, it is the disk after a power cut: data that
//! the registry's file system had only in memory is gone.

mod frozen;
mod mount;
mod tests;

use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use tempfile::TempDir;
use zot_tests::{
    Sandbox, needs,
    sandbox::{Builder, OUTAGE},
};

pub(crate) use self::frozen::Frozen;
use self::mount::{Mount, Still};

/// The programs that create, freeze and break a disk.
const PROGRAMS: [&str; 7] = ["mkfs.ext4", "mount", "umount", "fsfreeze", "chattr", "cp", "perl"];

/// Calls `FS_IOC_SHUTDOWN` with `FS_SHUTDOWN_FLAGS_NOLOGFLUSH` (linux/fs.h). Perl is used because
/// every Debian has it.
const SHUT_DOWN: &str = r#"use Fcntl; sysopen(my $f, $ARGV[0], O_RDONLY) or die "open: $!"; my $flags = pack("L", 2); ioctl($f, 0x8004587d, $flags) or die "ioctl: $!";"#;

/// The errors that a registry logs when its disk fails. Any other error, such as a panic, fails the
/// test.
const STORAGE_ERRORS: [&str; 2] =
    ["could not commit metadata: reopening the database", "could not reopen the metadata store"];

/// Options for mounting the file system, in addition to `loop`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flavour(&'static str);

/// ext4 with its defaults.
pub(crate) const PLAIN: Flavour = Flavour("");
/// Writes only what programs sync: no periodic commit, and no flush when a file is renamed over
/// another.
pub(crate) const LAZY: Flavour = Flavour(",noauto_da_alloc,commit=300");

/// A mounted file system. Dropping it unmounts it and removes its file.
#[derive(Debug)]
pub(crate) struct Disk {
    // The fields are dropped in this order.
    disk: Mount,
    outer: Mount,
    directory: TempDir,
}

/// The content of a device at one instant.
#[derive(Debug)]
pub(crate) struct Copy(PathBuf);

impl Disk {
    /// Creates a file system of `mebibytes`, or ends the test through [`needs::missing`].
    pub(crate) fn new(mebibytes: u64, flavour: Flavour) -> Self {
        needs::root();
        for program in PROGRAMS {
            needs::program(program);
        }
        // In a container, even root may be unable to mount a loop device.
        Self::make(mebibytes, flavour)
            .unwrap_or_else(|reason| needs::missing(format!("cannot mount a disk: {reason}")))
    }

    fn make(mebibytes: u64, flavour: Flavour) -> Result<Self, String> {
        let directory =
            tempfile::Builder::new().prefix("zot-disk-").tempdir().expect("a temporary directory");
        let outer = Mount::make(directory.path(), "outer", 2 * mebibytes, PLAIN)?;
        let disk = Mount::make(&outer.path, "disk", mebibytes, flavour)?;
        Ok(Self { disk, outer, directory })
    }

    /// Returns the directory on which it is mounted.
    pub(crate) fn path(&self) -> &Path {
        &self.disk.path
    }

    /// Prepares a registry with its storage on this disk. It may log that the disk fails.
    pub(crate) fn sandbox(&self) -> Builder {
        let builder = Sandbox::builder().root(&self.path().join("root")).set("/log/level", "warn");
        STORAGE_ERRORS.into_iter().chain(OUTAGE).fold(builder, Builder::tolerate_errors)
    }

    fn filler(&self) -> PathBuf {
        self.path().join("filler")
    }

    /// Copies the device at one instant between the call and the return.
    pub(crate) fn copy(&self) -> Copy {
        let copy = self.directory.path().join("copy");
        let still = Still::new(&self.outer.path);
        run(command("cp").arg("--sparse=always").arg(&self.disk.device).arg(&copy));
        drop(still);
        Copy(copy)
    }

    /// Replaces the disk's content by a copy, as after a power cut. No file of the disk may be
    /// open.
    pub(crate) fn go_on_from(&self, copy: &Copy) {
        self.disk.unmount().expect("a disk that nobody uses");
        run(command("cp").arg("--sparse=always").arg(&copy.0).arg(&self.disk.device));
        self.disk.mount().expect("a journal that can be replayed");
    }

    /// Makes every access fail from now on, like a broken device.
    pub(crate) fn fail(&self) {
        run(command("perl").arg("-e").arg(SHUT_DOWN).arg(self.path()));
    }

    /// Mounts the disk again after a failure. No file of the disk may be open.
    pub(crate) fn mount_again(&self) {
        self.disk.unmount().expect("a disk that nobody uses");
        self.disk.mount().expect("a journal that can be replayed");
    }

    /// Writes all pending data, as the kernel does from time to time.
    pub(crate) fn write_back(&self) {
        run(command("sync").arg("-f").arg(self.path()));
    }

    /// Fills the disk except for `left` bytes.
    pub(crate) fn fill(&self, left: u64) {
        let mut filler =
            File::options().create(true).append(true).open(self.filler()).expect("a file");
        for piece in [1 << 20, 64 << 10, 4096, 1024_usize] {
            let piece = vec![0xa5; piece];
            while filler
                .write_all(&piece)
                .inspect_err(|error| assert_eq!(error.kind(), ErrorKind::StorageFull))
                .is_ok()
            {}
        }
        let size = filler.metadata().expect("a size").len();
        filler.set_len(size.saturating_sub(left)).expect("a shorter filler");
        filler.sync_all().expect("a filler on the disk");
    }

    /// Frees the space again.
    pub(crate) fn free(&self) {
        fs::remove_file(self.filler()).expect("the filler");
        // ext4 gives blocks back once its journal has the removal.
        self.write_back();
    }
}

fn command(program: &str) -> Command {
    Command::new(needs::program(program))
}

/// Runs a program and waits for its end. The error is the first line of its output.
fn try_run(command: &mut Command) -> Result<(), String> {
    let Output { status, stderr, .. } =
        command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&stderr);
    Err(said.lines().next().map_or_else(|| format!("{command:?}: {status}"), str::to_owned))
}

fn run(command: &mut Command) {
    try_run(command).expect("a disk that was mounted before");
}
