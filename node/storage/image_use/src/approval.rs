//! Makes removals wait for reports.
//!
//! The first run that would remove an image only stores a *pending removal* with the current epoch. A
//! later run removes the image once every source has reported a listing of a later epoch without it.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use parking_lot::Mutex;
use zot_macros::boxed;
use zot_maintenance::{ImageUsage, ProposedRemoval, UsedManifests};
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_ports::Result;
use zot_runtime::telemetry::chain;
use zot_storage::{
    ContentStore, Engine,
    tables::{ManifestTable, PendingRemovalTable, rows::PendingRemovalRow},
};

use crate::{SMALL_ROWS, UseTracker, sources::ReportProgress, tally::UseTally};

/// Approves the removals from one store.
#[derive(Debug)]
struct RemovalApprovals {
    tracker: Arc<UseTracker>,
    content: ContentStore,
    /// The removals of this run that wait for reports.
    waiting: Mutex<HashMap<RepositoryName, HashSet<ManifestReference>>>,
}

impl UseTracker {
    /// Returns what protects the images of a store from its maintenance.
    pub fn usage_of(self: &Arc<Self>, store: &Engine) -> Arc<dyn ImageUsage> {
        RemovalApprovals::shared(self, &store.content)
    }
}

impl RemovalApprovals {
    fn shared(tracker: &Arc<UseTracker>, content: &ContentStore) -> Arc<dyn ImageUsage> {
        Arc::new(Self {
            tracker: Arc::clone(tracker),
            content: content.clone(),
            waiting: Mutex::default(),
        })
    }

    fn has_repository(&self, name: &RepositoryName) -> bool {
        Arc::ptr_eq(&self.tracker.stores.engine(name).content.metadata, &self.content.metadata)
    }

    /// Returns the use of a repository at all sites, and how recent it is; nothing if that is unknown.
    async fn read_use(
        &self,
        name: &RepositoryName,
    ) -> Result<(UseTally, Option<Vec<ReportProgress>>)> {
        let tracker = &self.tracker;
        let mut elsewhere = tracker.use_elsewhere(name, false).await?;
        elsewhere.progress.extend(tracker.progress(name).await?);
        let mut tally = tracker.tally(name, UseTally::default(), elsewhere.to_row()).await?;
        // A report restores tags only at its own site, and only those that were gone by then.
        let mut has_restored = false;
        for (tag, (target, workloads)) in &tally.tags {
            has_restored |=
                target.is_none() && *workloads > 0 && tracker.restore_tag(name, tag).await?;
        }
        if has_restored {
            tally = tracker.tally(name, UseTally::default(), elsewhere.to_row()).await?;
        }
        Ok((tally, elsewhere.unreachable.is_none().then_some(elsewhere.progress)))
    }
}

#[boxed]
impl ImageUsage for RemovalApprovals {
    async fn begin_run(&self) -> Result<Arc<dyn ImageUsage>> {
        if let Err(error) = self.tracker.purge_sources().await {
            tracing::warn!(error = %chain(&error), "could not delete the rows of a removed source; next try with the next run");
        }
        self.tracker.discover_sites(&self.content).await?;
        Ok(Self::shared(&self.tracker, &self.content))
    }

    async fn end_run(
        &self,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    ) -> Result<usize> {
        let (rows, waiting) = (self.tracker.rows(), std::mem::take(&mut *self.waiting.lock()));
        let mut pages = rows.rows(PendingRemovalTable::starting_with("", None), SMALL_ROWS);
        while let mut page = pages.page().await?
            && !page.is_empty()
        {
            page.retain(|((name, reference), _)| {
                let waits = waiting.get(name).is_some_and(|waiting| waiting.contains(reference));
                !waits && owns(name) && self.has_repository(name)
            });
            let mut keys = Vec::new();
            for ((name, reference), _) in &page {
                if let ManifestReference::Digest(digest) = reference {
                    keys.push(ManifestTable::key(name, digest).raw);
                }
            }
            let manifests = self.content.metadata.read_set(keys).await?;
            let mut obsolete = Vec::new();
            for ((name, reference), pending) in page {
                if let ManifestReference::Digest(digest) = reference
                    && manifests
                        .unchanged(&ManifestTable::key(&name, &digest).raw)
                        .holds(Some(pending.image_version))
                {
                    if pending.evicted_in_use.is_some() {
                        continue;
                    }
                    // Without the row, a report would not stop a run of another process.
                    self.tracker.invalidate_approval(&name, &digest, &pending).await?;
                }
                obsolete.push(pending.delete());
            }
            rows.apply_each(obsolete).await?;
        }
        Ok(waiting.values().map(HashSet::len).sum())
    }

    async fn has_sources(&self) -> Result<bool> {
        Ok(self.tracker.has_own_sources().await?
            || !self.tracker.sites_with_sources().await?.is_empty())
    }

    async fn used_manifests(&self, name: &RepositoryName) -> Result<UsedManifests> {
        let elsewhere = self.tracker.use_elsewhere(name, false).await?;
        let tally = self.tracker.tally(name, UseTally::default(), elsewhere.to_row()).await?;
        let workloads = tally.images.into_values().map(|it| (it.digest, it.workloads)).collect();
        Ok(UsedManifests { workloads, unreachable_site: elsewhere.unreachable })
    }

    async fn approve(
        &self,
        name: &RepositoryName,
        proposed: Vec<ProposedRemoval>,
    ) -> Result<HashSet<ManifestReference>> {
        if proposed.is_empty() || !self.has_sources().await? {
            return Ok(proposed.into_iter().map(|removal| removal.reference).collect());
        }
        // A manifest may be a candidate several times.
        let proposed: BTreeMap<_, _> =
            proposed.into_iter().map(|it| (it.reference.to_string(), it)).collect();
        let keys: Vec<_> =
            proposed.values().map(|it| PendingRemovalTable::key(name, &it.reference)).collect();
        // Before the use is read: a report that is stored later finds these rows.
        let stored =
            self.tracker.rows().read_set(keys.iter().map(|key| key.raw.clone()).collect()).await?;
        let (tally, progress) = self.read_use(name).await?;
        let (mut approved, mut waiting, mut changes) = (HashSet::new(), Vec::new(), Vec::new());
        for (ProposedRemoval { reference, digest, version }, key) in
            proposed.into_values().zip(keys)
        {
            let known = stored
                .get(key.clone())?
                .map(|row| row.value)
                .filter(|it| it.image_version == version);
            let mut pending =
                known.unwrap_or(PendingRemovalRow { image_version: version, ..Default::default() });
            if tally.images.contains_key(&digest) && pending.evicted_in_use != Some(true) {
                continue;
            }
            let has_reported = |site: &ReportProgress| {
                pending.epochs.get(&site.id).is_some_and(|since| site.listed > *since)
            };
            if pending.evicted_in_use.is_some()
                || progress.as_ref().is_some_and(|all| all.iter().all(has_reported))
            {
                approved.insert(reference);
                continue;
            }
            let sites = pending.epochs.len();
            for site in progress.iter().flatten() {
                pending.epochs.entry(site.id).or_insert(site.epoch);
            }
            if pending.epochs.len() > sites {
                let unchanged = stored.unchanged(&key.raw);
                changes.push(key.put_if(unchanged, &pending));
            }
            waiting.push(reference);
        }
        self.waiting.lock().entry(name.clone()).or_default().extend(waiting);
        self.tracker.rows().apply_each(changes).await?;
        Ok(approved)
    }

    async fn note_evicted(
        &self,
        name: &RepositoryName,
        manifests: Vec<(Digest, bool)>,
    ) -> Result<()> {
        if !self.has_sources().await? {
            return Ok(());
        }
        let mut changes = Vec::new();
        let tagged: HashSet<_> =
            self.content.tags(name).await?.into_iter().map(|it| it.1).collect();
        for (digest, is_in_use) in BTreeMap::from_iter(manifests) {
            // It has another tag, or a pull has saved it.
            if !self.content.manifests_with(name, &digest).await?.0.is_disjoint(&tagged) {
                continue;
            }
            if let Some(row) = self.content.metadata.read(ManifestTable::key(name, &digest)).await?
            {
                let evicted_in_use = Some(is_in_use);
                let pending = PendingRemovalRow {
                    image_version: row.version,
                    evicted_in_use,
                    ..Default::default()
                };
                changes.push(PendingRemovalTable::key(name, &digest.into()).put(&pending));
            }
        }
        self.tracker.rows().apply_each(changes).await
    }
}
