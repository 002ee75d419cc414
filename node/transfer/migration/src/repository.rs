//! Copies one repository: decides about each tag, and copies its image.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::atomic::{AtomicU64, Ordering},
};

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use zot_archive::ArchiveProgress;
use zot_contract::TagRule;
use zot_graph::{
    FindingKind, GraphManifest, GraphOptions, MigrationReport, OmissionReason, RootWrite,
    copy_graph,
};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_registry_client::{PeerError, SourceManifest};

use crate::image::{AddedContent, ImageTransfer, MigrationEnds};

/// Images of a repository that are copied or compared at a time.
pub(crate) const IMAGES_AT_A_TIME: usize = 4;

/// The attempts at one image. Each resumes the last, after a download that broke, for instance.
const ATTEMPTS_MAX: usize = 3;

/// The units of progress for one repository.
const STEPS: u64 = 1000;

const ABSENT: &str = "the source does not have it: it is damaged or deleted there";

/// The reason why a repository is part of a migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RepositorySelection {
    InCatalog,
    Named,
    /// Only the list of digests has it, so its tags are not copied.
    OnlyDigests,
}

/// The migration of one repository.
pub(crate) struct RepositoryMigration<'a> {
    pub(crate) ends: &'a MigrationEnds,
    pub(crate) name: &'a RepositoryName,
    reason: RepositorySelection,
    digests: BTreeSet<Digest>,
    /// The images that the report already names; nothing if it names the whole repository.
    pub(crate) reported: Option<HashSet<ManifestReference>>,
}

/// The tags of a repository here.
#[derive(Default)]
struct LocalTags {
    /// The manifest of each, and whether a migration from this source has written it.
    current: HashMap<Tag, (Digest, bool)>,
    /// Those that a migration has written and that were deleted since, as far as the history goes.
    deleted: HashSet<(Tag, Digest)>,
    added: Mutex<AddedContent>,
}

/// The reason why an image is not here as it is at the source.
type MigrationProblem = (FindingKind, String);

impl<'a> RepositoryMigration<'a> {
    pub(crate) fn new(
        ends: &'a MigrationEnds,
        name: &'a RepositoryName,
        reason: RepositorySelection,
        digests: BTreeSet<Digest>,
    ) -> Self {
        Self { ends, name, reason, digests, reported: None }
    }

    /// Returns the name of an image in a report.
    pub(crate) fn describe(&self, reference: &ManifestReference) -> String {
        let separator = if matches!(reference, ManifestReference::Tag(_)) { ':' } else { '@' };
        format!("{}{separator}{reference}", self.name)
    }

    /// Lists the source's tags and the selected digests.
    pub(crate) async fn references(
        &self,
        report: &mut MigrationReport,
    ) -> Result<Vec<ManifestReference>, PeerError> {
        let listed = if self.reason != RepositorySelection::OnlyDigests {
            self.ends.source.tags(self.name).await
        } else {
            Ok(Vec::new())
        };
        let listed = match listed {
            // Distribution says so of a repository without tags.
            Err(PeerError::Absent) => {
                let detail = "the source has no such repository, or no tags in it";
                let is_named = self.reason == RepositorySelection::Named && self.digests.is_empty();
                report.note(
                    if is_named { FindingKind::Failed } else { FindingKind::Omitted },
                    self.name,
                    detail,
                );
                Vec::new()
            }
            listed => listed?,
        };
        let mut tags = BTreeSet::new();
        for tag in listed {
            match tag.parse::<Tag>() {
                Ok(tag) => tags.extend([tag]),
                Err(error) => {
                    report.note(FindingKind::InvalidName, format!("{}:{tag}", self.name), error)
                }
            }
        }
        let digests = self.digests.iter().copied().map(ManifestReference::Digest);
        Ok(tags.into_iter().map(ManifestReference::Tag).chain(digests).collect())
    }

    async fn local_tags(&self) -> Result<LocalTags, PeerError> {
        let destination = &self.ends.destination;
        let user = &self.ends.user;
        let Some(images) = destination.images(self.name, false).await? else {
            return Ok(LocalTags::default());
        };
        let past = destination.past_tags(self.name).await?.into_iter();
        let deleted = past.filter(|past| past.was_deleted && past.pushed_by == *user);
        Ok(LocalTags {
            current: images
                .into_iter()
                .map(|it| (it.tag, (it.digest, it.pushed_by == *user)))
                .collect(),
            deleted: deleted.map(|past| (past.tag, past.digest)).collect(),
            added: Mutex::default(),
        })
    }

    /// Copies all images. `done` counts the progress of `all` repositories.
    pub(crate) async fn copy(
        mut self,
        progress: ArchiveProgress<'_>,
        done: &AtomicU64,
        all: u64,
    ) -> (Self, MigrationReport) {
        let doing = if self.ends.is_dry_run { "reading the manifests" } else { "copying images" };
        let advance =
            |steps| progress(doing, done.fetch_add(steps, Ordering::Relaxed) + steps, all * STEPS);
        let mut report = MigrationReport { repositories: 1, ..Default::default() };
        match self.copy_images(&advance, &mut report).await {
            Ok(reported) => self.reported = Some(reported),
            Err(error) => {
                report.note(FindingKind::Failed, self.name, error);
                advance(STEPS);
            }
        }
        (self, report)
    }

    /// Returns the images that have a finding.
    async fn copy_images(
        &self,
        advance: &(dyn Fn(u64) + Sync),
        report: &mut MigrationReport,
    ) -> Result<HashSet<ManifestReference>, PeerError> {
        let references = self.references(report).await?;
        let local = self.local_tags().await?;
        report.untagged_manifests = self.digests.len() as u64;
        report.tags = (references.len() - self.digests.len()) as u64;
        let mut left = references.len() as u64;
        let mut steps = STEPS;
        let mut reported = HashSet::new();
        let copies =
            stream::iter(references).map(|reference| self.copy_patiently(reference, &local));
        let mut copies = copies.buffer_unordered(IMAGES_AT_A_TIME);
        while let Some((reference, found, finding)) = copies.next().await {
            report.merge(found);
            if let Some((kind, detail)) = finding {
                report.note(kind, self.describe(&reference), detail);
                reported.insert(reference);
            }
            let step = steps / left;
            (steps, left) = (steps - step, left - 1);
            advance(step);
        }
        advance(steps);
        let added = local.added.lock();
        (report.added_manifests, report.added_blobs) =
            (added.manifests.len() as u64, added.blobs.len() as u64);
        report.added_bytes = added.blobs.values().fold(0, |sum, size| sum.saturating_add(*size));
        Ok(reported)
    }

    /// Whether a reference leads to a manifest here.
    pub(crate) async fn leads_to(
        &self,
        reference: &ManifestReference,
        digest: Digest,
    ) -> Result<bool, PeerError> {
        Ok(self.ends.destination.resolve(self.name, reference.clone()).await? == Some(digest))
    }

    async fn copy_patiently(
        &self,
        reference: ManifestReference,
        local: &LocalTags,
    ) -> (ManifestReference, MigrationReport, Option<MigrationProblem>) {
        let mut report = MigrationReport::default();
        let mut attempts = 1;
        loop {
            match self.copy_image(&reference, local, &mut report).await {
                Ok(finding) => return (reference, report, finding),
                Err(_) if attempts < ATTEMPTS_MAX => attempts += 1,
                Err(error) => {
                    return (reference, report, Some((FindingKind::Failed, error.to_string())));
                }
            }
        }
    }

    async fn copy_image(
        &self,
        reference: &ManifestReference,
        local: &LocalTags,
        report: &mut MigrationReport,
    ) -> Result<Option<MigrationProblem>, PeerError> {
        let mut root = match self.ends.source.manifest(self.name, reference).await? {
            SourceManifest::Found(found) => GraphManifest::try_from(*found)?,
            SourceManifest::Absent => return Ok(Some((FindingKind::Failed, ABSENT.to_owned()))),
            SourceManifest::Schema1 => {
                let advice = "convert it with `skopeo copy --format v2s2`";
                return Ok(Some((FindingKind::Schema1, advice.to_owned())));
            }
        };
        let mut options = GraphOptions::default();
        let mut rule = TagRule::Any;
        let mut pinned = None;
        match reference {
            ManifestReference::Digest(digest) => pinned = Some(*digest),
            ManifestReference::Tag(tag) => {
                match local.current.get(tag) {
                    // It may have new referrers.
                    Some((here, _)) if *here == root.digest => options.root = RootWrite::ByCaller,
                    Some((_, true)) => {}
                    Some((here, false)) => {
                        let detail = format!("it stays at {here}, not {}", root.digest);
                        return Ok(Some((FindingKind::ChangedHere, detail)));
                    }
                    None if local.deleted.contains(&(tag.clone(), root.digest)) => {
                        return Ok(Some((FindingKind::DeletedHere, "it stays deleted".to_owned())));
                    }
                    // An earlier attempt has written it, and failed at a referrer.
                    None if self.leads_to(reference, root.digest).await? => {}
                    // A client may push it here at this moment.
                    None => rule = TagRule::New,
                }
                root = root.tagged(tag.clone());
            }
        }
        let ends = self.ends;
        let name = self.name;
        let added = &local.added;
        let transfer =
            ImageTransfer { ends, name, pinned, rule, required: Mutex::default(), added };
        transfer.require(&root);
        let copied = copy_graph(&transfer, &transfer, &root, options).await?;
        report.added_tags = u64::from(pinned.is_none() && options.root != RootWrite::ByCaller);
        for omitted in copied.omitted {
            let kind = match omitted.reason {
                // The source has these, so the copy is incomplete.
                OmissionReason::TooManyAttachments => FindingKind::Failed,
                _ => FindingKind::Omitted,
            };
            report.note(kind, self.describe(reference), format!("did not copy the {omitted}"));
        }
        Ok(None)
    }
}
