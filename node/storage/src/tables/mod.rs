//! The data model: every kind of row, with its key, its value and the ranges in which it is read.
//!
//! Keys and values are stored formats, and `fixtures.txt` has the bytes of each. ARCHITECTURE.md says how
//! to add a table.

#![expect(unused_parens, reason = "the parts of a key are a tuple, unless there is only one")]

mod declare;
pub mod rows;
#[cfg(test)]
mod tests;

use zot_contract::{OperationId, UserName};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_ports::metadata::{
    RawValue, RowChange, RowKey, RowKind, RowRange, Table, TableKey, TableRange, Writable,
};

use self::{
    declare::{name_parts, named_key, named_range, table},
    rows::*,
};

/// A table whose keys offer no writes, because a change of it needs other rows with it.
pub trait GuardedTable: Table {}

/// Returns the mark that every change of a manifest, its tags or a blob writes for the projector.
pub fn projection_mark(repository: &RepositoryName, digest: &Digest) -> RowChange {
    ProjectionMarkTable::key(repository, digest).put(&RawValue::default())
}

/// Returns the key of a tag or of a manifest.
pub fn image_key(repository: &RepositoryName, reference: &ManifestReference) -> RowKey {
    match reference {
        ManifestReference::Tag(tag) => TagTable::key(repository, tag).raw,
        ManifestReference::Digest(digest) => ManifestTable::key(repository, digest).raw,
    }
}

// The store

table! {
    /// The version of the schema; present once the store is complete.
    SchemaTable: Writable<SchemaRow> = Schema;
}

table! {
    /// The record that pairs the metadata with its bucket.
    IdentityTable: Writable<IdentityRow> = Identity;
}

table! {
    /// Present while a process has a local store open. It says since when content may not be on the disk;
    /// never if it is empty.
    InUseTable: Writable<ProgressRow> = "in-use";
}

table! {
    /// The last heartbeat of each process, as JSON.
    HeartbeatTable: Writable<RawValue> = "writer/" + (process: str);
}

table! {
    /// The last starts of processes on the bucket, as JSON.
    StartsTable: Writable<RawValue> = "starts";
}

table! {
    /// The processes that may cache the rows of a repository.
    ReadLeaseTable: Writable<LeaseRow> = "lease/" + (repository: RepositoryName);
}

table! {
    /// The outcome of a change, so that another attempt at it does nothing.
    OperationTable: Writable<OperationRow> = Operation(id: OperationId);
    after(id: Option<OperationId>) = RowRange::Operations(id);
}

// Content

table! {
    /// The repositories that have had a manifest.
    RepositoryTable: Writable<RepositoryRow> = Repository(name: RepositoryName);
    after(name: Option<String>) = RowRange::Repositories(name);
}

table! {
    /// Tags. Only [`TagPlanner`](crate::changes::TagPlanner) writes them.
    TagTable: GuardedTable<TagRow> = Tag(repository: RepositoryName, tag: Tag);
    in_repository(repository: &RepositoryName) = RowRange::Tags(repository.clone(), None);
    after(repository: &RepositoryName, tag: Option<String>) =
        RowRange::Tags(repository.clone(), tag);
}

table! {
    /// Manifests.
    ManifestTable: Writable<ManifestRow> = Manifest(repository: RepositoryName, digest: Digest);
    after(repository: &RepositoryName, digest: Option<Digest>) =
        RowRange::Manifests(repository.clone(), digest);
    all() = RowKind::Manifests;
}

table! {
    /// The manifests that have a subject.
    ReferrerTable: Writable<ReferrerRow> =
        Referrer(repository: RepositoryName, subject: Digest, digest: Digest);
    after(repository: &RepositoryName, subject: &Digest, digest: Option<Digest>) =
        RowRange::Referrers(repository.clone(), *subject, digest);
}

table! {
    /// The manifests that need a blob or list a manifest.
    ReferenceTable: Writable<()> =
        Reference(repository: RepositoryName, target: Digest, manifest: Digest);
    after(repository: &RepositoryName, target: &Digest, manifest: Option<Digest>) =
        RowRange::References(repository.clone(), *target, manifest);
}

table! {
    /// The blobs of each repository.
    LinkTable: Writable<LinkRow> = Link(repository: RepositoryName, digest: Digest);
    in_repository(repository: &RepositoryName) = RowRange::Links(repository.clone(), None);
    all() = RowKind::Links;
}

table! {
    /// The blobs that repositories share.
    BlobTable: Writable<BlobRow> = Blob(digest: Digest);
    all() = RowKind::Blobs;
}

table! {
    /// The repositories that have a shared blob.
    HolderTable: Writable<()> = Holder(digest: Digest, repository: RepositoryName);
    of_blob(digest: &Digest) = RowRange::Holders(*digest, None);
}

table! {
    /// The changes that an image layout does not show yet. Only an adoption writes a value.
    ProjectionMarkTable: Writable<RawValue> =
        Unprojected(repository: RepositoryName, digest: Digest);
    after(mark: Option<(RepositoryName, Digest)>) = RowRange::Unprojected(mark);
}

table! {
    /// How often and when a tag or a manifest was pulled.
    PullsTable: Writable<PullsRow> =
        Pulls(repository: RepositoryName, reference: ManifestReference);
    in_repository(repository: &RepositoryName) = RowRange::Pulls(repository.clone(), None);
}

// Deleted and protected content

table! {
    /// The earlier values of tags, by the time at which they were replaced. Of several in one millisecond,
    /// the last one stays.
    TagHistoryTable: Writable<PastTagRow> =
        PastTag(repository: RepositoryName, tag: Tag, until_unix_ms: u64);
    after(repository: &RepositoryName, entry: Option<(Tag, u64)>) =
        RowRange::PastTags(repository.clone(), entry);
}

table! {
    /// The manifests that clients deleted and can still restore.
    DeletedManifestTable: Writable<DeletedRow> =
        Deleted(repository: RepositoryName, digest: Digest);
    in_repository(repository: &RepositoryName) = RowRange::Deleted(repository.clone(), None);
}

table! {
    /// What clients deleted, after the images are gone.
    DeletionsTable: Writable<DeletionsRow> = "deletions/" + (repository: RepositoryName);
}

table! {
    /// The deleted tags that cannot move.
    TombstoneTable: Writable<TombstoneRow> =
        "tag-tombstones/" + (repository: RepositoryName, tag: Tag);
}

table! {
    /// The immutable tags that differ at another site.
    TagConflictTable: Writable<TagConflictRow> =
        "tag-conflicts/" + (repository: RepositoryName, tag: Tag);
}

// Garbage collection, retention and scrub

table! {
    /// Content that a repository may not need any more since a time.
    CandidateTable: Writable<()> =
        Candidate(since_unix_ms: u64, repository: RepositoryName, digest: Digest);
    after(candidate: Option<(u64, RepositoryName, Digest)>) = RowRange::Candidates(candidate);
}

table! {
    /// The locations in the blob store to which no row may refer, because their bytes are being removed.
    CondemnedTable: Writable<CondemnedRow> = Condemned(location: str);
    all() = RowRange::Condemned(None);
}

table! {
    /// The position of the sweep. Without it, a sweep is due.
    SweepTable: Writable<ProgressRow> = "sweep";
}

table! {
    /// The backups for which garbage collection waits.
    CollectionHoldTable: Writable<HoldsRow> = "hold-collection";
}

table! {
    /// The end of the last complete backup.
    LastBackupTable: Writable<ProgressRow> = "last-backup";
}

table! {
    /// What retention remembers of a repository.
    RetentionTable: Writable<RetentionRow> = "retention/" + (repository: RepositoryName);
}

table! {
    /// The rules that retention has applied, by their number in 16 hexadecimal digits.
    RetentionRulesTable: Writable<RulesRow> = "retention-rules/" + (id: str);
}

table! {
    /// Present once rules of retention have kept untagged images.
    KeptUntaggedTable: Writable<()> = "retention-keeps-untagged";
}

table! {
    /// The position of the scrub.
    ScrubTable: Writable<ProgressRow> = "scrub";
}

table! {
    /// The shared blobs whose bytes are damaged.
    DamagedBlobTable: Writable<DamagedRow> = Damaged(digest: Digest);
    all() = RowRange::Damaged(None);
}

// Images in use

table! {
    /// The sources that report images in use, as JSON.
    UseSourceTable: Writable<RawValue> = "use-sources/" + (source: str);
}

table! {
    /// The images that a source uses in a repository.
    ImageUseTable: Writable<ImageUseRow> = "use-images/" + (repository: RepositoryName, source: str);
}

table! {
    /// The repositories in which a source has such a row.
    UsedRepositoryTable: Writable<()> = "use-index/" + (source: str, repository: RepositoryName);
}

table! {
    /// The removals that wait for reports.
    PendingRemovalTable: Writable<PendingRemovalRow> =
        "pending-removals/" + (repository: RepositoryName, reference: ManifestReference);
}

table! {
    /// The counter that orders reports and pending removals.
    UseEpochTable: Writable<UseEpochRow> = "use-epoch";
}

table! {
    /// The other replication sites that have sources.
    UsingSiteTable: Writable<()> = "use-sites/" + (site: str);
}

// Quotas, events and scans

table! {
    /// The space that the repositories of a quota use.
    UsageTable: Writable<UsageRow> = Usage(quota: str);
}

table! {
    /// The last event of each quota that is nearly full (1) or full (2).
    QuotaLevelTable: Writable<u32> = "quota-levels/" + (quota: str);
}

table! {
    /// The queues of sinks, sites and replication targets. A range goes on into the next queue.
    EventTable: Writable<EventRow> = Event(queue: u64, repository: RepositoryName, number: u64);
    after(queue: u64, event: Option<(RepositoryName, u64)>) = RowRange::Events(queue, event);
}

table! {
    /// The recent deliveries of webhooks, and the robot accounts whose expiry was announced.
    EventRecordTable: Writable<EventRecordRow> = "events/" + (name: str);
}

table! {
    /// The pushes and deletions of each project. Positions count down, so the newest come first.
    ImageAuditTable: Writable<ImageAuditRow> = "image-audit/" + (log: str, position: str);
}

table! {
    /// The known vulnerabilities of a manifest, whichever repositories have it.
    FindingsTable: Writable<FindingsRow> = Findings(digest: Digest);
}

table! {
    /// The manifests that a process is scanning.
    ScanTable: Writable<ScanRow> = "scan/" + (digest: Digest);
}

// Other registries

table! {
    /// The last change of a tag (`:TAG`) or a manifest (`@DIGEST`), for other sites.
    StampTable: Writable<StampRow> = "stamps/" + (repository: RepositoryName, name: str);
}

table! {
    /// The new upstream images that wait, and their tags.
    CooldownTable: Writable<CooldownRow> =
        "cooldown/" + (repository: RepositoryName, reference: ManifestReference);
}

table! {
    /// The repositories with content from an upstream with `clientCredentials`.
    PrivateMarkTable: Writable<PrivateMarkRow> = "private/" + (repository: RepositoryName);
}

table! {
    /// The adoption of Distribution's storage.
    AdoptionTable: Writable<AdoptionRow> = "distribution";
}

table! {
    /// The process that works on the adoption.
    AdoptionLeaseTable: Writable<RawValue> = "distribution/lease";
}

// Users and projects

table! {
    /// The records of users.
    UserTable: Writable<UserRow> = User(name: UserName);
    after(name: Option<String>) = RowRange::Users(name);
}

table! {
    /// Projects, roles, robots and their audit log. Only `zot-projects` interprets keys and values.
    ProjectTable: Writable<RawValue> = Project(key: str);
    after(prefix: String, rest: String) = RowRange::Projects(prefix, rest);
}
