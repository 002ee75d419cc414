//! The repositories that clients are uploading to. Garbage collection keeps the first blobs of a
//! push while later ones arrive.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_oci::RepositoryName;
use zot_ports::sessions::UploadSessionStore;
use zot_timing::milliseconds;

use crate::{Result, WallClock};

/// The number of repositories at which the half that has been idle longest is forgotten.
const REPOSITORIES_MAX: usize = 16_384;

/// The most saved sessions that are read at a time, the newest first.
const SESSIONS_READ_MAX: usize = 256;

/// The upload requests of clients in this process, by repository.
#[derive(Debug, Default)]
pub struct UploadActivity(Mutex<HashMap<RepositoryName, RepositoryUploads>>);

#[derive(Debug, Default)]
struct RepositoryUploads {
    running: usize,
    last_unix_ms: u64,
}

/// A request that writes to an upload. Dropping it ends the request.
pub(super) struct RunningUpload {
    activity: Arc<UploadActivity>,
    repository: RepositoryName,
    wall: WallClock,
}

impl UploadActivity {
    pub(super) fn begin(
        self: &Arc<Self>,
        repository: &RepositoryName,
        wall: &WallClock,
    ) -> RunningUpload {
        self.update(repository, wall.unix_ms(), |uploads| uploads.running += 1);
        let (repository, wall) = (repository.clone(), wall.clone());
        RunningUpload { activity: Arc::clone(self), repository, wall }
    }

    /// Returns when a client last uploaded to a repository: `now_unix_ms` while a request runs.
    pub fn last(&self, repository: &RepositoryName, now_unix_ms: u64) -> Option<u64> {
        let repositories = self.0.lock();
        let uploads = repositories.get(repository)?;
        Some(if uploads.running > 0 { now_unix_ms } else { uploads.last_unix_ms })
    }

    /// Adds the uploads whose sessions were saved `within` this time. They may have gone to another
    /// node, or to this one before a restart.
    pub async fn read_sessions(
        &self,
        sessions: &dyn UploadSessionStore,
        wall: &WallClock,
        within: Duration,
    ) -> Result<()> {
        let (now, now_unix_ms) = (wall.now(), wall.unix_ms());
        let saved = sessions.list().await?.into_iter();
        let mut recent: Vec<_> = saved
            .map(|(id, at)| (id, now.duration_since(at).unwrap_or_default()))
            .filter(|(_, age)| *age < within)
            .collect();
        recent.sort_by_key(|(_, age)| *age);
        for (id, age) in recent.into_iter().take(SESSIONS_READ_MAX) {
            if let Some(session) = sessions.load(id).await?.filter(|session| !session.ended)
                && let Ok(repository) = session.repository.parse()
            {
                let age = milliseconds(age);
                self.update(&repository, now_unix_ms.saturating_sub(age), |_| {});
            }
        }
        Ok(())
    }

    fn update(
        &self,
        repository: &RepositoryName,
        unix_ms: u64,
        change: impl FnOnce(&mut RepositoryUploads),
    ) {
        let mut repositories = self.0.lock();
        if repositories.len() >= REPOSITORIES_MAX && !repositories.contains_key(repository) {
            let mut times: Vec<u64> = repositories.values().map(|it| it.last_unix_ms).collect();
            let median = *times.select_nth_unstable(REPOSITORIES_MAX / 2).1;
            repositories.retain(|_, it| it.running > 0 || it.last_unix_ms > median);
        }
        let uploads = repositories.entry(repository.clone()).or_default();
        uploads.last_unix_ms = uploads.last_unix_ms.max(unix_ms);
        change(uploads);
    }
}

impl Drop for RunningUpload {
    fn drop(&mut self) {
        self.activity.update(&self.repository, self.wall.unix_ms(), |uploads| uploads.running -= 1);
    }
}
