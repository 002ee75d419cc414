//! A change of a tag or a manifest, and the order of changes.

use std::collections::BTreeMap;

use zot_oci::{Digest, ManifestReference, MediaType, RepositoryName};
use zot_ports::metadata::TableKey;

use crate::{
    Result,
    tables::{StampTable, rows::StampRow},
};

/// The last change of a tag, or of a manifest by its digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StampedChange {
    /// The tag or the manifest.
    pub reference: ManifestReference,
    /// The manifest that was pushed; `None` for a deletion.
    pub digest: Option<Digest>,
    /// Its position in the order of changes: milliseconds by [`SiteClock`](super::SiteClock), and more
    /// than that of the change that it replaced.
    pub time: u64,
    /// Whether `time` is a guess, because the change was made without replication, or comes from a
    /// backup.
    pub is_estimated: bool,
    /// The site at which it was made; empty if unknown.
    pub site: String,
    /// For each site, the time of its last change that this one knowingly replaced.
    pub replaced: BTreeMap<String, u64>,
    /// The user who made it; empty if unknown.
    pub user: String,
    /// When it was made by the clock of that machine, in milliseconds since the Unix epoch; zero if
    /// unknown.
    pub made_unix_ms: u64,
    /// The subject of the manifest, if the reference is a digest and the manifest has one.
    pub subject: Option<Digest>,
}

/// The last change that a site knows of a tag or a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownChange {
    /// The change.
    pub change: StampedChange,
    /// The media type of the pushed manifest, if the site still has what was pushed. Retention and
    /// garbage collection remove images without a change.
    pub stored_as: Option<MediaType>,
}

impl StampedChange {
    /// Whether this change replaces `other`. Of two different changes, exactly one does.
    pub fn is_later_than(&self, other: &Self) -> bool {
        self.rank() > other.rank()
    }

    /// Whether this change, which is the later one, was made without knowing `earlier`, and has
    /// another result.
    pub fn conflicts_with(&self, earlier: &Self) -> bool {
        let is_known = self.site == earlier.site
            || self.replaced.get(&earlier.site).is_some_and(|time| *time >= earlier.time);
        // A site that was restored from a backup only catches up.
        let is_outdated = earlier.is_estimated && !self.is_estimated;
        self.digest != earlier.digest && !is_known && !is_outdated
    }

    /// At the same time, a push wins over a deletion.
    fn rank(&self) -> (u64, bool, &str, Option<Digest>) {
        (self.time, self.digest.is_some(), &self.site, self.digest)
    }
}

impl StampRow {
    pub(super) fn new(change: &StampedChange, queued_as: u64) -> Self {
        Self {
            digest: change.digest.as_ref().map(Into::into),
            time: change.time,
            is_estimated: change.is_estimated,
            site: change.site.clone(),
            replaced: change.replaced.clone(),
            user: change.user.clone(),
            made_unix_ms: change.made_unix_ms,
            subject: change.subject.as_ref().map(Into::into),
            queued_as,
        }
    }

    pub(super) fn change(self, reference: ManifestReference) -> Result<StampedChange> {
        let Self { time, is_estimated, site, replaced, user, made_unix_ms, .. } = self;
        Ok(StampedChange {
            reference,
            digest: self.digest.as_ref().map(Digest::try_from).transpose()?,
            time,
            is_estimated,
            site,
            replaced,
            user,
            made_unix_ms,
            subject: self.subject.as_ref().map(Digest::try_from).transpose()?,
        })
    }
}

/// The end of a stamp's name. Those of tags sort before those of manifests, because a manifest can
/// be deleted only after its tags.
fn stamp_name(reference: &ManifestReference) -> String {
    match reference {
        ManifestReference::Tag(tag) => format!(":{tag}"),
        ManifestReference::Digest(digest) => format!("@{digest}"),
    }
}

pub(super) fn stamp_key(
    repository: &RepositoryName,
    reference: &ManifestReference,
) -> TableKey<StampTable> {
    StampTable::key(repository, &stamp_name(reference))
}
