//! Protects the images in use in the stores of a node.

use std::sync::Arc;

use zot_config::Config;
use zot_image_use::{TrackedStores, UseTracker};
use zot_oci::RepositoryName;
use zot_storage::{Engine, ProjectWriteCheck, format::SCHEMA_WITH_IMAGE_USE};
use zot_sync::PullThrough;

use super::OpenedStore;
use crate::{RepositoryOwnership, gates::RoutedRegistry};

struct NodeStores {
    routed: Arc<RoutedRegistry>,
    cache: Arc<PullThrough>,
    /// Present in a cluster with local storage.
    ownership: Option<RepositoryOwnership>,
}

impl TrackedStores for NodeStores {
    fn default_engine(&self) -> &Engine {
        self.routed.default_store()
    }

    fn engine(&self, repository: &RepositoryName) -> &Engine {
        self.routed.store(repository)
    }

    fn has_upstream(&self, repository: &RepositoryName) -> bool {
        self.cache.fetches_on_demand(repository)
    }

    fn is_here(&self, repository: &RepositoryName) -> bool {
        self.ownership.as_ref().is_none_or(|ownership| ownership.owns(repository))
    }
}

/// Creates the tracker, and makes the maintenance of all stores consult it.
pub(crate) fn protect(
    config: &Config,
    routed: &Arc<RoutedRegistry>,
    cache: &Arc<PullThrough>,
    ownership: Option<&RepositoryOwnership>,
    stores: &mut [OpenedStore],
) -> Arc<UseTracker> {
    let members = ownership.filter(|_| config.cluster.is_some()).cloned();
    let ownership = members.clone().filter(|_| !config.storage.is_shared());
    let tracker = UseTracker::new(
        Box::new(NodeStores { routed: Arc::clone(routed), cache: Arc::clone(cache), ownership }),
        config.storage.all.images_in_use.clone(),
        members.map(|it| ProjectWriteCheck::new(move || it.check_format(SCHEMA_WITH_IMAGE_USE))),
    );
    for store in stores {
        store.retention.collector.usage = Some(tracker.usage_of(&store.engine));
    }
    tracker
}
