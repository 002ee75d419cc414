//! Pushes the manifests of an archive, each as soon as its blobs are stored.

use std::collections::{BTreeMap, HashMap};

use zot_contract::{ManifestPush, OriginalPush, RegistryError, TagPush, TagRule};
use zot_oci::{RepositoryName, Tag};
use zot_runtime::telemetry::AUDITED;

use super::{
    FailedImage, FinishedImport,
    blobs::refusal,
    plan::{ManifestStep, RepositoryContent},
    tags::{KeptTag, TagChange},
};
use crate::{
    RegistryAccess, Result,
    list::{ExportTime, ListedManifest},
};

/// Pushes manifests, and notes the outcome.
pub(super) struct ManifestImporter<'a> {
    pub(super) access: &'a RegistryAccess,
    /// The time of the export.
    pub(super) created: ExportTime,
    pub(super) is_dry_run: bool,
    /// The blobs and manifests that did not get into their repositories, with the reasons.
    pub(super) failed: HashMap<RepositoryContent<'a>, String>,
    pub(super) finished: FinishedImport,
}

impl<'a> ManifestImporter<'a> {
    /// Imports a manifest whose blobs have had their turn.
    pub(super) async fn import(&mut self, step: &ManifestStep<'a>) -> Result<()> {
        let (name, _) = step.key();
        let failed_part = (step.blobs().chain(step.other_manifests()))
            .find_map(|part| self.failed.get(&(name, *part)));
        let reason = match (step.missing.first(), failed_part) {
            (Some(first), _) => {
                format!("the archive leaves out {first}, and the registry lacks it")
            }
            (None, Some(reason)) => reason.clone(),
            (None, None) => match self.push(step).await {
                Ok(()) => return Ok(()),
                Err(error) => refusal(format!("import {}", step.listed.name()), error)?,
            },
        };
        self.failed.insert(step.key(), reason.clone());
        let missing = step.missing.iter().map(ToString::to_string).collect();
        let failure = FailedImage { image: step.listed.name(), reason, missing };
        let others = step.listed.tags.iter().skip(1);
        let others = others.map(|tag| FailedImage { image: image(name, tag), ..failure.clone() });
        self.finished.failures.extend([failure.clone()].into_iter().chain(others));
        Ok(())
    }

    async fn push(&mut self, step: &ManifestStep<'a>) -> zot_contract::Result<()> {
        let ListedManifest { repository: name, pushed, tags_pushed, .. } = step.listed;
        for (holder, blob) in step.borrowed.iter().filter(|_| !self.is_dry_run) {
            self.access.share_blob(name, blob, holder).await?;
        }
        let mut pushes: BTreeMap<Option<ExportTime>, Vec<TagPush>> = BTreeMap::new();
        for tag in self.tags_to_write(step).await? {
            pushes.entry(tags_pushed.get(tag.tag.as_str()).copied()).or_default().push(tag);
        }
        if pushes.is_empty() {
            pushes.insert(*pushed, Vec::new());
        }
        for (pushed, tags) in pushes {
            self.push_at(step, pushed, tags).await?;
        }
        self.finished.manifests += usize::from(!step.is_there);
        Ok(())
    }

    /// Pushes a manifest with the tags that the other side got at one time, or at an unknown one.
    async fn push_at(
        &mut self,
        step: &ManifestStep<'a>,
        pushed: Option<ExportTime>,
        tags: Vec<TagPush>,
    ) -> zot_contract::Result<()> {
        let ListedManifest { repository: name, digest, pinned, .. } = step.listed;
        let unix_ms = pushed.unwrap_or(self.created).unix_ms;
        let original = OriginalPush { unix_ms, is_exact: pushed.is_some(), is_pinned: *pinned };
        let mut push = ManifestPush { tags, original: Some(original), ..step.manifest.to_push() };
        while !self.is_dry_run && (!step.is_there || *pinned || !push.tags.is_empty()) {
            match self.access.push(name, &push).await {
                // A client, or another import, has just created the tag.
                Err(RegistryError::TagExists { tag, .. })
                    if push.tags.iter().any(|pushed| pushed.tag == tag) =>
                {
                    push.tags.retain(|pushed| pushed.tag != tag);
                    if self.access.resolve(name, tag.clone().into()).await? == Some(*digest) {
                        self.finished.unchanged_tags += 1;
                    } else {
                        self.keep(name, &tag);
                    }
                }
                Err(ref error @ RegistryError::TagImmutable { ref tag, .. })
                    if push.tags.iter().any(|pushed| pushed.tag == *tag) =>
                {
                    push.tags.retain(|pushed| pushed.tag != *tag);
                    let (image, reason) = (image(name, tag), error.to_string());
                    self.finished.failures.push(FailedImage { image, reason, missing: Vec::new() });
                }
                pushed => {
                    pushed?;
                    break;
                }
            }
        }
        for TagPush { tag, rule } in push.tags.iter().filter(|it| it.rule != TagRule::Existing) {
            let FinishedImport { created_tags, moved_tags, .. } = &mut self.finished;
            if *rule == TagRule::New { created_tags } else { moved_tags }.push(image(name, tag));
            if !self.is_dry_run {
                tracing::info!(target: AUDITED, repository = %name, %tag, %digest, "imported a tag");
            }
        }
        Ok(())
    }

    /// Returns the tags to write. The plan may be hours old, so a tag that moves is read again.
    async fn tags_to_write(
        &mut self,
        step: &ManifestStep<'a>,
    ) -> zot_contract::Result<Vec<TagPush>> {
        let ((name, digest), mut tags) = (step.key(), Vec::new());
        for &(tag, change) in &step.tags {
            let with = |rule| TagPush { tag: tag.clone(), rule };
            match change {
                TagChange::Keep => {}
                TagChange::Unchanged => self.finished.unchanged_tags += 1,
                TagChange::Redate => {
                    self.finished.unchanged_tags += 1;
                    let now = self.access.resolve(name, tag.clone().into()).await?;
                    tags.extend((now == Some(digest)).then(|| with(TagRule::Existing)));
                }
                TagChange::Create => tags.push(with(TagRule::New)),
                TagChange::Move(from) => match self.access.resolve(name, tag.clone().into()).await?
                {
                    None => tags.push(with(TagRule::New)),
                    Some(now) if now == from => tags.push(with(TagRule::Any)),
                    Some(now) if now == digest => self.finished.unchanged_tags += 1,
                    Some(_) => self.keep(name, tag),
                },
            }
        }
        Ok(tags)
    }

    fn keep(&mut self, name: &RepositoryName, tag: &Tag) {
        self.finished.kept_tags.push(KeptTag { image: image(name, tag), newer_export: None });
    }
}

fn image(name: &RepositoryName, tag: &Tag) -> String {
    format!("{name}:{tag}")
}
