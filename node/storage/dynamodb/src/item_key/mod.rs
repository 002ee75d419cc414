//! The place of each row: its table, its partition and its position within the partition.
//!
//! Both parts of a key are text, so that any tool can find a row. DynamoDB sorts text by its bytes,
//! and names, tags and digests sort as text like [`RowKey`]s do. Only BLAKE3 digests are first here
//! and last there, which is as good: a scan continues after a key of the same store. A partition's
//! name begins with the kind of its rows, so that several kinds can share one table.

use std::fmt;

use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{LEASE_ROWS, RowKey, RowKind, RowRange};

/// The number of partitions for changes that image layouts do not show yet. Every push of a
/// manifest writes such a row, and the projector removes it.
const MARK_PARTITIONS: u8 = 8;

/// The number of partitions for outcomes of changes. Every change in a cluster writes one.
const OPERATION_PARTITIONS: u8 = 8;

/// The number of partitions for content that repositories may not need any more. Every push writes
/// such rows.
const CANDIDATE_PARTITIONS: u8 = 8;

/// Separates the parts of a key. No name, tag or digest contains it, and it sorts before every
/// character of a name.
const SEPARATOR: char = '#';

/// The character after [`SEPARATOR`]. It ends the range of keys that start with a name.
const AFTER_SEPARATOR: char = '$';

/// The longest text to continue after, in bytes. Longer texts are cut. Names are shorter, so the
/// cut changes no result.
const AFTER_BYTES_MAX: usize = 512;

/// A table, named by its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DynamoTable {
    /// Blobs that repositories share (`cacheTablename`).
    Blobs,
    /// Repositories, tags, referrers, changes that image layouts do not show yet, and outcomes of
    /// changes (`repoMetaTablename`).
    Repositories,
    /// Manifests (`imageMetaTablename`).
    Manifests,
    /// The blobs of each repository, and the manifests that need them (`repoBlobsInfoTablename`).
    RepositoryBlobs,
    /// Users, with their API keys, and projects (`userDataTablename`).
    Users,
    /// The version of the schema (`versionTablename`).
    Version,
}

/// The place of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DynamoItemKey {
    pub(crate) table: DynamoTable,
    pub(crate) partition: String,
    pub(crate) sort: String,
}

/// The places of a scan's rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DynamoScanRange {
    pub(crate) table: DynamoTable,
    /// The partitions. Each is in order; the rows of several are merged.
    pub(crate) partitions: Vec<String>,
    /// The position before the first row.
    pub(crate) after: Option<String>,
    /// The position after the last row. No row is there.
    pub(crate) before: Option<String>,
}

impl DynamoTable {
    pub(crate) const ALL: [Self; 6] = [
        Self::Blobs,
        Self::Repositories,
        Self::Manifests,
        Self::RepositoryBlobs,
        Self::Users,
        Self::Version,
    ];
}

impl From<RowKind> for DynamoTable {
    fn from(kind: RowKind) -> Self {
        match kind {
            RowKind::Blobs => Self::Blobs,
            RowKind::Links => Self::RepositoryBlobs,
            RowKind::Manifests | RowKind::Deleted => Self::Manifests,
        }
    }
}

impl DynamoItemKey {
    /// Returns the place of a row.
    pub(crate) fn of(key: &RowKey) -> Self {
        let (table, partition, sort) = match key {
            RowKey::Schema => (DynamoTable::Version, "schema".to_owned(), "version".to_owned()),
            RowKey::Repository(name) => {
                (DynamoTable::Repositories, repositories(), name.to_string())
            }
            RowKey::Tag(name, tag) => (DynamoTable::Repositories, tags(name), tag.to_string()),
            RowKey::Manifest(name, digest) => {
                (DynamoTable::Manifests, manifests(name), digest.to_string())
            }
            RowKey::Referrer(name, subject, digest) => {
                (DynamoTable::Repositories, referrers(name, subject), digest.to_string())
            }
            RowKey::Reference(name, target, digest) => {
                (DynamoTable::RepositoryBlobs, references(name, target), digest.to_string())
            }
            RowKey::Link(name, digest) => {
                (DynamoTable::RepositoryBlobs, links(name), digest.to_string())
            }
            RowKey::Blob(digest) => {
                (DynamoTable::Blobs, joined(&"blobs", digest), "blob".to_owned())
            }
            RowKey::Unprojected(name, digest) => {
                (DynamoTable::Repositories, marks(mark_partition(name)), joined(name, digest))
            }
            RowKey::User(name) => (DynamoTable::Users, users(), name.to_string()),
            RowKey::Condemned(place) => (DynamoTable::Blobs, condemned(), place.clone()),
            RowKey::Operation(id) => (
                DynamoTable::Repositories,
                operations(operation_partition(id.as_bytes())),
                id.to_string(),
            ),
            RowKey::Holder(digest, name) => (DynamoTable::Blobs, holders(digest), name.to_string()),
            RowKey::Candidate(since, name, digest) => (
                DynamoTable::Repositories,
                candidates(candidate_partition(digest)),
                candidate(*since, name, digest),
            ),
            RowKey::Deleted(name, digest) => {
                (DynamoTable::Manifests, deleted(name), digest.to_string())
            }
            RowKey::PastTag(name, tag, until) => {
                (DynamoTable::Repositories, past_tags(name), joined(tag, &number(*until)))
            }
            RowKey::Pulls(name, reference) => {
                (DynamoTable::Repositories, pulls(name), reference.to_string())
            }
            // Pushes name the lease row of their repository, so these do not share a partition.
            RowKey::Progress(lease) if lease.starts_with(LEASE_ROWS) => {
                (DynamoTable::Repositories, joined(&"progress", lease), lease.clone())
            }
            RowKey::Progress(job) => (DynamoTable::Version, "progress".to_owned(), job.clone()),
            RowKey::Damaged(digest) => (DynamoTable::Blobs, damaged(), digest.to_string()),
            RowKey::Usage(quota) => (DynamoTable::Version, "usage".to_owned(), quota.clone()),
            RowKey::Event(sink, name, order) => {
                (DynamoTable::Repositories, events(), event(*sink, name, *order))
            }
            RowKey::Findings(digest) => {
                (DynamoTable::Manifests, joined(&"findings", digest), "findings".to_owned())
            }
            RowKey::Project(key) => (DynamoTable::Users, projects(), key.clone()),
            RowKey::Identity => (DynamoTable::Version, "identity".to_owned(), "store".to_owned()),
        };
        Self { table, partition, sort }
    }
}

/// Returns the key of the row at a place, or `None` if no row can be there.
pub(crate) fn key(partition: &str, sort: &str) -> Option<RowKey> {
    let mut parts = partition.split(SEPARATOR);
    let kind = parts.next()?;
    let mut part = || parts.next();
    Some(match kind {
        "schema" => RowKey::Schema,
        "repositories" => RowKey::Repository(sort.parse().ok()?),
        "tags" => RowKey::Tag(part()?.parse().ok()?, sort.parse().ok()?),
        "manifests" => RowKey::Manifest(part()?.parse().ok()?, sort.parse().ok()?),
        "referrers" => {
            RowKey::Referrer(part()?.parse().ok()?, part()?.parse().ok()?, sort.parse().ok()?)
        }
        "references" => {
            RowKey::Reference(part()?.parse().ok()?, part()?.parse().ok()?, sort.parse().ok()?)
        }
        "links" => RowKey::Link(part()?.parse().ok()?, sort.parse().ok()?),
        "blobs" => RowKey::Blob(part()?.parse().ok()?),
        "marks" => {
            let (name, digest) = sort.split_once(SEPARATOR)?;
            RowKey::Unprojected(name.parse().ok()?, digest.parse().ok()?)
        }
        "users" => RowKey::User(sort.parse().ok()?),
        "condemned" => RowKey::Condemned(sort.to_owned()),
        "operations" => RowKey::Operation(sort.parse().ok()?),
        "holders" => RowKey::Holder(part()?.parse().ok()?, sort.parse().ok()?),
        "candidates" => {
            let (since, content) = sort.split_once(SEPARATOR)?;
            let (name, digest) = content.split_once(SEPARATOR)?;
            RowKey::Candidate(since.parse().ok()?, name.parse().ok()?, digest.parse().ok()?)
        }
        "deleted" => RowKey::Deleted(part()?.parse().ok()?, sort.parse().ok()?),
        "past-tags" => {
            let (tag, until) = sort.split_once(SEPARATOR)?;
            RowKey::PastTag(part()?.parse().ok()?, tag.parse().ok()?, until.parse().ok()?)
        }
        "pulls" => RowKey::Pulls(part()?.parse().ok()?, sort.parse().ok()?),
        "progress" => RowKey::Progress(sort.to_owned()),
        "damaged" => RowKey::Damaged(sort.parse().ok()?),
        "usage" => RowKey::Usage(sort.to_owned()),
        "events" => {
            let (sink, change) = sort.split_once(SEPARATOR)?;
            let (name, order) = change.split_once(SEPARATOR)?;
            RowKey::Event(sink.parse().ok()?, name.parse().ok()?, order.parse().ok()?)
        }
        "findings" => RowKey::Findings(part()?.parse().ok()?),
        "projects" => RowKey::Project(sort.to_owned()),
        "identity" => RowKey::Identity,
        _ => return None,
    })
}

/// Returns whether a partition has rows of `kind`.
pub(crate) fn is_of(kind: RowKind, partition: &str) -> bool {
    let name = match kind {
        RowKind::Blobs => "blobs",
        RowKind::Links => "links",
        RowKind::Manifests => "manifests",
        RowKind::Deleted => "deleted",
    };
    partition.split(SEPARATOR).next() == Some(name)
}

impl DynamoScanRange {
    /// Returns the places of a scan's rows.
    pub(crate) fn of(scan: &RowRange) -> Self {
        let one = |table, partition, after| Self {
            table,
            partitions: vec![partition],
            after,
            before: None,
        };
        let digest = |after: &Option<Digest>| after.map(|digest| digest.to_string());
        match scan {
            RowRange::Repositories(after) => {
                one(DynamoTable::Repositories, repositories(), text(after.as_deref()))
            }
            RowRange::Tags(name, after) => {
                one(DynamoTable::Repositories, tags(name), text(after.as_deref()))
            }
            RowRange::Manifests(name, after) => {
                one(DynamoTable::Manifests, manifests(name), digest(after))
            }
            RowRange::Referrers(name, subject, after) => {
                one(DynamoTable::Repositories, referrers(name, subject), digest(after))
            }
            RowRange::References(name, target, after) => {
                one(DynamoTable::RepositoryBlobs, references(name, target), digest(after))
            }
            RowRange::Links(name, after) => {
                one(DynamoTable::RepositoryBlobs, links(name), digest(after))
            }
            RowRange::Unprojected(after) => Self {
                table: DynamoTable::Repositories,
                partitions: (0..MARK_PARTITIONS).map(marks).collect(),
                after: after.as_ref().map(|(name, digest)| joined(name, digest)),
                before: None,
            },
            RowRange::UnprojectedOf(name) => Self {
                table: DynamoTable::Repositories,
                partitions: vec![marks(mark_partition(name))],
                after: Some(format!("{name}{SEPARATOR}")),
                before: Some(format!("{name}{AFTER_SEPARATOR}")),
            },
            RowRange::Users(after) => one(DynamoTable::Users, users(), text(after.as_deref())),
            RowRange::Condemned(after) => {
                one(DynamoTable::Blobs, condemned(), text(after.as_deref()))
            }
            RowRange::Operations(after) => Self {
                table: DynamoTable::Repositories,
                partitions: (0..OPERATION_PARTITIONS).map(operations).collect(),
                after: after.map(|id| id.to_string()),
                before: None,
            },
            RowRange::Holders(digest, after) => {
                one(DynamoTable::Blobs, holders(digest), after.as_ref().map(ToString::to_string))
            }
            RowRange::Candidates(after) => Self {
                table: DynamoTable::Repositories,
                partitions: (0..CANDIDATE_PARTITIONS).map(candidates).collect(),
                after: after.as_ref().map(|(since, name, digest)| candidate(*since, name, digest)),
                before: None,
            },
            RowRange::Deleted(name, after) => {
                one(DynamoTable::Manifests, deleted(name), digest(after))
            }
            RowRange::PastTags(name, after) => one(
                DynamoTable::Repositories,
                past_tags(name),
                after.as_ref().map(|(tag, until)| joined(tag, &number(*until))),
            ),
            RowRange::Pulls(name, after) => {
                one(DynamoTable::Repositories, pulls(name), text(after.as_deref()))
            }
            RowRange::Progress(prefix, after) => Self::of_jobs(prefix, after.as_ref()),
            RowRange::Projects(prefix, after) => Self::of_projects(prefix, after),
            RowRange::Damaged(after) => one(DynamoTable::Blobs, damaged(), digest(after)),
            RowRange::Events(sink, after) => {
                let after = after
                    .as_ref()
                    .map_or_else(|| number(*sink), |(name, order)| event(*sink, name, *order));
                one(DynamoTable::Repositories, events(), Some(after))
            }
        }
    }

    /// Returns the places of the rows of projects whose keys begin with `prefix`.
    fn of_projects(prefix: &str, after: &str) -> Self {
        Self {
            table: DynamoTable::Users,
            partitions: vec![projects()],
            after: Some(format!("{prefix}{after}")).filter(|after| !after.is_empty()),
            before: (!prefix.is_empty()).then(|| after_all_with(prefix)),
        }
    }

    /// Returns the places of jobs whose names begin with `prefix`, after one of them.
    fn of_jobs(prefix: &str, after: Option<&String>) -> Self {
        Self {
            table: DynamoTable::Version,
            partitions: vec!["progress".to_owned()],
            after: Some(after.map_or(prefix, String::as_str).to_owned()),
            before: Some(after_all_with(prefix)),
        }
    }
}

/// All repositories are in one partition, so the catalog is one ordered query. A repository's row
/// is written once and read when a manifest is pushed, which is far below the capacity of a
/// partition.
fn repositories() -> String {
    "repositories".to_owned()
}

/// All users are in one partition: gateways read a record occasionally, and write it when a user
/// makes a key.
fn users() -> String {
    "users".to_owned()
}

/// All rows of projects are in one partition. Each process reads one of them twice a second.
fn projects() -> String {
    "projects".to_owned()
}

fn tags(name: &RepositoryName) -> String {
    joined(&"tags", name)
}

fn manifests(name: &RepositoryName) -> String {
    joined(&"manifests", name)
}

/// All links of a repository are in one partition. DynamoDB splits a busy partition by its sort
/// key, and digests split evenly. Several partitions would not be faster, and each list would need
/// many queries.
fn links(name: &RepositoryName) -> String {
    joined(&"links", name)
}

fn referrers(name: &RepositoryName, subject: &Digest) -> String {
    joined(&joined(&"referrers", name), subject)
}

fn references(name: &RepositoryName, target: &Digest) -> String {
    joined(&joined(&"references", name), target)
}

fn marks(partition: u8) -> String {
    joined(&"marks", &partition)
}

/// The hash must be the same in every release and on every machine, or rows would not be found
/// again.
fn mark_partition(name: &RepositoryName) -> u8 {
    let hash = Digest::sha256(name.as_str().as_bytes());
    hash.value().first().map_or(0, |byte| byte % MARK_PARTITIONS)
}

fn operations(partition: u8) -> String {
    joined(&"operations", &partition)
}

/// Uses the last byte, which is random. The first bytes are the time.
fn operation_partition([.., last]: &[u8; 16]) -> u8 {
    last % OPERATION_PARTITIONS
}

/// One partition is enough: only processes that die at a certain moment leave such rows.
fn condemned() -> String {
    "condemned".to_owned()
}

fn holders(digest: &Digest) -> String {
    joined(&"holders", digest)
}

fn candidates(partition: u8) -> String {
    joined(&"candidates", &partition)
}

/// Uses the last byte of the digest, which is as good as random.
fn candidate_partition(digest: &Digest) -> u8 {
    digest.value().last().map_or(0, |byte| byte % CANDIDATE_PARTITIONS)
}

fn candidate(since: u64, name: &RepositoryName, digest: &Digest) -> String {
    joined(&joined(&number(since), name), digest)
}

/// A number, such as a time in milliseconds, as text that sorts like it.
fn number(number: u64) -> String {
    format!("{number:020}")
}

fn deleted(name: &RepositoryName) -> String {
    joined(&"deleted", name)
}

fn past_tags(name: &RepositoryName) -> String {
    joined(&"past-tags", name)
}

fn pulls(name: &RepositoryName) -> String {
    joined(&"pulls", name)
}

fn damaged() -> String {
    "damaged".to_owned()
}

/// All events are in one partition, so that a search for new ones is one query. DynamoDB splits a
/// busy partition by its sort key, which has the repository near its beginning.
fn events() -> String {
    "events".to_owned()
}

fn event(sink: u64, name: &RepositoryName, order: u64) -> String {
    joined(&joined(&number(sink), name), &number(order))
}

/// Returns the text after all that begin with this one, which ends with an ASCII character.
fn after_all_with(prefix: &str) -> String {
    let mut characters: Vec<char> = prefix.chars().collect();
    if let Some(last) = characters.last_mut() {
        *last = char::from_u32(u32::from(*last) + 1).unwrap_or(char::MAX);
    }
    characters.into_iter().collect()
}

fn joined(start: &dyn fmt::Display, end: &dyn fmt::Display) -> String {
    format!("{start}{SEPARATOR}{end}")
}

/// Returns a text to continue after in a form that DynamoDB accepts: neither empty nor longer than
/// a key.
fn text(after: Option<&str>) -> Option<String> {
    let after = after.filter(|after| !after.is_empty())?;
    let end = after.floor_char_boundary(AFTER_BYTES_MAX);
    after.get(..end).map(str::to_owned)
}

#[cfg(test)]
mod tests;
