//! Removes files that no row refers to, from a store that only this process uses: a killed process
//! put them in place and did not commit their rows.

use std::time::Duration;

use tokio::time::sleep;
use zot_ports::{Result, blobs::StoredFile};
use zot_runtime::telemetry::AUDITED;
use zot_storage::tables::BlobTable;

use super::{SweepResult, Sweeper};

/// How long a push takes at most, as a rule, from putting a file in place to committing its row.
const COMMITTED_WITHIN: Duration = Duration::from_secs(1);
/// The most new files without rows that are examined twice.
const NEWER_MAX: usize = 1000;

impl Sweeper {
    /// Removes old files without rows. Image layouts keep theirs until their rows change. Returns
    /// whether there are newer ones that a process may have left when it died.
    pub(super) async fn sweep_files(&self, swept: &mut SweepResult) -> Result<bool> {
        let Some(kept_for) = self.content.kept_for else { return Ok(false) };
        let mut newer = Vec::new();
        for folder in self.content.blobs.folders().await? {
            let files = self.content.blobs.files(&folder).await?;
            swept.seen += files.len();
            for file in files {
                let is_old = self
                    .content
                    .wall
                    .now()
                    .duration_since(file.modified)
                    .is_ok_and(|age| age >= kept_for);
                if !is_old {
                    if newer.len() < NEWER_MAX && !self.is_used(&file).await? {
                        newer.push(file);
                    }
                } else if self.remove_unused(&file).await? {
                    tracing::info!(target: AUDITED, module = "gc", file = file.key.as_str(), "removed a file that no row refers to");
                }
            }
        }
        // Where much is pushed, there always are some whose rows come a moment later.
        if !newer.is_empty() {
            sleep(COMMITTED_WITHIN).await;
        }
        for file in &newer {
            if !self.is_used(file).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a row refers to a file.
    async fn is_used(&self, StoredFile { key, repository, .. }: &StoredFile) -> Result<bool> {
        let at = key.clone().into();
        if let Some(repository) = repository {
            return self.reaper.refers_to(repository, &at).await;
        }
        let blob = self.content.metadata.value(BlobTable::key(key.digest())).await?;
        Ok(blob.and_then(|blob| blob.address(key.digest())) == Some(at))
    }

    async fn remove_unused(&self, file: &StoredFile) -> Result<bool> {
        let Some(_name) = self.content.names.remove(file.key.digest()) else { return Ok(false) };
        let is_unused = !self.is_used(file).await?;
        if is_unused {
            self.content.blobs.delete(&file.key.clone().into()).await?;
        }
        Ok(is_unused)
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, sync::Arc};

    use zot_contract::{
        Registry,
        suite::{SuiteClient, content::blob_of},
    };
    use zot_oci::Digest;
    use zot_storage::{LocalEngine, LocalOptions, WallClock};

    use super::*;

    const HOUR: Duration = Duration::from_secs(60 * 60);
    const DELAY: Duration = Duration::from_secs(60);

    /// Sweeps a store with a new file, for which a row is or is not committed meanwhile. Returns
    /// whether a sweep is due again after the delay.
    async fn is_due_again(is_committed: bool) -> bool {
        let root = tempfile::tempdir().unwrap();
        let options = LocalOptions { root: root.path().to_owned(), durable: false, dedupe: true };
        let engine =
            LocalEngine::open(&options, &|_, _| {}).await.unwrap().engine.with_collection(DELAY);
        let client = SuiteClient::new(&(Arc::new(engine.clone()) as Arc<dyn Registry>), "a");
        client.push_blob("abc").await;
        let content = blob_of(1, 300_000);
        let file = root.path().join(zot_ports::BlobKey::shared(&Digest::sha256(&content)).as_str());
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, &content).unwrap();
        let sweeper = Sweeper::new(&engine);
        // The clock stands still during the push, which may take longer than `COMMITTED_WITHIN`. A
        // paused clock does not jump while a blocking task runs.
        tokio::time::pause();
        let (pushing, pushed) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || pushed.recv_timeout(DELAY));
        let (swept, ()) = tokio::join!(sweeper.sweep(HOUR, u32::MAX), async {
            if is_committed {
                client.push_blob(content).await;
            }
            tokio::time::resume();
            drop(pushing);
        });
        assert!(swept.unwrap().seen > 0);
        let later =
            engine.with_wall_clock(WallClock::new(|| std::time::SystemTime::now() + DELAY * 2));
        Sweeper::new(&later).sweep(HOUR, u32::MAX).await.unwrap().seen > 0
    }

    #[tokio::test]
    async fn only_what_a_dead_process_may_have_left_makes_a_sweep_due_again() {
        assert!(is_due_again(false).await);
        assert!(!is_due_again(true).await);
    }
}
