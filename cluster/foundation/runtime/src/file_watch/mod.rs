//! Watches files that must be reloaded when they change: written in place, replaced by a rename, or
//! behind a replaced symlink.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::fingerprint::FileSetFingerprint;
use crate::tasks::spawn_blocking;

/// The pause between two checks. Polling works on every file system, and misses nothing when a
/// folder or a link is replaced.
pub const RELOAD_POLL: Duration = Duration::from_secs(1);

/// Detects that files which belong together have changed since they were last read.
#[derive(Debug)]
pub struct FileWatch {
    paths: Vec<PathBuf>,
    /// The state in which the files were last read, with or without success.
    tried: Mutex<FileSetFingerprint>,
}

impl FileWatch {
    /// Watches these files. Call it before they are read, so that the next check notices a change
    /// in between.
    pub fn new(paths: Vec<PathBuf>) -> Self {
        let tried = Mutex::new(state_of(&paths));
        Self { paths, tried }
    }

    /// Records the current state of the files, which the caller is about to read.
    pub fn trying(&self) {
        *self.tried.lock() = self.now();
    }

    /// Whether the files are as they were when they were last read.
    pub fn is_current(&self) -> bool {
        *self.tried.lock() == self.now()
    }

    /// Calls `changed` whenever the files have changed and then stayed the same for one `poll`,
    /// until cancelled.
    ///
    /// The pause gives other processes time to replace several files, or to write one in pieces.
    /// `changed` may block. It is called once for each state of the files, even if it fails.
    pub async fn watch(
        self: Arc<Self>,
        poll: Duration,
        stop: CancellationToken,
        changed: impl Fn() + Send + Sync + 'static,
    ) {
        let changed = Arc::new(changed);
        let mut seen = self.tried.lock().clone();
        while stop.run_until_cancelled(tokio::time::sleep(poll)).await.is_some() {
            let (watch, changed, before) = (Arc::clone(&self), Arc::clone(&changed), seen.clone());
            let checked = spawn_blocking(move || watch.check(&before, &*changed));
            match checked.await {
                Ok(now) => seen = now,
                Err(error) => tracing::error!(%error, "could not check watched files for changes"),
            }
        }
    }

    /// Checks the files once. Calls `changed` if they differ from when they were last read, but not
    /// from `seen`.
    pub fn check(&self, seen: &FileSetFingerprint, changed: impl Fn()) -> FileSetFingerprint {
        let now = self.now();
        if now == *seen && now != *self.tried.lock() {
            *self.tried.lock() = now.clone();
            changed();
        }
        now
    }

    fn now(&self) -> FileSetFingerprint {
        state_of(&self.paths)
    }
}

fn state_of(paths: &[PathBuf]) -> FileSetFingerprint {
    FileSetFingerprint::of(paths.iter().map(PathBuf::as_path))
}

#[cfg(test)]
mod tests;
