//! Recounts the usage of each quota.
//!
//! Pushes and deletions go on meanwhile, and the count sees some of them. How many is unknown, but
//! the stored usage shows how much was added and removed in the meantime. So a recount only
//! corrects the part of a difference that these changes cannot explain.

use std::{cmp::Reverse, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::sleep;
use zot_macros::boxed;
use zot_oci::Digest;

use super::{
    Quotas,
    space_change::{GATHERED_FOR, SpaceChange},
    usage::{QuotaCounter, QuotaCounters},
};
use crate::{
    Result,
    tables::{
        BlobTable, HolderTable, LinkTable,
        rows::{BytesLocation, UsageRow},
    },
};

/// Repositories with a blob that are read at a time.
const PAGE: usize = 1000;

/// Blobs whose repositories are read at the same time: a remote store serves many requests as fast
/// as one.
const BLOBS_AT_A_TIME: usize = 16;

/// Attempts to store a result, against processes that store changes once a second.
const ATTEMPTS_MAX: usize = 10;

/// The most projects in a report of the usage.
const REPORTED_PROJECTS_MAX: usize = 20;

/// The space that a quota allows and its repositories use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaUsage {
    /// The patterns of the repositories' names, or `project NAME`.
    pub quota: String,
    /// The most bytes.
    pub limit: u64,
    /// The used bytes; nothing as long as they have never been counted.
    pub used: Option<u64>,
}

impl Quotas {
    /// Returns the usage of each entry of `storage.quotas`, and then of the fullest projects.
    #[boxed]
    pub async fn quota_usage(&self) -> Vec<QuotaUsage> {
        let Some(quotas) = self.counters.load_full() else { return Vec::new() };
        let (mut groups, mut projects) = (Vec::new(), Vec::new());
        for (counter, used) in quotas.limited(self.content.metadata.as_ref()).await {
            let list = if counter.project.is_some() { &mut projects } else { &mut groups };
            let (quota, limit) = (counter.quota.name.clone(), counter.quota.limit);
            list.push(QuotaUsage { quota, limit, used });
        }
        projects.sort_by_key(|QuotaUsage { limit, used, .. }| {
            Reverse(used.map(|used| (u128::from(used) << 32) / u128::from(*limit).max(1)))
        });
        groups.extend(projects.into_iter().take(REPORTED_PROJECTS_MAX));
        groups
    }

    /// Counts the content of all quotas, unless each was counted within the time `every`. Returns
    /// whether it did.
    ///
    /// The store has to be [indexed](crate::ImageLayouts::is_indexed).
    #[boxed]
    pub async fn recount_quotas(&self, every: Duration) -> Result<bool> {
        let Some(quotas) = self.counters.load_full() else { return Ok(false) };
        self.save_usage().await?;
        let counters = quotas.all_counters();
        let mut before = Vec::with_capacity(counters.len());
        for counter in &counters {
            before.push(counter.stored(self.content.metadata.as_ref()).await?.0);
        }
        let now = self.content.wall.unix_ms();
        let is_recent = |usage: &UsageRow| {
            u128::from(now.saturating_sub(usage.counted_unix_ms)) < every.as_millis()
        };
        if before.iter().all(is_recent) {
            return Ok(false);
        }
        let mut counted = self.counted(&quotas).await?;
        counted.extend(self.counted_manifests(&quotas).await?);
        // By then, all processes have stored what they gathered during the count.
        sleep(2 * GATHERED_FOR).await;
        self.save_usage().await?;
        for ((counter, before), counted) in counters.into_iter().zip(before).zip(counted) {
            self.correct(counter, before, counted).await?;
        }
        Ok(true)
    }

    /// Counts the bytes of each quota.
    async fn counted(&self, quotas: &QuotaCounters) -> Result<Vec<u64>> {
        let mut counted = vec![0; quotas.counters.len()];
        let mut blobs = self.content.metadata.rows(BlobTable::all(), PAGE);
        while let page = blobs.page().await?
            && !page.is_empty()
        {
            let held = stream::iter(page).map(|(digest, blob)| async move {
                Ok::<_, crate::Error>((blob.size, self.quotas_with(quotas, &digest).await?))
            });
            let held: Vec<(u64, Vec<usize>)> =
                held.buffer_unordered(BLOBS_AT_A_TIME).try_collect().await?;
            for (size, numbers) in held {
                numbers.into_iter().for_each(|number| counted[number] += size);
            }
        }
        // Bytes that repositories do not share.
        let mut links = self.content.metadata.rows(LinkTable::all(), PAGE);
        while let Some(((name, _), link)) = links.next().await? {
            if link.location() == BytesLocation::Own {
                quotas
                    .counters_of(&name)
                    .into_iter()
                    .for_each(|(number, _)| counted[number] += link.size);
            }
        }
        Ok(counted)
    }

    /// The numbers of the quotas of which a repository has a shared blob.
    async fn quotas_with(&self, quotas: &QuotaCounters, digest: &Digest) -> Result<Vec<usize>> {
        let mut found = Vec::new();
        let mut holders = self.content.metadata.ids(HolderTable::of_blob(digest), PAGE);
        while found.len() < quotas.counters.len()
            && let Some((_, name)) = holders.next().await?
        {
            for (number, _) in quotas.counters_of(&name) {
                if !found.contains(&number) {
                    found.push(number);
                }
            }
        }
        Ok(found)
    }

    /// Stores the result of a count that began when the usage was `before`.
    pub async fn correct(
        &self,
        counter: &QuotaCounter,
        before: UsageRow,
        counted: u64,
    ) -> Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            let (stored, expect) = counter.stored(self.content.metadata.as_ref()).await?;
            if stored.counted_unix_ms != before.counted_unix_ms {
                // Another process has counted at the same time.
                return Ok(());
            }
            let usage = UsageRow {
                counted_unix_ms: self.content.wall.unix_ms(),
                ..stored.plus(correction(before, stored, counted))
            };
            if self.content.metadata.apply([counter.row_key().put_if(expect, &usage)]).await? {
                self.counters.load().iter().for_each(|quotas| quotas.check_level(counter));
                let (quota, limit, used) = (&counter.quota.name, counter.quota.limit, usage.used());
                tracing::info!(
                    quota,
                    limit,
                    used,
                    "counted the content of the repositories of a quota"
                );
                return Ok(());
            }
        }
        Ok(())
    }
}

/// The change that corrects a usage, as far as a count proves it wrong. The usage was `before` when
/// the count began, and is `after` now.
fn correction(before: UsageRow, after: UsageRow, counted: u64) -> SpaceChange {
    let (added, removed) =
        (after.added.saturating_sub(before.added), after.removed.saturating_sub(before.removed));
    // Without the changes that the count may have seen, at least and at most this was there at the
    // beginning.
    let (least, most) = (counted.saturating_sub(added), counted.saturating_add(removed));
    // In this form, a usage below zero is compared correctly too.
    SpaceChange {
        added: least.saturating_add(before.removed).saturating_sub(before.added),
        removed: before.added.saturating_sub(most.saturating_add(before.removed)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn usage(added: u64, removed: u64) -> UsageRow {
        UsageRow { added, removed, counted_unix_ms: 0 }
    }

    proptest! {
        #[test]
        fn changes_during_a_count_make_no_usage_wrong(
            (removed, used) in (0..100_u64, 0..100_u64), changes in prop::collection::vec((any::<bool>(), any::<bool>(), 1..10_u64), 0..9),
        ) {
            // Some of it stays all the time, so that there is enough to remove.
            let used = used + 100;
            let before = usage(used + removed, removed);
            let (mut after, mut counted) = (before, used);
            for (is_added, is_seen, bytes) in changes {
                let (added, removed) = if is_added { (bytes, 0) } else { (0, bytes) };
                after = after.plus(SpaceChange { added, removed });
                if is_seen {
                    counted = counted + added - removed;
                }
            }
            prop_assert_eq!(correction(before, after, counted), SpaceChange::default());
        }

        #[test]
        fn without_changes_the_count_is_the_usage(added in 0..100_u64, removed in 0..100_u64, counted in 0..100_u64) {
            let before = usage(added, removed);
            prop_assert_eq!(before.plus(correction(before, before, counted)).used(), counted);
        }
    }
}
