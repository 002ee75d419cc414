//! Notices that another database has used the bucket while no process of this one was running, which
//! heartbeats cannot show.
//!
//! Each start writes a random token to the database, and then to the bucket. So the bucket has a
//! token that the database lacks only if the last start was with another database, or if this one is
//! a backup from before that start. Only the servers of the two can tell these cases apart.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};
use zot_macros::boxed;
use zot_ports::{
    metadata::{MetadataStore, RawValue, retry_for_value},
    writers::ProcessAddress,
};
use zot_storage::{Error, Result, tables::StartsTable};
use zot_timing::{now_unix_ms, rfc3339};

use super::{WriterGuard, heartbeat::LAST_START};

/// The most tokens in the database. Of processes that start together, any may write to the bucket
/// last.
const TOKENS_MAX: usize = 64;
/// For how long a foreign start is reported: a week.
const REPORTED_FOR_MS: u64 = 7 * 24 * 3_600_000;

/// A start of a process on a bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreStart {
    token: String,
    /// The process.
    pub address: ProcessAddress,
    /// The database server that it was connected to, if that is known.
    pub database_server: Option<String>,
    /// The time by its clock, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
}

/// The starts that a database knows.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct KnownStarts {
    /// The newest first. There is none in a new or rebuilt database, which can judge no start.
    tokens: Vec<String>,
    /// The last start that was found in the bucket, and was not among them.
    foreign: Option<StoreStart>,
    /// When it was found, in milliseconds since the Unix epoch.
    found_unix_ms: u64,
}

impl KnownStarts {
    /// A row that is absent or cannot be read knows no start.
    fn decode(row: &RawValue) -> Self {
        serde_json::from_slice(&row.0).unwrap_or_default()
    }

    /// Adds the start of this process and the `last` one in the bucket, whose token stays there if the
    /// bucket takes no writes. Returns whether that one was foreign.
    fn add(&mut self, own: &StoreStart, last: Option<&StoreStart>) -> bool {
        let foreign = last.filter(|it| !self.tokens.is_empty() && !self.tokens.contains(&it.token));
        for start in last.into_iter().chain([own]) {
            self.tokens.retain(|token| *token != start.token);
            self.tokens.insert(0, start.token.clone());
        }
        self.tokens.truncate(TOKENS_MAX);
        if foreign.is_some() {
            self.foreign = foreign.cloned();
            self.found_unix_ms = own.unix_ms;
        }
        foreign.is_some()
    }
}

impl WriterGuard {
    /// Records this start in both stores, unless that is done, and logs if the start before it was a
    /// [foreign](Self::foreign_start) one. Waits until there is no second writer.
    #[boxed]
    pub async fn record_start(&self) -> Result<()> {
        let is_recorded = self.is_start_recorded.load(Ordering::Relaxed);
        let Some(metadata) = self.stores.metadata.as_deref().filter(|_| !is_recorded) else {
            return Ok(());
        };
        self.expect_sole_writer().await?;
        let own = StoreStart {
            token: self.process.clone(),
            address: ProcessAddress::current(),
            database_server: self.database_server(),
            unix_ms: now_unix_ms(),
        };
        // Before the row, in which its token was written first.
        let last = self.stores.bucket.get_heartbeat(LAST_START).await?;
        let last = last.and_then(|bytes| serde_json::from_slice::<StoreStart>(&bytes).ok());
        let is_foreign = add_to_row(metadata, &own, last.as_ref()).await?;
        if let Some(foreign) = last.filter(|_| is_foreign) {
            log_foreign(&foreign, &own);
        }
        let object = serde_json::to_vec(&own).map_err(Error::metadata("encode"))?;
        self.stores.bucket.put_heartbeat(LAST_START, object.into()).await?;
        self.is_start_recorded.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the last start on this bucket that the database did not know, if it was found lately:
    /// it was with another database, or this one was restored from an earlier backup.
    #[boxed]
    pub async fn foreign_start(&self) -> Result<Option<StoreStart>> {
        let Some(metadata) = self.stores.metadata.as_deref() else { return Ok(None) };
        let row = metadata.value(StartsTable::key()).await?;
        let known = row.map(|row| KnownStarts::decode(&row)).unwrap_or_default();
        let is_recent = now_unix_ms().saturating_sub(known.found_unix_ms) < REPORTED_FOR_MS;
        Ok(known.foreign.filter(|_| is_recent))
    }
}

/// Returns whether the `last` start in the bucket was foreign.
async fn add_to_row(
    metadata: &dyn MetadataStore,
    own: &StoreStart,
    last: Option<&StoreStart>,
) -> Result<bool> {
    retry_for_value(|| async {
        let (row, unchanged) = metadata.read_or_default(StartsTable::key()).await?;
        let mut known = KnownStarts::decode(&row);
        let is_foreign = known.add(own, last);
        let row = RawValue(serde_json::to_vec(&known).map_err(Error::metadata("encode"))?.into());
        let is_written = metadata.apply([StartsTable::key().put_if(unchanged, &row)]).await?;
        Ok(is_written.then_some(is_foreign))
    })
    .await
}

fn log_foreign(foreign: &StoreStart, own: &StoreStart) {
    let other = &foreign.address;
    let started = rfc3339(foreign.unix_ms);
    let [theirs, ours] =
        [foreign, own].map(|start| start.database_server.as_deref().unwrap_or("an unknown server"));
    tracing::warn!(
        "another database has used this bucket: {other} started on it at {started}, connected to {theirs}. This process is connected to \
         {ours}, which does not know that start. That is expected after you restore an older backup of the database. Otherwise, a copy of \
         the registry may have added and deleted images: give it its own bucket, and run `zot scrub`"
    );
}
