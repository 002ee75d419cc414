//! An open store.

use std::{any::Any, sync::Arc};

use zot_adoption::DistributionAdoption;
use zot_config::storage::StoreConfig;
use zot_maintenance::{Retention, RetentionRules as _};
use zot_storage::{Engine, RebuildResult};
use zot_store_guard::{StoreIdentity, WriterGuard};

use super::{
    bucket_lease::BucketLease, identity_object::IdentityObject, marker_store::MarkerStore,
    orphaned_bytes::OrphanedBytes,
};
use crate::{
    retention::{CollectingStore, GarbageSettings},
    shared_rules::SharedRules,
};

/// An open store.
#[derive(Debug)]
pub(crate) struct OpenedStore {
    pub(crate) engine: Engine,
    /// Removes what the store no longer needs.
    pub(crate) retention: Retention,
    pub(super) place: String,
    /// The record that its bucket and its metadata have; `None` for a store on the local disk.
    pub(super) identity: Option<StoreIdentity>,
    /// Keeps that record in the bucket.
    pub(crate) identity_object: Option<IdentityObject>,
    /// The lease on a bucket whose metadata is on the disk of this process.
    pub(crate) holder: Option<Arc<BucketLease>>,
    /// Knows whether another registry uses the bucket or the database; `None` without a database.
    pub(crate) writer_guard: Option<Arc<WriterGuard>>,
    /// The rules of the other processes that use the database; `None` without one.
    pub(crate) shared_rules: Option<Arc<SharedRules>>,
    /// How garbage is collected; nothing if it is not.
    pub(crate) garbage: Option<Arc<GarbageSettings>>,
    /// Finds and removes bytes in a remote store that no upload and no row refers to.
    pub(crate) orphans: Option<OrphanedBytes>,
    /// Present if the store has Distribution's storage, or had it.
    pub(crate) adoption: Option<DistributionAdoption>,
    /// Whether new content of that storage is adopted.
    pub(crate) adopts: bool,
    /// Says which projects the metadata has had.
    pub(crate) markers: MarkerStore,
    /// Kept until the store is closed.
    #[expect(dead_code, reason = "held, not used")]
    pub(super) guard: Option<Box<dyn Any + Send + Sync>>,
}

impl OpenedStore {
    /// Whether this is the store of a configuration section.
    pub(crate) fn is_of(&self, store: &StoreConfig) -> bool {
        self.place == store.location()
    }

    /// Whether another process has taken over the bucket, so that nothing may be removed: the
    /// metadata of this process lack what that one stores.
    pub(crate) fn is_replaced(&self) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.is_replaced())
    }

    /// Whether the store collects garbage, and does more than to log what retention would remove.
    pub(crate) fn removes_garbage(&self) -> bool {
        self.garbage.as_ref().is_some_and(|settings| !settings.policies().is_dry_run())
    }

    /// Returns handles for previews of retention.
    pub(crate) fn collecting(&self) -> CollectingStore {
        Some((self.retention.clone(), self.garbage.clone()?))
    }

    /// The place of the store, for people.
    pub(crate) fn location(&self) -> &str {
        &self.place
    }
}

/// Logs what was found in a store without metadata.
pub(super) fn adopted(place: &str, adopted: Option<RebuildResult>) {
    if let Some(adopted) = adopted.filter(|adopted| adopted.repositories > 0) {
        let RebuildResult { repositories, manifests, tags, blobs, damaged } = adopted;
        tracing::info!(
            root = place,
            repositories,
            manifests,
            tags,
            blobs,
            damaged,
            "read the image layouts of a store without metadata"
        );
    }
}
