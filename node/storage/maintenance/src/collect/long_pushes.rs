//! Keeps the first blobs of a push that takes longer than `gcDelay`.
//!
//! Nothing says which blobs belong to one push until its manifest arrives. So an uploaded blob
//! waits for as long as its repository receives uploads, up to a limit.

use std::time::Duration;

use zot_oci::RepositoryName;
use zot_runtime::telemetry::chain;
use zot_storage::tables::rows::LinkRow;

use crate::{GarbageCollector, garbage::GarbageCandidate};

/// How much longer than `gcDelay` a blob waits at most, in milliseconds: a day. Otherwise a busy
/// repository would keep abandoned blobs for ever.
const EXTENDED_MAX_MS: u64 = 24 * 60 * 60 * 1000;

impl GarbageCollector {
    /// Learns of recent uploads that did not pass through this process.
    pub(super) async fn find_saved_uploads(&self, kept_for: Duration) {
        let read = self.activity.read_sessions(&*self.sessions, &self.content.wall, kept_for);
        if let Err(error) = read.await {
            tracing::warn!(module = "gc", error = %chain(&error), "could not read the upload sessions: garbage collection waits only for pushes to this process");
        }
    }

    /// Returns until when a push in progress may need a blob; zero if none does.
    pub(super) fn pushed_until(
        &self,
        name: &RepositoryName,
        candidate: GarbageCandidate,
        link: &LinkRow,
    ) -> u64 {
        // Its image was removed, and no client has uploaded it or asked for it since.
        if link.touched_unix_ms < candidate.since {
            return 0;
        }
        let kept_for = self.content.kept_for.unwrap_or_default().as_millis();
        let kept_for = u64::try_from(kept_for).unwrap_or(u64::MAX);
        self.activity.last(name, self.content.wall.unix_ms()).map_or(0, |last| {
            last.min(link.touched_unix_ms.saturating_add(EXTENDED_MAX_MS)).saturating_add(kept_for)
        })
    }
}
