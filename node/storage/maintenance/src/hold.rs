//! Pauses garbage collection while a backup copies content.
//!
//! The hold is a row that ends by itself unless the backup renews it, so a killed backup holds
//! nothing back for long. Collection in every process reads the row before each step. Processes of
//! releases without backups do not know it: then `gcDelay` alone protects what is deleted during a
//! backup.

use std::{convert::Infallible, time::Duration};

use tokio::{
    runtime::Handle,
    time::{Instant, sleep},
};
use uuid::Uuid;
use zot_macros::boxed;
use zot_ports::{Result, metadata::retry_conflicts};
use zot_runtime::telemetry::chain;
use zot_storage::{
    ContentStore,
    tables::{CollectionHoldTable, rows::HoldField},
};
use zot_timing::milliseconds;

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
    /// Whether a backup holds garbage collection back.
    #[boxed]
    pub async fn exists(content: &ContentStore) -> Result<bool> {
        let row = content.metadata.value(CollectionHoldTable::key()).await?.unwrap_or_default();
        Ok(row.holds.iter().any(|hold| hold.until_unix_ms > content.wall.unix_ms()))
    }

    /// Begins a hold.
    #[boxed]
    pub async fn take(content: &ContentStore) -> Result<Self> {
        let hold = Self { content: content.clone(), holder: Uuid::new_v4(), is_released: false };
        set_hold(content, hold.holder, true).await.map(|()| hold)
    }

    /// Ends the hold. Dropping it does so in the background, which is too late for a process that
    /// is about to exit.
    #[boxed]
    pub async fn release(&mut self) {
        if let Err(error) = set_hold(&self.content, self.holder, false).await {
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
            match set_hold(&self.content, self.holder, true).await {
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
        let content = self.content.clone();
        let holder = self.holder;
        if !self.is_released
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move { set_hold(&content, holder, false).await.ok() });
        }
    }
}

/// Renews the hold of `holder` or ends it, and forgets those that have ended.
async fn set_hold(content: &ContentStore, holder: Uuid, is_held: bool) -> Result<()> {
    retry_conflicts(|| async {
        let key = CollectionHoldTable::key();
        let (mut row, unchanged) = content.metadata.read_or_default(key.clone()).await?;
        let now = content.wall.unix_ms();
        row.holds.retain(|hold| hold.until_unix_ms > now && hold.holder != holder.as_bytes());
        let until_unix_ms = now + milliseconds(HELD_FOR);
        row.holds.extend(
            is_held.then(|| HoldField { holder: holder.as_bytes().to_vec(), until_unix_ms }),
        );
        let change = if row.holds.is_empty() {
            key.delete_if(unchanged)
        } else {
            key.put_if(unchanged, &row)
        };
        content.metadata.apply([change]).await
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use zot_storage::{Engine, WallClock};

    use super::*;

    #[tokio::test]
    async fn a_hold_ends_when_it_is_released_or_not_renewed() {
        let engine = Engine::in_memory();
        let (one, other) = (Uuid::new_v4(), Uuid::new_v4());
        assert!(!CollectionHold::exists(&engine.content).await.unwrap());
        set_hold(&engine.content, one, true).await.unwrap();
        set_hold(&engine.content, other, true).await.unwrap();
        set_hold(&engine.content, one, false).await.unwrap();
        assert!(
            CollectionHold::exists(&engine.content).await.unwrap(),
            "the other one still holds it"
        );
        set_hold(&engine.content, other, false).await.unwrap();
        set_hold(&engine.content, other, false).await.unwrap();
        assert!(!CollectionHold::exists(&engine.content).await.unwrap());
        set_hold(&engine.content, one, true).await.unwrap();
        let later = engine.with_wall_clock(WallClock::new(|| SystemTime::now() + HELD_FOR));
        assert!(!CollectionHold::exists(&later.content).await.unwrap(), "its process was killed");
    }
}
