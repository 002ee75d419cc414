//! Handles reports that come late: restores tags, stops removals in progress, and finds what is lost.

use std::collections::BTreeSet;

use zot_contract::{
    CallContext, CallSubject, MISSING_IMAGES_MAX, ManifestOrigin, ManifestPush, OriginalPush,
    RegistryError, ReportedImage, RequestId, TagPush, TagRule,
};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_ports::{
    Error, Result,
    metadata::{TableRow, retry_conflicts},
};
use zot_runtime::telemetry::{AUDITED, chain};
use zot_storage::{
    Engine, RETENTION,
    tables::{ManifestTable, PendingRemovalTable, SchemaTable, rows::is_push_time_exact},
};

use crate::{SMALL_ROWS, UseTracker};

/// The user in the events of restored tags.
const RESTORED_BY: &str = "storage.imagesInUse";

/// What storing a report has shown.
#[derive(Default)]
pub(crate) struct ReportFindings {
    pub(crate) images: u64,
    pub(crate) restored: u64,
    pub(crate) missing: BTreeSet<String>,
}

impl ReportFindings {
    pub(crate) fn first_missing(&self) -> Vec<String> {
        self.missing.iter().take(MISSING_IMAGES_MAX).cloned().collect()
    }
}

impl UseTracker {
    pub(crate) fn note_missing(
        &self,
        findings: &mut ReportFindings,
        image: &ReportedImage,
        reference: String,
    ) {
        if image.is_expected && !self.stores.has_upstream(&image.repository) {
            findings.missing.insert(reference);
        }
    }

    /// Restores an absent tag if its last change was a removal by retention, and its manifest is
    /// still there. Returns whether it did.
    #[boxed]
    pub(crate) async fn restore_tag(&self, name: &RepositoryName, tag: &Tag) -> Result<bool> {
        let engine = self.stores.engine(name);
        let content = &engine.content;
        let last = content.tag_history(name, tag).await?.pop();
        let last =
            last.filter(|it| it.was_deleted && it.replaced_by == RETENTION && !it.is_superseded);
        let Some(past) = last else { return Ok(false) };
        let digest = past.tag.target()?;
        let reference = [ManifestReference::from(tag.clone())];
        // A deletion at another site leaves no history if the tag is gone here already.
        let stamps = engine.site_changes().last_changes(name, &reference).await?;
        let is_current = stamps.iter().all(|known| known.change.digest == Some(digest));
        let row = content.manifest_row(name, &digest).await?.filter(|_| is_current);
        let Some(row) = row else { return Ok(false) };
        let Some(bytes) = content.restorable_bytes(name, &digest).await? else { return Ok(false) };
        let schema = content.metadata.value(SchemaTable::key()).await?.unwrap_or_default();
        let unix_ms = past.tag.pushed_unix_ms;
        let is_exact = is_push_time_exact(unix_ms, past.tag.arrival, schema.tags_since_unix_ms);
        let push = ManifestPush {
            digest,
            tags: vec![TagPush { tag: tag.clone(), rule: TagRule::New }],
            media_type: row.info(digest)?.media_type,
            bytes,
            origin: ManifestOrigin::Registry,
            original: Some(OriginalPush { unix_ms, is_exact, is_pinned: false }),
        };
        self.rows().apply([PendingRemovalTable::key(name, &reference[0]).delete()]).await?;
        // Unlike a client's restore, this keeps the replication stamp, so it moves no tag elsewhere.
        let cx = CallContext::new(CallSubject::of_name(RESTORED_BY), RequestId::new(RESTORED_BY));
        let writer = engine.manifest_writer();
        match writer
            .push_restored(&cx, name, push, &past.tag.pushed_by, past.tag.provenance())
            .await
        {
            Ok(()) => {}
            Err(error @ (RegistryError::Unavailable { .. } | RegistryError::Internal(_))) => {
                return Err(Error::remote(format!("restore {name}:{tag}"), error));
            }
            Err(RegistryError::TagExists { .. }) => return Ok(false),
            Err(error) => {
                tracing::warn!(repository = %name, %tag, error = %chain(&error), "could not restore a tag that is in use; push it again");
                return Ok(false);
            }
        }
        tracing::info!(target: AUDITED, module = "retention", repository = %name, %tag, %digest, "restored a tag that is in use");
        content.metadata.apply([past.delete()]).await?;
        Ok(true)
    }

    /// Stops the removals of reported digests that may have no tag, and notes those that are gone.
    /// Their use must be stored by now, so that every later approval sees it. Each comes with whether its
    /// workloads pull a tag that exists.
    pub(crate) async fn secure_digests(
        &self,
        engine: &Engine,
        images: &[(&ReportedImage, Digest, bool)],
        findings: &mut ReportFindings,
    ) -> Result<()> {
        for some in images.chunks(SMALL_ROWS) {
            let distinct: BTreeSet<_> =
                some.iter().map(|(it, digest, _)| (&it.repository, *digest)).collect();
            self.cancel_removals(&distinct).await?;
            let keys = distinct
                .iter()
                .map(|(name, digest)| ManifestTable::key(name, digest).raw)
                .collect();
            let found = engine.content.metadata.read_set(keys).await?;
            for (image, digest, has_tag) in some {
                let name = &image.repository;
                if found.contains(ManifestTable::key(name, digest)) {
                    continue;
                }
                // It may be a config.
                let (manifests, _) = engine.content.manifests_with(name, digest).await?;
                self.cancel_removals(&manifests.into_iter().map(|it| (name, it)).collect()).await?;
                // A runtime may report the digest that the image has in another registry.
                if !has_tag && !engine.content.is_listed(name, digest).await? {
                    self.note_missing(findings, image, format!("{name}@{digest}"));
                }
            }
        }
        Ok(())
    }

    async fn cancel_removals(&self, manifests: &BTreeSet<(&RepositoryName, Digest)>) -> Result<()> {
        let keys: Vec<_> = manifests
            .iter()
            .map(|(name, it)| PendingRemovalTable::key(name, &(*it).into()))
            .collect();
        for ((name, digest), pending) in manifests.iter().zip(self.rows().read_many(keys).await?) {
            if let Some(pending) = pending.filter(|it| it.evicted_in_use != Some(true)) {
                self.invalidate_approval(name, digest, &pending).await?;
                self.rows().apply([pending.delete()]).await?;
            }
        }
        Ok(())
    }

    /// Writes a manifest's row again, so that a removal which is approved already conflicts.
    pub(crate) async fn invalidate_approval(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        pending: &TableRow<PendingRemovalTable>,
    ) -> Result<()> {
        let metadata = &self.stores.engine(name).content.metadata;
        retry_conflicts(|| async {
            match metadata.read(ManifestTable::key(name, digest)).await? {
                Some(row) if row.version == pending.image_version => {
                    metadata.apply([row.replace(&row)]).await
                }
                _ => Ok(true),
            }
        })
        .await
    }
}
