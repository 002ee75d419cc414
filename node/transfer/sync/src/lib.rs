//! The pull-through cache and mirroring (`extensions.sync`): fetches upstream images on demand and
//! by scheduled sync, and stores them locally.
//!
//! [`PullThrough`] wraps the registry that stores the images. It asks the upstream registries of a
//! repository for manifests that are missing here or may have changed there, and passes them on at
//! once. It fetches each blob once, however many clients read it. When all blobs of
//! an image are here, it stores the manifest. Stored images are served also while the upstream
//! registries fail.
//!
//! Tags follow new upstream images only after a delay, if that is configured (`cooldown`).
//!
//! [`RegistryCopier`] copies whole repositories, with the referrers of their images.
//!
//! The requests themselves, and the downloads, are in `zot-registry-client`.
//!
//! | file | has |
//! |---|---|
//! | `pull_through/` | fetches on demand |
//! | `upstream.rs`, `upstream_set.rs` | the rules of one upstream, and the current upstreams |
//! | `images/` | resolves and stores upstream images; `held_back/` applies the rules of `cooldown/` |
//! | `copying/` | scheduled sync |

mod cooldown;
mod copying;
mod deleted_images;
mod failure;
mod images;
mod manifest_cache;
mod metrics;
mod pull_through;
mod tag_lists;
mod tags;
#[cfg(test)]
mod tests;
mod upstream;
mod upstream_set;

pub use copying::{
    CopyCounts, CopyOutcome, CopyProgress, CopyState, OnCopyProgress, Owns, RegistryCopier,
};
pub use deleted_images::DeletedImages;
pub use images::held_back::{
    AcceptedImage, CooldownRecords, HeldBackImages, HeldTag, StoredCooldown,
};
pub use pull_through::PullThrough;
pub use upstream::InvalidUpstreamRegistry;
pub use upstream_set::{OpenPullThroughError, unusable};
pub use zot_registry_client::{RequestAllowance, TrafficTotals};
