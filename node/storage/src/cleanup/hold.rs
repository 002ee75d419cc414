//! Pauses garbage collection while a backup copies content.
//!
//! The hold is a row that ends by itself unless the backup renews it, so a killed backup holds
//! nothing back for long. Collection in every process reads the row before each step. Processes of
//! releases without backups do not know it: then `gcDelay` alone protects what is deleted during a
//! backup.

use std::{convert::Infallible, time::Duration};

use prost::Message;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};
use uuid::Uuid;
use zot_macros::boxed;
use zot_ports::metadata::{CommitOutcome, ConflictRetries, RowCondition, RowKey, Transaction};
use zot_runtime::telemetry::chain;

use crate::{
    ContentStore, Result,
    tables::rows::{HoldField, HoldsRow},
};

/// The name of the row.
const HOLDS: &str = "hold-collection";

/// How long a hold lasts after it was renewed. The clocks of machines may differ by a part of this.
const HELD_FOR: Duration = Duration::from_secs(120);

/// How often a hold is renewed.
const RENEW_EVERY: Duration = Duration::from_secs(20);

/// Keeps garbage collection in all processes from removing content of a store, for as long as this
/// lives and [`CollectionHold::keep`] runs.
#[derive(Debug)]
pub struct CollectionHold {
    content: ContentStore,
    holder: Uuid,
    is_released: bool,
}

impl CollectionHold {
    /// Begins a hold.
    #[boxed]
    pub async fn take(content: &ContentStore) -> Result<Self> {
        let hold = Self { content: content.clone(), holder: Uuid::new_v4(), is_released: false };
        content.hold_collection(hold.holder).await.map(|()| hold)
    }

    /// Ends the hold. Dropping it does so in the background, which is too late for a process that
    /// is about to exit.
    #[boxed]
    pub async fn release(&mut self) {
        if let Err(error) = self.content.release_collection(self.holder).await {
            tracing::warn!(error = %chain(&error), "could not record the end of a backup; garbage collection resumes within two minutes");
        }
        self.is_released = true;
    }

    /// Renews the hold until the future is dropped.
    ///
    /// # Errors
    /// Fails if the hold has ended, because it could not be renewed.
    #[boxed]
    pub async fn keep(&self) -> Result<Infallible> {
        let mut renewed = Instant::now();
        loop {
            sleep(RENEW_EVERY).await;
            match self.content.hold_collection(self.holder).await {
                Ok(()) => renewed = Instant::now(),
                Err(error) if renewed.elapsed() + RENEW_EVERY >= HELD_FOR => return Err(error),
                Err(error) => {
                    tracing::warn!(error = %chain(&error), "could not renew the backup's hold on garbage collection, trying again");
                }
            }
        }
    }
}

impl Drop for CollectionHold {
    fn drop(&mut self) {
        // If this fails, the hold ends by itself.
        let (content, holder) = (self.content.clone(), self.holder);
        if !self.is_released
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move { content.release_collection(holder).await.ok() });
        }
    }
}

impl ContentStore {
    /// Whether a backup holds garbage collection back.
    #[boxed]
    pub async fn is_collection_held(&self) -> Result<bool> {
        let key = RowKey::Progress(HOLDS.to_owned());
        let Some(row) = self.metadata.get(&key).await? else { return Ok(false) };
        let now = self.wall.unix_ms();
        Ok(row.read::<HoldsRow>(&key)?.holds.iter().any(|hold| hold.until_unix_ms > now))
    }

    async fn hold_collection(&self, holder: Uuid) -> Result<()> {
        let until_unix_ms = self.wall.unix_ms() + HELD_FOR.as_millis() as u64;
        self.change_holds(
            holder,
            Some(HoldField { holder: holder.as_bytes().to_vec(), until_unix_ms }),
        )
        .await
    }

    async fn release_collection(&self, holder: Uuid) -> Result<()> {
        self.change_holds(holder, None).await
    }

    /// Replaces the hold of `holder`, and forgets those that have ended.
    async fn change_holds(&self, holder: Uuid, hold: Option<HoldField>) -> Result<()> {
        let (key, mut attempts) = (RowKey::Progress(HOLDS.to_owned()), ConflictRetries::default());
        loop {
            let found = self.metadata.get(&key).await?;
            let mut row: HoldsRow =
                found.as_ref().map(|row| row.read(&key)).transpose()?.unwrap_or_default();
            let now = self.wall.unix_ms();
            row.holds.retain(|hold| hold.until_unix_ms > now && hold.holder != holder.as_bytes());
            row.holds.extend(hold.clone());
            let (expect, mut transaction) = (
                found.map_or(RowCondition::Absent, |row| RowCondition::Version(row.version)),
                Transaction::new(),
            );
            if row.holds.is_empty() {
                transaction.delete(key.clone(), expect);
            } else {
                transaction.put(key.clone(), expect, row.encode_to_vec());
            }
            if self.metadata.commit(transaction).await? == CommitOutcome::Committed {
                return Ok(());
            }
            attempts.again().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::{Engine, WallClock};

    #[tokio::test]
    async fn a_hold_ends_when_it_is_released_or_not_renewed() {
        let engine = Engine::in_memory();
        let (one, other) = (Uuid::new_v4(), Uuid::new_v4());
        assert!(!engine.content.is_collection_held().await.unwrap());
        engine.content.hold_collection(one).await.unwrap();
        engine.content.hold_collection(other).await.unwrap();
        engine.content.release_collection(one).await.unwrap();
        assert!(engine.content.is_collection_held().await.unwrap(), "the other one still holds it");
        engine.content.release_collection(other).await.unwrap();
        engine.content.release_collection(other).await.unwrap();
        assert!(!engine.content.is_collection_held().await.unwrap());
        engine.content.hold_collection(one).await.unwrap();
        let later = engine.with_wall_clock(WallClock::new(|| SystemTime::now() + HELD_FOR));
        assert!(!later.content.is_collection_held().await.unwrap(), "its process was killed");
    }
}
