//! The pull-through cache and mirroring (`extensions.sync`): fetches upstream images on demand and
//! by scheduled sync, and stores them locally.
//!
//! [`PullThrough`] wraps the registry that stores the images. It asks the upstream registries of a
//! repository for manifests that are missing here or may have changed there, and passes them on at
//! once. It fetches each blob once, however many clients read it (`download/`). When all blobs of
//! an image are here, it stores the manifest. Stored images are served also while the upstream
//! registries fail.
//!
//! Tags follow new upstream images only after a delay, if that is configured (`cooldown/`).
//!
//! [`RegistryCopier`] copies whole repositories, with the referrers of their images.
//!
//! [`SiteClient`] and [`TargetClient`] are the same client for the registries of
//! `extensions.replication`.
//!
//! | file | has |
//! |---|---|
//! | `pull_through/` | fetches on demand |
//! | `upstream_set.rs` | the current upstreams |
//! | `copying/` | scheduled sync |
//! | `upstream/`, `upstream/peer/` | the registry client, and the client for sites and targets |

mod cooldown;
mod copying;
mod deleted_images;
mod download;
mod failure;
mod images;
mod manifest_cache;
mod metrics;
mod pull_through;
mod referrers;
mod storage_availability;
mod tag_lists;
mod tags;
#[cfg(test)]
mod tests;
mod traffic;
mod upstream;
mod upstream_set;

pub use cooldown::{AcceptedImage, CooldownRecords, HeldBackImages, HeldTag, StoredCooldown, date};
pub use copying::{
    CopyCounts, CopyOutcome, CopyProgress, CopyState, OnCopyProgress, Owns, RegistryCopier,
};
pub use deleted_images::DeletedImages;
pub use failure::is_absence;
pub use pull_through::PullThrough;
pub use referrers::merged as merged_referrers;
pub use traffic::TrafficTotals;
#[cfg(any(test, fuzzing))]
pub use upstream::fuzzing;
pub use upstream::{
    ClientError, InvalidUpstreamRegistry, OutgoingBlob, PeerError, RequestAllowance, SiteClient,
    SiteDownloads, SiteLink, SourceBlob, SourceClient, SourceManifest, TargetClient, TargetState,
    is_request_of_site,
};
pub use upstream_set::{OpenPullThroughError, unusable};
