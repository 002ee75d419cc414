//! The report of `zot migrate`, which is the same for every source.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

/// The most findings that a report lists. It counts all.
const FINDINGS_MAX: usize = 100_000;

/// The most characters of a finding's texts, which may quote the source.
const TEXT_CHARS_MAX: usize = 400;

/// The content that a migration found and stored, and everything that it left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MigrationReport {
    /// The directories, buckets or URL that were read.
    pub sources: Vec<String>,
    /// The source's repositories.
    pub repositories: u64,
    /// The source's tags.
    pub tags: u64,
    /// The source's manifests that no tag points to, as far as they are known.
    pub untagged_manifests: u64,
    /// Tags that were created or moved.
    pub added_tags: u64,
    /// Manifests that were stored.
    pub added_manifests: u64,
    /// Blobs that were added, counted once for each repository.
    pub added_blobs: u64,
    /// Their size in bytes.
    pub added_bytes: u64,
    /// Tags and manifests that were deleted, because the source deleted them after an earlier pass.
    pub deleted: u64,
    /// Tags that the final comparison found equal.
    pub equal_tags: u64,
    /// Manifests that the final comparison found on both sides.
    pub equal_manifests: u64,
    /// The number of findings of each kind.
    pub finding_counts: BTreeMap<FindingKind, u64>,
    /// The first 100,000 findings.
    pub findings: Vec<MigrationFinding>,
}

/// Content of the source that is not the same here.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MigrationFinding {
    /// The kind.
    pub kind: FindingKind,
    /// The repository, image or file.
    pub name: String,
    /// The reason, for people.
    pub detail: String,
}

/// The kinds of findings, the most serious first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingKind {
    /// The content could not be migrated.
    Failed,
    /// The final comparison found another digest, or nothing.
    Different,
    /// A Docker schema 1 manifest, which this registry does not store.
    Schema1,
    /// A file does not have the content that its name promises.
    Damaged,
    /// A name is not a valid repository name or tag.
    InvalidName,
    /// An image lacks a config or a layer.
    MissingBlob,
    /// A link names content that is gone.
    DanglingLink,
    /// The source lacks optional content, such as a platform, or is a cache with a part of an image.
    Omitted,
    /// A client has pushed the tag here.
    ChangedHere,
    /// The content was migrated earlier, and deleted here.
    DeletedHere,
}

impl MigrationReport {
    /// Adds a finding.
    pub fn note(&mut self, kind: FindingKind, name: impl fmt::Display, detail: impl fmt::Display) {
        *self.finding_counts.entry(kind).or_default() += 1;
        if self.findings.len() < FINDINGS_MAX {
            let cut = |text: String| text.chars().take(TEXT_CHARS_MAX).collect();
            let (name, detail) = (cut(name.to_string()), cut(detail.to_string()));
            self.findings.push(MigrationFinding { kind, name, detail });
        }
    }

    /// Adds another report.
    pub fn merge(&mut self, other: Self) {
        self.sources.extend(other.sources);
        self.repositories += other.repositories;
        self.tags += other.tags;
        self.untagged_manifests += other.untagged_manifests;
        self.added_tags += other.added_tags;
        self.added_manifests += other.added_manifests;
        self.added_blobs += other.added_blobs;
        self.added_bytes = self.added_bytes.saturating_add(other.added_bytes);
        self.deleted += other.deleted;
        self.equal_tags += other.equal_tags;
        self.equal_manifests += other.equal_manifests;
        for (kind, count) in other.finding_counts {
            *self.finding_counts.entry(kind).or_default() += count;
        }
        let room = FINDINGS_MAX.saturating_sub(self.findings.len());
        self.findings.extend(other.findings.into_iter().take(room));
    }

    /// Returns the number of findings of these kinds.
    pub fn count(&self, kinds: &[FindingKind]) -> u64 {
        kinds.iter().filter_map(|kind| self.finding_counts.get(kind)).sum()
    }

    /// Returns whether everything arrived that can.
    pub fn is_complete(&self) -> bool {
        self.count(&[FindingKind::Failed, FindingKind::Different]) == 0
    }
}

impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Failed => "failed",
            Self::Different => "different",
            Self::Schema1 => "schema 1",
            Self::Damaged => "damaged",
            Self::InvalidName => "invalid name",
            Self::MissingBlob => "missing blob",
            Self::DanglingLink => "dangling link",
            Self::Omitted => "omitted",
            Self::ChangedHere => "changed here",
            Self::DeletedHere => "deleted here",
        })
    }
}
