//! Serves the calls for images in use, and refuses to delete those images. Pushes and pulls pass through.

use std::{collections::HashSet, sync::Arc, time::Duration};

use zot_contract::{
    CallContext, ListPage, ManifestCollisionPolicy, NAMED_WORKLOADS_MAX, PAGE_ENTRIES_MAX,
    PageRequest, Registry, RegistryCall, RegistryError, RegistryGate, ReportStep, Result,
    UseReport, UseSource, UsedImage,
};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_storage::{
    ContentStore,
    tables::{ImageUseTable, rows::ImageUseRow},
};

use crate::{UseTracker, refused, tally::UseTally};

/// When to retry a deletion for which another site did not respond.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Keys read at a time for a list of repositories. The other sources of the last one are skipped.
const KEYS_AT_A_TIME: usize = 64;

#[derive(Debug)]
struct UsedImageGate {
    registry: Arc<dyn Registry>,
    tracker: Arc<UseTracker>,
}

impl UseTracker {
    /// Returns `registry` with the calls for images in use.
    pub fn around(self: &Arc<Self>, registry: Arc<dyn Registry>) -> Arc<dyn Registry> {
        Arc::new(UsedImageGate { registry, tracker: Arc::clone(self) })
    }

    #[boxed]
    pub(crate) async fn report(&self, report: &UseReport) -> Result<Option<UseSource>> {
        report.validate().map_err(refused)?;
        let row = match report.step {
            ReportStep::Begin => Some(self.begin(report).await?),
            ReportStep::Replace => Some(self.replace(report).await?),
            ReportStep::Remove => self.remove(&report.source).await?,
            ReportStep::Rescope => self.rescope(report).await?,
        };
        Ok(row.map(|row| self.describe(&report.source, row)).transpose()?)
    }

    /// Fails if workloads need a tag, a manifest or a blob. Other sites count, because deletions
    /// are replicated.
    #[boxed]
    async fn check_deletion(
        &self,
        cx: &CallContext,
        name: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<()> {
        if cx.is_forced {
            return Ok(());
        }
        let elsewhere = self.use_elsewhere(name, true).await?;
        let tally = self.tally(name, UseTally::default(), elsewhere.to_row()).await?;
        let workloads =
            dependent_workloads(&self.stores.engine(name).content, name, reference, &tally).await?;
        if workloads > 0 {
            let (repository, reference) = (name.clone(), reference.clone());
            return Err(RegistryError::ImageInUse { repository, reference, workloads });
        }
        let Some(site) = elsewhere.unreachable else { return Ok(()) };
        Err(RegistryError::Unavailable {
            what: "a site that may use the image (wait, or force the deletion)",
            retry_after: RETRY_AFTER,
            source: format!("{site} does not respond").into(),
        })
    }
}

/// Returns the workloads that name a tag, or those of the most used image that some content is part
/// of or attached to.
async fn dependent_workloads(
    content: &ContentStore,
    name: &RepositoryName,
    reference: &ManifestReference,
    tally: &UseTally,
) -> Result<u64> {
    if tally.images.is_empty() {
        return Ok(0);
    }
    let mut tags = content.tag_times(name).await?;
    let mut left = Vec::new();
    match reference {
        ManifestReference::Digest(digest) => left.push(*digest),
        ManifestReference::Tag(tag) => {
            if let Some((Some(_), workloads @ 1..)) = tally.tags.get(tag) {
                return Ok(*workloads);
            }
            let mut own = tags.iter().filter(|it| it.tag.as_ref() == Some(tag)).cloned().collect();
            left.extend(content.take_attached(name, &mut own).await?.into_iter().map(|it| it.1));
        }
    }
    let (mut seen, mut workloads) = (HashSet::new(), 0);
    while let Some(digest) = left.pop() {
        for manifest in content.manifests_with(name, &digest).await?.0 {
            if !seen.insert(manifest) {
                continue;
            }
            workloads = workloads.max(tally.images.get(&manifest).map_or(0, |it| it.workloads));
            let subject = content.manifest_row(name, &manifest).await?.and_then(|row| row.subject);
            left.extend(subject.as_ref().map(Digest::try_from).transpose()?);
            let mut own = tags.extract_if(.., |it| it.digest == manifest).collect();
            left.extend(content.take_attached(name, &mut own).await?.into_iter().map(|it| it.1));
        }
    }
    Ok(workloads)
}

impl RegistryGate for UsedImageGate {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.registry)
    }

    async fn report_use(&self, _: &CallContext, report: &UseReport) -> Result<Option<UseSource>> {
        self.tracker.report(report).await
    }

    async fn list_use_sources(&self, _: &CallContext) -> Result<Vec<UseSource>> {
        Ok(self.tracker.sources().await?)
    }

    async fn list_used_repositories(
        &self,
        _: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        let entries_max = page.entries_max.min(PAGE_ENTRIES_MAX);
        let mut entries: Vec<RepositoryName> = Vec::new();
        while entries.len() <= entries_max {
            // `$` sorts after the separator of keys, and before every character of a name.
            let last = entries.last().map(RepositoryName::as_str).or(page.after.as_deref());
            let range =
                ImageUseTable::starting_with("", last.map(|it| format!("{it}$")).as_deref());
            let keys = self.tracker.rows().ids(range, KEYS_AT_A_TIME).page().await?;
            if keys.is_empty() {
                return Ok(ListPage { entries, more: false });
            }
            entries
                .extend(keys.chunk_by(|one, other| one.0 == other.0).map(|same| same[0].0.clone()));
        }
        entries.truncate(entries_max);
        Ok(ListPage { entries, more: true })
    }

    async fn find_used_images(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
        named_max: u32,
    ) -> Result<Vec<UsedImage>> {
        let tally = UseTally::naming(digests, named_max.min(NAMED_WORKLOADS_MAX) as usize);
        Ok(self.tracker.tally(repository, tally, ImageUseRow::default()).await?.into_running())
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.tracker.check_deletion(cx, repository, reference).await?;
        self.registry.delete_manifest(cx, repository, reference, collisions).await
    }

    /// A registry that imitates Distribution deletes blobs that manifests need.
    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        self.tracker.check_deletion(cx, repository, &(*digest).into()).await?;
        self.registry.delete_blob(cx, repository, digest).await
    }
}
