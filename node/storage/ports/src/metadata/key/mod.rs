//! Keys of rows and scans over them, with their one encoding. Its byte order is the order of
//! listings.

mod decoder;

use std::ops::Bound;

use zot_contract::{OperationId, UserName};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

pub use self::decoder::KeyReader;
use crate::{Result, metadata::RowCursor};

/// The key of a row.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RowKey {
    /// The version of the rows' schema; present once the store is complete.
    Schema,
    /// A repository that has had a manifest.
    Repository(RepositoryName),
    /// A tag.
    Tag(RepositoryName, Tag),
    /// A manifest.
    Manifest(RepositoryName, Digest),
    /// A manifest, the last digest, whose subject is the first digest.
    Referrer(RepositoryName, Digest, Digest),
    /// Says that a manifest, the last digest, needs the blob or lists the manifest that the first
    /// digest names.
    Reference(RepositoryName, Digest, Digest),
    /// Says that a repository has a blob.
    Link(RepositoryName, Digest),
    /// A blob that repositories share.
    Blob(Digest),
    /// Says that a manifest has changed and the repository's image layout does not show it yet.
    Unprojected(RepositoryName, Digest),
    /// The record of a user.
    User(UserName),
    /// Forbids rows to refer to a place in the blob store, because the bytes there are being
    /// removed.
    Condemned(String),
    /// The outcome of a change, so that another attempt at the same change does nothing.
    Operation(OperationId),
    /// Says that a repository has a shared blob.
    Holder(Digest, RepositoryName),
    /// Says that a repository may not need content any more since a time, in milliseconds since the
    /// Unix epoch.
    Candidate(u64, RepositoryName, Digest),
    /// A manifest that a client deleted and can still restore.
    Deleted(RepositoryName, Digest),
    /// An earlier value of a tag, by the time at which it was replaced. Of several in one
    /// millisecond, the last one stays.
    PastTag(RepositoryName, Tag, u64),
    /// How often and when a tag or a manifest was pulled.
    Pulls(RepositoryName, ManifestReference),
    /// How far a job in the background is, by the job's name.
    Progress(String),
    /// A shared blob whose bytes are damaged.
    Damaged(Digest),
    /// How much space the repositories of a quota use, by the quota's identifier.
    Usage(String),
    /// An event that waits for a sink: the sink's identifier, the repository, and the event's
    /// number in the order of the repository's changes.
    Event(u64, RepositoryName, u64),
    /// The known vulnerabilities of a manifest, whichever repositories have it.
    Findings(Digest),
    /// The identity of the store: it pairs the metadata with its bucket.
    Identity,
    /// A row of projects, roles, robots or their audit log, by the key that `zot-projects` gives it.
    Project(String),
}

/// A kind of rows that can be walked over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowKind {
    /// Blobs that repositories share.
    Blobs,
    /// Blobs of all repositories.
    Links,
    /// Manifests of all repositories.
    Manifests,
    /// Deleted manifests of all repositories that can still be restored.
    Deleted,
}

/// A range of rows of one kind. If the last field is an `Option`, it names the key after which the
/// range starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowRange {
    /// Repositories.
    Repositories(Option<String>),
    /// Tags of a repository.
    Tags(RepositoryName, Option<String>),
    /// Manifests of a repository.
    Manifests(RepositoryName, Option<Digest>),
    /// Referrers of a subject.
    Referrers(RepositoryName, Digest, Option<Digest>),
    /// Manifests that need a blob or list a manifest.
    References(RepositoryName, Digest, Option<Digest>),
    /// Blobs of a repository.
    Links(RepositoryName, Option<Digest>),
    /// Changes that image layouts do not show yet.
    Unprojected(Option<(RepositoryName, Digest)>),
    /// Changes that the image layout of a repository does not show yet.
    UnprojectedOf(RepositoryName),
    /// Users.
    Users(Option<String>),
    /// Places that no row may refer to.
    Condemned(Option<String>),
    /// Outcomes of changes, in the order in which the changes were begun.
    Operations(Option<OperationId>),
    /// Repositories that have a shared blob.
    Holders(Digest, Option<RepositoryName>),
    /// Content that repositories may not need any more, in the order of time.
    Candidates(Option<(u64, RepositoryName, Digest)>),
    /// Deleted manifests of a repository.
    Deleted(RepositoryName, Option<Digest>),
    /// Earlier values of a repository's tags, by tag and time.
    PastTags(RepositoryName, Option<(Tag, u64)>),
    /// Pulls of a repository's tags and manifests.
    Pulls(RepositoryName, Option<String>),
    /// How far jobs are whose names begin with the first text, and do not end with it.
    Progress(String, Option<String>),
    /// Damaged blobs.
    Damaged(Option<Digest>),
    /// Events that wait for a sink, by repository and number, and then those for sinks with greater
    /// identifiers.
    Events(u64, Option<(RepositoryName, u64)>),
    /// Rows of projects whose keys begin with the first text, and whose rest is after the second.
    Projects(String, String),
}

const SCHEMA: u8 = 0;
const REPOSITORY: u8 = 1;
const TAG: u8 = 2;
const MANIFEST: u8 = 3;
const REFERRER: u8 = 4;
const REFERENCE: u8 = 5;
const LINK: u8 = 6;
const BLOB: u8 = 7;
const UNPROJECTED: u8 = 8;
const USER: u8 = 9;
const CONDEMNED: u8 = 10;
const OPERATION: u8 = 11;
const HOLDER: u8 = 12;
const CANDIDATE: u8 = 13;
const DELETED: u8 = 14;
const PAST_TAG: u8 = 15;
const PULLS: u8 = 16;
const PROGRESS: u8 = 17;
const DAMAGED: u8 = 18;
const USAGE: u8 = 19;
const EVENT: u8 = 20;
const FINDINGS: u8 = 21;
const IDENTITY: u8 = 22;
const PROJECT: u8 = 23;

/// Ends a name. No name or tag contains it, and it sorts before every character that may follow.
const END: u8 = 0;

/// Encodes a key: its kind, then names that end with [`END`], and digests as an algorithm byte with
/// the raw hash value. So byte order is name order.
struct RowKeyEncoder(Vec<u8>);

impl RowKeyEncoder {
    fn kind(kind: u8) -> Self {
        let mut bytes = Vec::with_capacity(96);
        bytes.push(kind);
        Self(bytes)
    }

    fn text(mut self, text: &str) -> Self {
        self.0.extend_from_slice(text.as_bytes());
        self
    }

    fn name(mut self, repository: &RepositoryName) -> Self {
        self = self.text(repository.as_str());
        self.0.push(END);
        self
    }

    fn tag(mut self, tag: &Tag) -> Self {
        self = self.text(tag.as_str());
        self.0.push(END);
        self
    }

    fn digest(mut self, digest: &Digest) -> Self {
        self.0.push(digest.algorithm() as u8);
        self.0.extend_from_slice(digest.value());
        self
    }

    /// A number, such as a time in milliseconds, so that smaller ones sort first.
    fn number(mut self, number: u64) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    fn operation(mut self, operation: &OperationId) -> Self {
        self.0.extend_from_slice(operation.as_bytes());
        self
    }

    /// Returns the range of all keys with this prefix, or only of those after `after`.
    fn range(self, after: Option<Self>) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
        let mut end = self.0.clone();
        // The end is the prefix plus one. Its last byte is a kind, an END or part of a digest. Only
        // the last can be 0xff, and carrying into the byte before it is right then too.
        while end.pop_if(|byte| *byte == u8::MAX).is_some() {}
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        let start = after.map_or_else(|| Bound::Included(self.0), |after| Bound::Excluded(after.0));
        (start, Bound::Excluded(end))
    }
}

impl RowKey {
    /// Encodes the key. Encoded keys sort like the names in them, so a store in byte order lists by
    /// name.
    pub fn encode(&self) -> Vec<u8> {
        let encoder = match self {
            Self::Schema => RowKeyEncoder::kind(SCHEMA),
            Self::Repository(name) => RowKeyEncoder::kind(REPOSITORY).text(name.as_str()),
            Self::Tag(name, tag) => RowKeyEncoder::kind(TAG).name(name).text(tag.as_str()),
            Self::Manifest(name, digest) => RowKeyEncoder::kind(MANIFEST).name(name).digest(digest),
            Self::Referrer(name, subject, digest) => {
                RowKeyEncoder::kind(REFERRER).name(name).digest(subject).digest(digest)
            }
            Self::Reference(name, target, digest) => {
                RowKeyEncoder::kind(REFERENCE).name(name).digest(target).digest(digest)
            }
            Self::Link(name, digest) => RowKeyEncoder::kind(LINK).name(name).digest(digest),
            Self::Blob(digest) => RowKeyEncoder::kind(BLOB).digest(digest),
            Self::Unprojected(name, digest) => {
                RowKeyEncoder::kind(UNPROJECTED).name(name).digest(digest)
            }
            Self::User(name) => RowKeyEncoder::kind(USER).text(name.as_str()),
            Self::Condemned(place) => RowKeyEncoder::kind(CONDEMNED).text(place),
            Self::Operation(operation) => RowKeyEncoder::kind(OPERATION).operation(operation),
            Self::Holder(digest, name) => {
                RowKeyEncoder::kind(HOLDER).digest(digest).text(name.as_str())
            }
            Self::Candidate(since, name, digest) => {
                RowKeyEncoder::kind(CANDIDATE).number(*since).name(name).digest(digest)
            }
            Self::Deleted(name, digest) => RowKeyEncoder::kind(DELETED).name(name).digest(digest),
            Self::PastTag(name, tag, until) => {
                RowKeyEncoder::kind(PAST_TAG).name(name).tag(tag).number(*until)
            }
            Self::Pulls(name, reference) => {
                RowKeyEncoder::kind(PULLS).name(name).text(&reference.to_string())
            }
            Self::Progress(job) => RowKeyEncoder::kind(PROGRESS).text(job),
            Self::Damaged(digest) => RowKeyEncoder::kind(DAMAGED).digest(digest),
            Self::Usage(quota) => RowKeyEncoder::kind(USAGE).text(quota),
            Self::Event(sink, name, order) => {
                RowKeyEncoder::kind(EVENT).number(*sink).name(name).number(*order)
            }
            Self::Findings(digest) => RowKeyEncoder::kind(FINDINGS).digest(digest),
            Self::Identity => RowKeyEncoder::kind(IDENTITY),
            Self::Project(key) => RowKeyEncoder::kind(PROJECT).text(key),
        };
        encoder.0
    }

    /// Whether no image layout has the row, so that a rebuild must keep it.
    pub fn survives_rebuild(&self) -> bool {
        matches!(self, Self::User(_) | Self::Project(_))
            || matches!(self, Self::Progress(name) if name.starts_with(super::IMAGE_USE_ROWS))
    }

    /// Decodes a key from [`RowKey::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        KeyReader::default().decode(bytes)
    }
}

impl RowKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Blobs, Self::Links, Self::Manifests, Self::Deleted];

    /// Whether a key is of this kind.
    pub fn has(self, key: &RowKey) -> bool {
        match self {
            Self::Blobs => matches!(key, RowKey::Blob(_)),
            Self::Links => matches!(key, RowKey::Link(..)),
            Self::Manifests => matches!(key, RowKey::Manifest(..)),
            Self::Deleted => matches!(key, RowKey::Deleted(..)),
        }
    }

    /// Returns the range of encoded keys of this kind, starting after `after`.
    pub fn range(self, after: Option<&RowCursor>) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
        let kind = match self {
            Self::Blobs => BLOB,
            Self::Links => LINK,
            Self::Manifests => MANIFEST,
            Self::Deleted => DELETED,
        };
        RowKeyEncoder::kind(kind).range(after.map(|after| RowKeyEncoder(after.as_bytes().to_vec())))
    }
}

impl RowRange {
    /// Returns the range of encoded keys in the scan.
    pub fn range(&self) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
        match self {
            Self::Repositories(after) => {
                text_range(|| RowKeyEncoder::kind(REPOSITORY), after.as_deref())
            }
            Self::Tags(name, after) => {
                text_range(|| RowKeyEncoder::kind(TAG).name(name), after.as_deref())
            }
            Self::Manifests(name, after) => {
                digest_range(|| RowKeyEncoder::kind(MANIFEST).name(name), after.as_ref())
            }
            Self::Referrers(name, subject, after) => digest_range(
                || RowKeyEncoder::kind(REFERRER).name(name).digest(subject),
                after.as_ref(),
            ),
            Self::References(name, target, after) => digest_range(
                || RowKeyEncoder::kind(REFERENCE).name(name).digest(target),
                after.as_ref(),
            ),
            Self::Links(name, after) => {
                digest_range(|| RowKeyEncoder::kind(LINK).name(name), after.as_ref())
            }
            Self::Unprojected(after) => {
                let start = RowKeyEncoder::kind(UNPROJECTED);
                start.range(after.as_ref().map(|(name, digest)| {
                    RowKeyEncoder::kind(UNPROJECTED).name(name).digest(digest)
                }))
            }
            Self::UnprojectedOf(name) => {
                digest_range(|| RowKeyEncoder::kind(UNPROJECTED).name(name), None)
            }
            Self::Users(after) => text_range(|| RowKeyEncoder::kind(USER), after.as_deref()),
            Self::Condemned(after) => {
                text_range(|| RowKeyEncoder::kind(CONDEMNED), after.as_deref())
            }
            Self::Operations(after) => RowKeyEncoder::kind(OPERATION).range(
                after.as_ref().map(|operation| RowKeyEncoder::kind(OPERATION).operation(operation)),
            ),
            Self::Holders(digest, after) => text_range(
                || RowKeyEncoder::kind(HOLDER).digest(digest),
                after.as_ref().map(RepositoryName::as_str),
            ),
            Self::Candidates(after) => {
                let start = || RowKeyEncoder::kind(CANDIDATE);
                start().range(
                    after.as_ref().map(|(since, name, digest)| {
                        start().number(*since).name(name).digest(digest)
                    }),
                )
            }
            Self::Deleted(name, after) => {
                digest_range(|| RowKeyEncoder::kind(DELETED).name(name), after.as_ref())
            }
            Self::PastTags(name, after) => {
                let start = || RowKeyEncoder::kind(PAST_TAG).name(name);
                start().range(after.as_ref().map(|(tag, until)| start().tag(tag).number(*until)))
            }
            Self::Pulls(name, after) => {
                text_range(|| RowKeyEncoder::kind(PULLS).name(name), after.as_deref())
            }
            Self::Progress(prefix, after) => {
                let start = |text: &str| RowKeyEncoder::kind(PROGRESS).text(text);
                start(prefix).range(Some(start(after.as_ref().unwrap_or(prefix))))
            }
            Self::Projects(prefix, after) => {
                text_range(|| RowKeyEncoder::kind(PROJECT).text(prefix), Some(after))
            }
            Self::Damaged(after) => digest_range(|| RowKeyEncoder::kind(DAMAGED), after.as_ref()),
            Self::Events(sink, after) => {
                let start = RowKeyEncoder::kind(EVENT).number(*sink);
                RowKeyEncoder::kind(EVENT).range(Some(match after {
                    Some((name, order)) => start.name(name).number(*order),
                    None => start,
                }))
            }
        }
    }
}

fn text_range(
    start: impl Fn() -> RowKeyEncoder,
    after: Option<&str>,
) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    start().range(after.map(|after| start().text(after)))
}

fn digest_range(
    start: impl Fn() -> RowKeyEncoder,
    after: Option<&Digest>,
) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    start().range(after.map(|after| start().digest(after)))
}

#[cfg(test)]
mod tests;
