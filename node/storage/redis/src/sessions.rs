//! Upload sessions in Redis, so that any process can continue an upload.
//!
//! Redis may lose sessions: all of them when it restarts without its data, or the latest when a
//! replica takes over. The upload is then unknown, or another process continues it from an earlier
//! offset, and the client sends the missing bytes again. If only the last save of a session is
//! lost, the process that has the upload in memory goes on. Finished uploads do not depend on
//! sessions.

use std::time::{Duration, SystemTime};

use futures::{StreamExt, TryStreamExt};
use prost::Message;
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    metadata::CommitOutcome,
    sessions::{SessionRecord, UploadSessionStore},
};
use zot_redis::{RedisConnection, RedisKey, RedisKeyGroup, VersionedValue};

/// How long an expired session is kept. The cleanup of the upload finds in it what to remove.
const SLACK: Duration = Duration::from_secs(6 * 60 * 60);
/// When a client should try again while Redis is unavailable. A replica takes over within seconds.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// The number of sessions whose age is read at the same time.
const AGES_AT_A_TIME: usize = 32;

/// Upload sessions in Redis.
#[derive(Clone, Debug)]
pub struct RedisSessions {
    connection: RedisConnection,
    store: String,
    kept_for: Duration,
}

impl RedisSessions {
    /// Creates the store. Redis removes sessions that were not saved for `upload_expiry` and a few
    /// hours.
    #[must_use]
    pub fn new(connection: RedisConnection, upload_expiry: Duration) -> Self {
        Self { connection, store: String::new(), kept_for: upload_expiry.saturating_add(SLACK) }
    }

    /// Separates these sessions from those of other stores, because the cleanup of uploads looks
    /// for their bytes in one store. All processes of a cluster must use the same name for a store.
    #[must_use]
    pub fn of_store(self, name: impl Into<String>) -> Self {
        Self { store: name.into(), ..self }
    }

    fn room(&self) -> RedisKeyGroup<'_> {
        RedisKeyGroup::Uploads { store: &self.store }
    }

    fn key(&self, upload: UploadId) -> RedisKey {
        self.connection.key(self.room(), upload)
    }

    /// Returns when a session was last saved, by this machine's clock.
    async fn saved(&self, upload: UploadId) -> Result<Option<(UploadId, SystemTime)>> {
        let age =
            self.connection.age(&self.key(upload)).await.map_err(failed("find the age", upload))?;
        let now = SystemTime::now();
        Ok(age.map(|age| (upload, now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH))))
    }
}

#[boxed]
impl UploadSessionStore for RedisSessions {
    async fn save(
        &self,
        upload: UploadId,
        session: &SessionRecord,
        previous: Option<u64>,
    ) -> Result<CommitOutcome> {
        let key = self.key(upload);
        let new =
            VersionedValue { revision: session.revision, value: session.encode_to_vec().into() };
        let written = self
            .connection
            .compare_and_set(&key, &new, previous, self.kept_for)
            .await
            .map_err(failed("save", upload))?;
        Ok(if written { CommitOutcome::Committed } else { CommitOutcome::Conflict })
    }

    async fn load(&self, upload: UploadId) -> Result<Option<SessionRecord>> {
        let found = self
            .connection
            .get_versioned(&self.key(upload))
            .await
            .map_err(failed("load", upload))?;
        let decode = |found: VersionedValue| SessionRecord::decode(found.value);
        found
            .map(decode)
            .transpose()
            .map_err(|error| Error::damaged(format!("the session of upload {upload}"), error))
    }

    async fn remove(&self, upload: UploadId) -> Result<()> {
        self.connection.delete(&self.key(upload)).await.map_err(failed("remove", upload))
    }

    async fn list(&self) -> Result<Vec<(UploadId, SystemTime)>> {
        let ids = self
            .connection
            .ids(self.room())
            .await
            .map_err(not_reached("list upload sessions".to_owned()))?;
        let uploads: Vec<UploadId> = ids.iter().filter_map(|id| id.parse().ok()).collect();
        let saved = futures::stream::iter(uploads)
            .map(|upload| self.saved(upload))
            .buffer_unordered(AGES_AT_A_TIME);
        // Sessions that ended during the listing are skipped.
        saved.try_filter_map(async |saved| Ok(saved)).try_collect().await
    }

    fn shared(&self) -> bool {
        true
    }
}

/// Wraps the failure of `act` on the session of an upload; for `map_err`.
fn failed(
    act: &'static str,
    upload: UploadId,
) -> impl FnOnce(zot_redis::RedisCommandError) -> Error {
    not_reached(format!("{act} the session of upload {upload}"))
}

fn not_reached(act: String) -> impl FnOnce(zot_redis::RedisCommandError) -> Error {
    move |error| match error {
        zot_redis::RedisCommandError::Unreachable { .. }
        | zot_redis::RedisCommandError::TimedOut { .. } => {
            Error::unavailable("the upload session store", RETRY_AFTER, Error::remote(act, error))
        }
        zot_redis::RedisCommandError::Refused { .. } => Error::remote(act, error),
    }
}
