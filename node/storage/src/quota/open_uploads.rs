//! The bytes that open uploads hold against quotas.
//!
//! Requests of this process keep their uploads up to date. Periodic scans of the session store add
//! the uploads of other processes, and those from before a restart.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use tokio::time::Instant;
use zot_contract::UploadId;
use zot_oci::RepositoryName;

/// How long an upload must be idle before it is ended to make room for another one.
pub(crate) const ABANDONED_AFTER: Duration = Duration::from_secs(5 * 60);

/// The repositories that share a limit.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum QuotaScope {
    /// The project or the entry of `storage.quotas` whose counter has this key. Its number would
    /// change when an older project is deleted.
    Group(String),
    /// One repository, under `storage.maxRepoBytes`.
    Repository(RepositoryName),
}

/// The bytes that one upload holds.
#[derive(Debug, Clone)]
pub(crate) struct HeldBytes {
    pub(crate) scopes: Vec<QuotaScope>,
    pub(crate) bytes: u64,
    /// From when on it counts as abandoned; `None` while a request of this process writes to it.
    pub(crate) abandoned_at: Option<Instant>,
}

/// The open uploads that have bytes and a quota.
#[derive(Debug, Default)]
pub(crate) struct OpenUploadLedger {
    uploads: BTreeMap<UploadId, HeldBytes>,
    totals: HashMap<QuotaScope, u64>,
    /// The uploads that changed since a scan began, while one runs. What it found of them is stale.
    changed: Option<BTreeSet<UploadId>>,
    /// The uploads that are becoming blobs. For a moment, their bytes count as both.
    publishing: BTreeSet<UploadId>,
    /// The sum of all bytes that left the ledger this way. It wraps.
    published_bytes: u64,
}

impl HeldBytes {
    fn is_abandoned(&self) -> bool {
        self.abandoned_at.is_some_and(|at| at <= Instant::now())
    }
}

impl OpenUploadLedger {
    /// Replaces what an upload holds.
    pub(crate) fn hold(&mut self, upload: UploadId, held: HeldBytes) {
        self.release(upload);
        if held.bytes == 0 && held.abandoned_at.is_some() {
            return;
        }
        for scope in held.scopes.iter().filter(|_| held.bytes > 0) {
            let total = self.totals.entry(scope.clone()).or_default();
            // Wraps, so that releasing an absurd announced size restores the sum.
            *total = total.wrapping_add(held.bytes);
        }
        self.uploads.insert(upload, held);
    }

    /// Forgets an upload.
    pub(crate) fn release(&mut self, upload: UploadId) {
        if let Some(changed) = &mut self.changed {
            changed.insert(upload);
        }
        if self.publishing.remove(&upload) {
            self.published_bytes = self.published_bytes.wrapping_add(self.held_by(upload));
        }
        let Some(held) = self.uploads.remove(&upload) else { return };
        for scope in held.scopes {
            let total = self.totals.remove(&scope).unwrap_or_default().wrapping_sub(held.bytes);
            if total > 0 {
                self.totals.insert(scope, total);
            }
        }
    }

    /// Notes that an upload is becoming a blob. It holds its bytes until it is released.
    pub(crate) fn begin_publishing(&mut self, upload: UploadId) {
        self.publishing.insert(upload);
    }

    /// Whether an upload of a scope is becoming a blob.
    pub(super) fn is_publishing(&self, scope: &QuotaScope) -> bool {
        let mut publishing = self.publishing.iter().filter_map(|upload| self.uploads.get(upload));
        publishing.any(|held| held.scopes.contains(scope))
    }

    /// A counter of the bytes that have become blobs.
    pub(super) fn published_bytes(&self) -> u64 {
        self.published_bytes
    }

    /// The bytes that an upload holds.
    pub(super) fn held_by(&self, upload: UploadId) -> u64 {
        self.uploads.get(&upload).map_or(0, |held| held.bytes)
    }

    /// The bytes that the other uploads hold in one of an upload's scopes.
    pub(super) fn held_besides(&self, scope: &QuotaScope, upload: UploadId) -> u64 {
        // An upload from before a change of quotas may hold its bytes in other scopes.
        let own = self.uploads.get(&upload).filter(|held| held.scopes.contains(scope));
        self.totals.get(scope).map_or(0, |total| total.wrapping_sub(own.map_or(0, |it| it.bytes)))
    }

    /// Whether an upload may be ended to make room.
    pub(crate) fn is_abandoned(&self, upload: UploadId) -> bool {
        self.uploads.get(&upload).is_some_and(HeldBytes::is_abandoned)
    }

    /// The uploads of a scope that no request of this process writes to: the abandoned ones first,
    /// and of each kind the largest.
    pub(super) fn idle(&self, scope: &QuotaScope, limit: usize) -> Vec<UploadId> {
        let idle = self
            .uploads
            .iter()
            .filter(|(_, held)| held.abandoned_at.is_some() && held.scopes.contains(scope));
        let mut idle: Vec<_> =
            idle.map(|(id, held)| (held.is_abandoned(), held.bytes, *id)).collect();
        idle.sort_unstable();
        idle.into_iter().rev().take(limit).map(|(.., id)| id).collect()
    }

    /// Notes that a scan of the session store begins.
    pub(crate) fn begin_scan(&mut self) {
        self.changed = Some(BTreeSet::new());
    }

    /// Notes that a scan failed.
    pub(crate) fn cancel_scan(&mut self) {
        self.changed = None;
    }

    /// Takes over what a scan found, except for uploads of which this process knows more: those
    /// that are `unsaved`, being written to, or changed meanwhile.
    pub(crate) fn end_scan(
        &mut self,
        mut found: BTreeMap<UploadId, HeldBytes>,
        unsaved: impl IntoIterator<Item = UploadId>,
    ) {
        let mut kept = self.changed.take().unwrap_or_default();
        kept.extend(unsaved);
        let busy = self.uploads.iter().filter(|(_, held)| held.abandoned_at.is_none());
        kept.extend(busy.map(|(id, _)| *id));
        let ids: BTreeSet<UploadId> = self.uploads.keys().chain(found.keys()).copied().collect();
        for id in ids.difference(&kept) {
            // A session does not say that its last request broke off.
            let abandoned = self.uploads.get(id).filter(|known| known.is_abandoned());
            match (found.remove(id), abandoned) {
                (Some(held), Some(known)) if held.bytes == known.bytes => {}
                (Some(held), _) => self.hold(*id, held),
                (None, _) => self.release(*id),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCOPE: QuotaScope = QuotaScope::Group(String::new());

    fn idle(bytes: u64) -> HeldBytes {
        let abandoned_at = Some(Instant::now() + ABANDONED_AFTER);
        HeldBytes { scopes: vec![SCOPE], bytes, abandoned_at }
    }

    #[test]
    fn a_scan_does_not_undo_what_happened_meanwhile() {
        let [ended, busy, unsaved, gone, foreign, other] = [(); 6].map(|()| UploadId::random());
        let mut ledger = OpenUploadLedger::default();
        ledger.hold(ended, idle(1));
        ledger.hold(busy, HeldBytes { abandoned_at: None, ..idle(20) });
        ledger.hold(unsaved, idle(300));
        ledger.hold(gone, idle(4000));
        ledger.begin_scan();
        ledger.release(ended);
        ledger.end_scan(
            [(ended, idle(1)), (busy, idle(10)), (foreign, idle(50_000))].into(),
            [unsaved],
        );
        assert_eq!(ledger.held_besides(&SCOPE, other), 50_320);
        assert_eq!(ledger.idle(&SCOPE, 9), [foreign, unsaved]);
    }
}
