//! Writes the events that a quota is nearly full or full, once per crossing.
//!
//! A process checks a quota after it has stored a change of the usage, or has refused content. The
//! event's transaction also stores the level, so that no other process announces it again. The
//! level is forgotten once the quota is no longer nearly full.

use std::mem::replace;

use tokio::time::sleep;
use zot_contract::CallContext;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_runtime::telemetry::chain;

use super::{Quotas, space_change::GATHERED_FOR, usage::QuotaCounter};
use crate::{
    Result,
    events::{EventOutbox, EventType},
    tables::QuotaLevelTable,
};

/// The usage from which a quota is nearly full.
const NEARLY_FULL_PERCENT: u128 = 90;

/// The events of the levels 1 and 2.
const LEVELS: [EventType; 2] = [EventType::QuotaNearlyFull, EventType::QuotaFull];

impl Quotas {
    /// Writes the events of quotas until the future is dropped. Start it again after the limits
    /// were replaced.
    #[boxed]
    pub async fn keep_announcing(&self, events: &EventOutbox) {
        let Some(quotas) = self.counters.load_full() else { return };
        loop {
            let mut due = quotas.all_counters();
            due.retain(|it| it.is_limited() && !take_checked(it));
            if let Err(error) = self.announce_all(events, &due).await {
                tracing::debug!(error = %chain(&error), "could not write the events of quotas; next try in a second");
                due.iter().for_each(|counter| quotas.check_level(counter));
            }
            sleep(GATHERED_FOR).await;
            quotas.unchecked.notified().await;
        }
    }

    /// Notes that a quota of a repository has no room for content. `quota` is its name.
    pub(super) fn note_refusal(&self, repository: &RepositoryName, quota: &str) {
        let Some(quotas) = self.counters.load_full() else { return };
        let blobs = quotas.counters_of(repository).into_iter().map(|(_, counter)| counter);
        for counter in blobs.chain(quotas.manifest_counters_of(repository)) {
            if counter.quota.name == quota {
                counter.note_repository(repository);
                counter.level.lock().has_refused = true;
                quotas.check_level(counter);
            }
        }
    }

    async fn announce_all(&self, events: &EventOutbox, counters: &[&QuotaCounter]) -> Result<()> {
        let mut keys = Vec::new();
        for counter in counters {
            keys.extend([counter.row_key().raw, QuotaLevelTable::key(&counter.key).raw]);
        }
        let rows = self.content.metadata.read_set(keys).await?;
        for counter in counters {
            let Some(usage) = rows.get(counter.row_key())? else { continue };
            let (key, used) = (QuotaLevelTable::key(&counter.key), usage.value.used());
            let stored = rows.get(key.clone())?;
            let is_nearly_full = used > 0
                && u128::from(used) * 100 >= u128::from(counter.quota.limit) * NEARLY_FULL_PERCENT;
            if !is_nearly_full {
                // A refusal may precede the saving of the usage that caused it.
                if !counter.has_unsaved_changes() {
                    counter.level.lock().has_refused = false;
                }
                if let Some(stored) = stored {
                    self.content.metadata.apply([stored.delete()]).await?;
                }
                continue;
            }
            let (has_refused, repository) = {
                let level = counter.level.lock();
                (level.has_refused, level.repository.clone())
            };
            // Pushes are refused before the last byte is used.
            let level: u32 = if has_refused || used >= counter.quota.limit { 2 } else { 1 };
            let announced = stored.map_or(0, |stored| stored.value);
            let project = counter.project.as_ref().and_then(|name| name.parse().ok());
            if let Some(name) = project.or(repository).filter(|_| level > announced) {
                let new = events.new_events(&CallContext::internal(), &name).await?;
                let mut changes = Vec::new();
                for kind in &LEVELS[announced as usize..level as usize] {
                    changes.extend(new.quota(
                        *kind,
                        &counter.quota.name,
                        used,
                        counter.quota.limit,
                    ));
                }
                if !changes.is_empty() {
                    changes.push(key.clone().put_if(rows.unchanged(&key.raw), &level));
                    // After a conflict, another process has announced a level, maybe a lower one.
                    if !self.content.metadata.apply(changes).await? {
                        self.counters.load().iter().for_each(|it| it.check_level(counter));
                        continue;
                    }
                    events.wake();
                }
            }
            counter.level.lock().has_refused &= !has_refused;
        }
        Ok(())
    }
}

/// Marks a counter as checked, and returns whether it was so before.
fn take_checked(counter: &QuotaCounter) -> bool {
    replace(&mut counter.level.lock().is_checked, true)
}
