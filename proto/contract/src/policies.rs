//! The effects of policies on a repository: immutable tags, retention and quotas.

use std::time::Duration;

use zot_oci::{Digest, Tag};

/// How long after it has read the immutable tag rules a node may begin to commit a change of a tag.
pub const TAG_RULES_VALID_FOR: Duration = Duration::from_millis(500);

/// The most tags that one call describes.
pub const DESCRIBED_TAGS_MAX: usize = 1000;

/// The most removals that a preview lists.
pub const PREVIEWED_REMOVALS_MAX: usize = 1000;

/// The changes to a tag that immutable tag rules forbid.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TagProtection {
    /// Whether the tag can never point to another manifest, not even after its deletion.
    pub prevents_move: bool,
    /// Whether the tag cannot be deleted.
    pub prevents_delete: bool,
}

impl TagProtection {
    /// Whether any change is forbidden.
    pub fn is_protected(self) -> bool {
        self.prevents_move || self.prevents_delete
    }
}

/// An immutable tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagStatus {
    /// The tag.
    pub tag: Tag,
    /// The forbidden changes.
    pub protection: TagProtection,
    /// A replication site at which the tag differs.
    pub conflict: Option<TagConflict>,
}

/// The value of an immutable tag at another site, which this site does not take over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagConflict {
    /// The name of the site.
    pub site: String,
    /// The manifest there; nothing if the tag was deleted there.
    pub digest: Option<Digest>,
    /// When this site found the conflict, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
}

/// The end of a retention hold that only a confirmation ends. It is the last second of the year 9999,
/// which a process of an earlier release can show as a date.
pub const HELD_UNTIL_CONFIRMED_UNIX_MS: u64 = 253_402_300_799_000;

/// The result that a run of retention would have in one repository. If no policy matches the
/// repository and none is proposed, the repository is not read, and all numbers are zero.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RetentionPreview {
    /// The first [`PREVIEWED_REMOVALS_MAX`] removals; tags come before untagged manifests.
    pub removals: Vec<RetentionRemoval>,
    /// The number of all tags that go.
    pub removed_tags: u64,
    /// The number of all untagged manifests that go.
    pub removed_untagged: u64,
    /// The number of tags that stay.
    pub kept_tags: u64,
    /// The number of tags and untagged manifests that stay only because they are in use.
    pub kept_in_use: u64,
    /// The first [`PREVIEWED_REMOVALS_MAX`] of them, each with its reason and without bytes.
    pub in_use: Vec<RetentionRemoval>,
    /// The bytes that become free.
    pub bytes: u64,
    /// The time until which the removals wait, because they affect most of the repository.
    /// [`HELD_UNTIL_CONFIRMED_UNIX_MS`] if a faulty rule causes some of them.
    pub held_until_unix_ms: Option<u64>,
    /// When the next run begins, if that is known.
    pub next_run_unix_ms: Option<u64>,
    /// Whether runs remove anything. They do not with `dryRun`, or without `gc`.
    pub is_enabled: bool,
    /// The rules of the configuration file's policy for the repository, in words.
    pub file_rules: Vec<String>,
    /// The rules of the project's policy for the repository, in words.
    pub project_rules: Vec<String>,
}

/// A tag or an untagged manifest that retention removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionRemoval {
    /// The tag; nothing for an untagged manifest.
    pub tag: Option<Tag>,
    /// The manifest.
    pub digest: Digest,
    /// The rule that decided.
    pub reason: String,
    /// When it was pushed, in milliseconds since the Unix epoch.
    pub pushed_unix_ms: u64,
    /// The bytes that become free. A layer of several removed tags counts for the last of them.
    pub bytes: u64,
}

/// The repositories that share a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuotaKind {
    /// Those of a project.
    Project,
    /// Those of an entry of `storage.quotas`.
    Group,
    /// One repository, under `storage.maxRepoBytes`.
    Repository,
}

/// A quota and its usage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaStatus {
    /// The repositories that share it.
    pub kind: QuotaKind,
    /// The name of the project or the repository, or the patterns of the group.
    pub name: String,
    /// The most bytes; nothing for a project without a limit.
    pub limit_bytes: Option<u64>,
    /// The bytes of layers and configs; nothing until they have been counted.
    pub used_bytes: Option<u64>,
    /// The allowance for manifests, if it has one.
    pub manifest_limit_bytes: Option<u64>,
    /// The used part of that allowance; nothing until it has been counted.
    pub manifest_bytes: Option<u64>,
}
