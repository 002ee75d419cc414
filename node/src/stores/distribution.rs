//! Finds Distribution's storage in the directory or bucket of a store.

use std::{path::PathBuf, sync::Arc};

use zot_adoption::DistributionAdoption;
use zot_config::{
    ConfigWarning, KeyPath,
    storage::{StorageDriver, StoreConfig},
};
use zot_contract::BoxError;
use zot_local::DistributionDirectory;
use zot_ports::{
    distribution::{AdoptionState, DistributionTree},
    drivers::ImageBucket,
};
use zot_runtime::telemetry::chain;
use zot_storage::{Engine, format::FormatCheck};
use zot_store_guard::StoreIdentity;

use super::drivers::open_bucket;

/// Returns the locations at which Distribution may have its tree.
fn candidates(
    store: &StoreConfig,
    bucket: Option<&dyn ImageBucket>,
) -> Vec<Arc<dyn DistributionTree>> {
    let (Some(bucket), Some(driver)) = (bucket, &store.storage_driver) else {
        let own = &store.root_directory;
        let root = store.distribution_root.as_ref().map_or_else(|| own.clone(), PathBuf::from);
        return vec![Arc::new(DistributionDirectory::new(root, own.clone()))];
    };
    let own = match driver {
        StorageDriver::S3(s3) => &s3.root_directory,
        StorageDriver::Gcs(gcs) => &gcs.root_directory,
        StorageDriver::Azure(azure) => &azure.root_directory,
    };
    let root = store.distribution_root.as_ref().unwrap_or(own).trim_matches('/');
    let prefix = if root.is_empty() { String::new() } else { format!("{root}/") };
    // In Azure, release 2 begins all names with a slash.
    let legacy = matches!(driver, StorageDriver::Azure(_)).then(|| format!("/{prefix}"));
    [prefix].into_iter().chain(legacy).map(|prefix| bucket.distribution_tree(prefix)).collect()
}

/// Returns the tree if it has repositories, or if an adoption has begun.
async fn find(
    store: &StoreConfig,
    bucket: Option<&dyn ImageBucket>,
) -> Result<Option<Arc<dyn DistributionTree>>, BoxError> {
    let trees = candidates(store, bucket);
    let Some(first) = trees.first() else { return Ok(None) };
    let has_begun = AdoptionState::read(&**first).await?.is_some();
    if store.adopt_distribution {
        for tree in &trees {
            match tree.repositories(1).await {
                Ok(names) if names.is_empty() => {}
                Ok(_) => return Ok(Some(Arc::clone(tree))),
                // The credentials may allow only the keys of this registry.
                Err(error @ zot_storage::Error::Remote { .. })
                    if !has_begun && store.distribution_root.is_none() =>
                {
                    let (place, error) = (tree.location(), chain(&error));
                    tracing::warn!(place, %error, "could not look for Distribution's storage, so none is adopted; if there is none, set `adoptDistribution` to false");
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
    if store.adopt_distribution && !has_begun && bucket.is_none() {
        warn_of_wrong_level(store);
    }
    Ok(has_begun.then(|| Arc::clone(first)))
}

/// Warns if the root directory is a part of Distribution's tree, instead of its `rootdirectory`.
fn warn_of_wrong_level(store: &StoreConfig) {
    let mut levels =
        ["", "v2", "registry/v2"].into_iter().map(|below| store.root_directory.join(below));
    if let Some(tree) =
        levels.find(|it| it.join("repositories").is_dir() && it.join("blobs/sha256").is_dir())
    {
        tracing::warn!(
            directory = %tree.display(),
            "this looks like Distribution's storage, and is not adopted: set `rootDirectory` to the directory that contains `docker/registry/v2`"
        );
    }
}

/// Warns if `distributionRoot` leads to no storage: after a typo, the registry would start empty.
pub(super) async fn check_distribution_root(
    section: &KeyPath,
    store: &StoreConfig,
    bucket: Option<&dyn ImageBucket>,
) -> Option<ConfigWarning> {
    let root = store.distribution_root.as_ref().filter(|_| store.adopt_distribution)?;
    let message = match find(store, bucket).await {
        Ok(Some(_)) => return None,
        Ok(None) => format!(
            "`{root}` has no repositories below `docker/registry/v2`, so nothing is adopted: set it to Distribution's `rootdirectory`"
        ),
        Err(error) => chain(&*error).to_string(),
    };
    Some(ConfigWarning { path: section.key("distributionRoot"), message })
}

/// Prepares the adoption of Distribution's storage, if a store has any.
pub(super) async fn open_adoption(
    store: &StoreConfig,
    bucket: Option<&dyn ImageBucket>,
    engine: &Engine,
    format_check: Option<FormatCheck>,
) -> Result<Option<DistributionAdoption>, BoxError> {
    let Some(tree) = find(store, bucket).await? else { return Ok(None) };
    Ok(Some(DistributionAdoption::open(engine.clone(), tree, format_check).await?))
}

/// Finds Distribution's storage without opening the store.
pub(crate) async fn find_tree(
    store: &StoreConfig,
) -> Result<Option<Arc<dyn DistributionTree>>, BoxError> {
    if store.storage_driver.is_none() {
        return find(store, None).await;
    }
    let bucket = open_bucket(store).await?;
    find(store, Some(&*bucket)).await
}

/// Whether a store is in a bucket that no registry has used yet.
pub(crate) async fn is_new_bucket(store: &StoreConfig) -> Result<bool, BoxError> {
    let bucket = open_bucket(store).await?;
    Ok(StoreIdentity::of_bucket(&*bucket).await?.is_none())
}
