//! A mounted file system in a file.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::{Flavour, command, run, try_run};

/// How long a file system may be busy although the test has closed its files. A process that
/// another test starts at that moment has copies of them until it runs its program.
const BUSY_MAX: Duration = Duration::from_secs(10);

/// A mounted file system. Dropping it unmounts it.
#[derive(Debug)]
pub(super) struct Mount {
    /// The directory on which it is mounted.
    pub(super) path: PathBuf,
    /// The file that contains it.
    pub(super) device: PathBuf,
    options: String,
}

impl Mount {
    /// Creates a file system of `mebibytes` in a file of `directory`, and mounts it beside the
    /// file.
    pub(super) fn make(
        directory: &Path,
        name: &str,
        mebibytes: u64,
        flavour: Flavour,
    ) -> Result<Self, String> {
        let device = directory.join(format!("{name}.device"));
        let sized = File::create(&device).and_then(|file| file.set_len(mebibytes << 20));
        sized.map_err(|error| format!("cannot make a file for a disk: {error}"))?;
        // By default, some blocks are reserved for root, which may run the tests.
        try_run(command("mkfs.ext4").args(["-q", "-F", "-m", "0"]).arg(&device))?;
        let mount =
            Self { path: directory.join(name), device, options: format!("loop{}", flavour.0) };
        fs::create_dir(&mount.path)
            .map_err(|error| format!("cannot make a directory to mount at: {error}"))?;
        mount.mount()?;
        Ok(mount)
    }

    pub(super) fn mount(&self) -> Result<(), String> {
        try_run(
            command("mount")
                .args(["-t", "ext4", "-o", &self.options])
                .arg(&self.device)
                .arg(&self.path),
        )
    }

    pub(super) fn unmount(&self) -> Result<(), String> {
        let begun = Instant::now();
        loop {
            match try_run(command("umount").arg(&self.path)) {
                Err(reason) if reason.contains("busy") && begun.elapsed() < BUSY_MAX => {}
                unmounted => return unmounted,
            }
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // After a failed test, files may still be open. The mount then ends when they are closed.
        if self.unmount().is_err() {
            try_run(command("umount").arg("--lazy").arg(&self.path)).ok();
        }
    }
}

/// Freezes a file system until this is dropped. Programs that write to it wait.
pub(super) struct Still<'a>(&'a Path);

impl<'a> Still<'a> {
    pub(super) fn new(path: &'a Path) -> Self {
        run(command("fsfreeze").arg("--freeze").arg(path));
        Self(path)
    }
}

impl Drop for Still<'_> {
    fn drop(&mut self) {
        run(command("fsfreeze").arg("--unfreeze").arg(self.0));
    }
}
