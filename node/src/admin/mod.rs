//! Administrative commands that inspect and change the stores, also while the registry runs.
//!
//! A store on the local disk is locked by its process. So the command line calls that process over
//! a socket beside the lock (`client.rs`, `listen.rs`). If none listens, it opens the stores itself
//! (`here.rs`). Either way, `ControlExecutor::execute` does the work.
//!
//! A new command is a variant of [`ControlRequest`] and an arm of `ControlExecutor::execute`. Its
//! responses can have any type that serializes.

mod activity;
mod backup;
pub(crate) mod check;
mod client;
mod copies;
pub(crate) mod downgrade;
mod error;
mod execute;
mod garbage;
mod here;
mod listen;
mod migration;
pub(crate) mod rebuild;
mod registry;
mod replication;
mod response;
mod retention;
mod scans;
mod scrub;
mod socket;
mod tags;
#[cfg(test)]
mod tests;
mod wire;

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};
pub use zot_adoption::ReleasedContent;
pub use zot_oci::TextValue;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

pub use backup::{
    BackupPlace, DamagedBackup, FinishedBackup, ListedBackup, RegistryOrigin, RestoreRequest,
    RestoredRepository, back_up, list_backups, verify_backups,
};
pub use client::send_request;
pub use copies::{CopiedRepository, CopyResult, WaitingTag};
pub use error::ControlError;
pub(crate) use execute::ControlExecutor;
pub use garbage::{CollectedRepository, PlannedContent};
pub use here::{check_owners, create_stores};
pub(crate) use listen::start;
pub use migration::{ReleaseRequest, ReleaseSubject, survey_distribution};
pub use registry::with_registry;
pub use replication::ReplicationLine;
pub use response::{ControlProgress, ControlResponse};
pub use retention::{ConfirmedRetention, DecidedTag};
pub use scans::FoundVulnerability;
pub use scrub::CheckedImage;
pub use tags::{EarlierTag, RestoredTag, RestoredTagCounts};

/// A request to the process that has the stores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ControlRequest {
    /// Names what garbage collection removes, now and later. Responds with [`PlannedContent`].
    PlanCollection,
    /// Collects garbage now. Responds with a [`CollectedRepository`] for each repository that had
    /// any.
    CollectGarbage,
    /// Says which tags retention keeps, and why. Responds with [`DecidedTag`]s.
    PlanRetention {
        /// The repository; all of them without it.
        repository: Option<TextValue<RepositoryName>>,
    },
    /// Lets the next run of retention remove what it is held for. Responds with a
    /// [`ConfirmedRetention`] for each repository whose run was held.
    ConfirmRetention {
        /// The repository; all of them without it.
        repository: Option<TextValue<RepositoryName>>,
    },
    /// Reads and hashes everything that is stored. Responds with a [`CheckedImage`] for each image.
    Scrub,
    /// Lists earlier values of the tags of a repository, or of one tag. Responds with
    /// [`EarlierTag`]s, the oldest of each tag first.
    ListEarlierTags {
        /// The repository.
        repository: TextValue<RepositoryName>,
        /// The tag; all tags without it.
        tag: Option<TextValue<Tag>>,
    },
    /// Points a tag to a manifest that it, or another tag, pointed to before. Responds with a
    /// [`RestoredTag`].
    RestoreTag {
        /// The repository.
        repository: TextValue<RepositoryName>,
        /// The tag.
        tag: TextValue<Tag>,
        /// The manifest; the last earlier value of the tag without it.
        digest: Option<TextValue<Digest>>,
    },
    /// Restores deleted tags. Responds with a [`RestoredTagCounts`] for each repository that has
    /// lost any.
    RestoreTags {
        /// The repository; all of them without it.
        repository: Option<TextValue<RepositoryName>>,
        /// Restores only what retention has removed since this time, in milliseconds since the Unix
        /// epoch.
        removed_since_unix_ms: Option<u64>,
    },
    /// Finds the known vulnerabilities of an image. Responds with [`FoundVulnerability`]s, the
    /// worst first.
    ScanImage {
        /// The image.
        image: ImageName,
    },
    /// Says how the scheduled copies of upstreams went. Responds with [`CopiedRepository`]s. Needs
    /// a running registry.
    ListCopies,
    /// Copies images from upstreams now. Responds with [`CopyResult`]s.
    CopyImages {
        /// The images; all that are mirrored by scheduled sync if there are none.
        images: Vec<ImageName>,
    },
    /// Reports the replication progress of sites and targets. Responds with [`ReplicationLine`]s.
    /// Needs a running registry.
    ShowReplication,
    /// Serves the registry to the caller from then on, over the connection of this request.
    OpenRegistry,
    /// Releases new upstream images from cooldown, and copies them. Responds with [`CopyResult`]s.
    AcceptImages {
        /// The images.
        images: Vec<AcceptedName>,
    },
    /// Lists everything that a backup copies, and then keeps garbage collection back until the
    /// caller is gone. Responds with [`ContentPart`](zot_backup::ContentPart)s.
    ListContent,
    /// Restores content from a backup. Responds with [`RestoredRepository`]s.
    Restore(RestoreRequest),
    /// Adopts what is new in Distribution's storage, and compares all of it. Responds with
    /// [`MigrationReport`](zot_graph::MigrationReport)s that add up to the result.
    Migrate,
    /// Ends a protection of adopted content. Responds with a [`ReleasedContent`] for each store.
    ReleaseAdopted(ReleaseRequest),
}

impl ControlRequest {
    /// Whether upstreams take part.
    pub(crate) fn needs_upstreams(&self) -> bool {
        matches!(self, Self::ListCopies | Self::CopyImages { .. } | Self::AcceptImages { .. })
    }
}

/// A repository, or one of its tags.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageName {
    /// The repository.
    pub repository: TextValue<RepositoryName>,
    /// The tag; all of them without it.
    pub tag: Option<TextValue<Tag>>,
}

/// An image that an administrator lets in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedName {
    /// The repository.
    pub repository: TextValue<RepositoryName>,
    /// A tag, which stands for the image that it has at the upstream now, or a digest.
    pub reference: TextValue<ManifestReference>,
}

impl Display for AcceptedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { repository: TextValue(repository), reference: TextValue(reference) } = self;
        let separator = if matches!(reference, ManifestReference::Tag(_)) { ':' } else { '@' };
        write!(f, "{repository}{separator}{reference}")
    }
}

impl Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { repository, tag } = self;
        write!(f, "{}", repository.0)?;
        tag.as_ref().map_or(Ok(()), |tag| write!(f, ":{}", tag.0))
    }
}
