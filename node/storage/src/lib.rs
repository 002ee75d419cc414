//! The storage engine: a registry over the four ports of [`zot_ports`], which store bytes, rows, the
//! progress of uploads, and image layouts.
//!
//! Ports only store; all rules are above them. [`ContentStore`] has the rows and bytes, each feature is a
//! type of its own, and [`Engine`] assembles them and serves clients. Maintenance, backup, adoption
//! and the guard against a second writer are crates above this one.
//!
//! Rows are the source of truth, and every change to them is conditional, so several processes can
//! write at the same time.
//!
//! # Scans in requests
//! No request lists a directory or scans more than one result page of rows, with these exceptions:
//! - Deleting a manifest by digest scans the repository's tags. So does deleting referenced content
//!   as Distribution does, which also scans its references if there are immutable tags.
//! - A deletion, and a query for images in use, read the repository's reports. A deletion then scans its tags.
//! - A filtered referrers list, and a search for signatures among referrers, scan up to 16 result
//!   pages.
//! - The tag history scans up to 16 result pages, and a restore scans the history of its tag.
//! - A pull of an unknown digest or tag, and a tag list, read the repository's cooldown records.
//! - A search for a full digest queries up to 10,000 repositories for an untagged image.
//! - A push to a new repository counts the existing ones, if `storage.maxRepos` is set.
//! - A push sums the repository's links once a minute, and before it is rejected, if
//!   `storage.maxRepoBytes` is set.
//! - A retention preview reads the repository's tags and manifests.
//! - A list of repositories skips those of private upstreams.
//! - The deletion of a project looks for an image in each of its repositories.
//! - A new link in a project, or in a repository with a quota, scans up to 16 result pages of the
//!   blob's holders.
//!
//! # Repeated hashing
//! Bytes are hashed once, as they arrive. They are read again, or hashed twice, only when:
//! - an upload resumes after a restart, in a store that can lose flushed bytes in a power failure;
//! - an upload's final digest uses a different algorithm from the one it was opened with;
//! - S3 did not report whether it completed an upload;
//! - a rebuild finds a file whose size no manifest confirms;
//! - scrub or an export checks for corruption;
//! - they pass through the blob cache;
//! - a blob comes from an upstream: it is also hashed during the download, so that clients need not
//!   wait for the store.
//!
//! # Files
//! | file | has |
//! |---|---|
//! | `tables/`, `format.rs` | the data model, and its versions |
//! | `content/` | the operations on rows and bytes that all features share |
//! | `quota/`, `events/`, `immutable_tags/`, `pulls.rs` | one feature each, with its rows |
//! | `replication/` | stamps changes for other sites |
//! | `changes/` | plans the rows of manifests and tags |
//! | `image_layouts/` | writes image layouts, and reads them back |
//! | `metadata_cache/` | the nodes' metadata cache |
//! | `engine/` | serves clients |
//! | `local.rs`, `stores.rs` | assemble an engine for local and for shared storage |

pub mod changes;
mod client_deletions;
pub mod content;
mod cooldowns;
mod engine;
mod events;
pub mod format;
mod image_layouts;
mod immutable_tags;
mod in_use;
mod local;
pub mod metadata_cache;
mod metrics;
mod operations;
mod private_marks;
mod pulls;
mod quota;
mod replication;
mod row_lease;
mod stores;
pub mod tables;
mod untagged_copies;
mod wall;
mod watched;

pub use client_deletions::{ClientDeletions, DeletionId, RETENTION};
pub use content::{ContentStore, ImageTimes, RepositoryOwner};
pub use cooldowns::{CooldownRecord, Cooldowns, NewWait};
pub use engine::{
    Engine, ManifestWriter, ProjectWriteCheck, RESTORED_FOR, ReceivedChange, ReceivedOutcome,
    RestoredTags, SCANNER, ScanResults, ScannedImage, SiteChanges, TagHistory, UploadActivity,
    UploadManager,
};
pub use events::{
    EVENT_AGE_MAX, EVENTS_MAX, Event, EventImage, EventKind, EventLimits, EventOutbox,
    EventPosition, EventQueue, EventRouter, EventType, LimitedEvents, ScanSummary,
};
pub use image_layouts::{ImageLayouts, PINNED, REFERENCE_NAME, RebuildResult, project_offline};
pub use immutable_tags::{ComparedTag, ImmutableTagRules, ImmutableTags};
pub use in_use::InUseRecord;
pub use local::{LocalEngine, LocalOptions};
pub use private_marks::PrivateMarks;
pub use pulls::{PullLog, PullStatistics};
pub use quota::{
    CacheSize, ProjectQuota, QuotaCounters, QuotaUsage, Quotas, RepositoryLimit, SpaceQuota,
};
pub use replication::{
    ChangeCursor, InvalidChangeCursor, KnownChange, OwnSite, ReplicationLog, ReplicationQueues,
    SiteClock, StampedChange, WaitingChanges,
};
pub use row_lease::RowLease;
pub use stores::SharedStores;
pub use untagged_copies::{CopyLifetime, UntaggedCopies};
pub use wall::WallClock;
pub use watched::ChangeWatchers;
pub use zot_ports::{Error, Result};
