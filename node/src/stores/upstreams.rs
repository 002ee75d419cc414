//! Puts the upstreams of `extensions.sync` behind the stores, and replaces them when the
//! configuration changes.

use std::{path::Path, sync::Arc};

use zot_config::{Config, extensions::SyncConfig};
use zot_contract::Registry;
use zot_runtime::tasks::BackgroundTasks;
use zot_sync::{HeldBackImages, PullThrough};
use zot_trust::SignatureVerifier;

use crate::{OpenStoreError, gates::RoutedRegistry};

/// Wraps the registry so that it pulls missing images from upstreams.
pub(crate) fn open(
    registry: Arc<dyn Registry>,
    stores: Arc<RoutedRegistry>,
    config: &Config,
    tasks: &BackgroundTasks,
) -> Result<PullThrough, OpenStoreError> {
    let cooldowns = HeldBackImages::new(stores.clone(), None);
    let cache = PullThrough::new(registry, stores, cooldowns, &disabled(), Path::new(""), tasks)
        .map_err(|error| OpenStoreError::new("extensions.sync", error))?;
    configure(&cache, config, tasks)?;
    Ok(cache)
}

/// Gives the cache the upstreams of a configuration. After an error, it keeps those that it has.
pub(crate) fn configure(
    cache: &PullThrough,
    config: &Config,
    tasks: &BackgroundTasks,
) -> Result<(), OpenStoreError> {
    if config.extensions.verifies_new_images() && !cache.cooldowns().has_verifier() {
        let verifier = SignatureVerifier::configured(config)
            .map_err(|error| OpenStoreError::new("extensions.trust.trustedRoot", error))?;
        verifier.watch_trusted_root(tasks);
        cache.cooldowns().verify_with(verifier);
    }
    let sync = config.extensions.sync.clone().unwrap_or_else(disabled);
    let directory = sync.download_dir.as_ref().unwrap_or(&config.storage.default.root_directory);
    cache
        .reconfigure(&sync, directory)
        .map_err(|error| OpenStoreError::new("extensions.sync", error))
}

fn disabled() -> SyncConfig {
    SyncConfig { enable: false, ..SyncConfig::default() }
}
