//! What `zot rebuild` and `zot pair` would do with a store. Nothing here writes or locks.

use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_local::{FilesystemLayouts, StoragePaths};
use zot_macros::boxed;
use zot_ports::layouts::LayoutStore as _;

use super::{
    drivers::open_bucket,
    identity::{self, StoreIdentityRecords},
};

/// Describes the rebuild of a store. Fails if the rebuild would be refused for its bucket.
#[boxed]
pub(crate) async fn preview_rebuild(
    config: &Config,
    store: &StoreConfig,
) -> Result<String, BoxError> {
    let repositories = match &store.storage_driver {
        None => {
            let paths = StoragePaths::new(&store.root_directory);
            FilesystemLayouts::new(paths, false).repositories().await?
        }
        Some(_) => {
            let bucket = open_bucket(store).await?;
            identity::expect_rebuildable(config, store, &*bucket).await?;
            bucket.image_layouts().repositories().await?
        }
    };
    let layouts = zot_timing::readable::count(repositories.len(), "image layout");
    Ok(format!(
        "would write pending changes to the image layouts, delete the metadata of all images, and rebuild it from {layouts}"
    ))
}

/// Describes the pairing of a bucket with its metadata. Fails if that would be refused.
#[boxed]
pub(crate) async fn preview_pair(config: &Config, store: &StoreConfig) -> Result<String, BoxError> {
    let bucket = open_bucket(store).await?;
    let records = StoreIdentityRecords::read(config, store, &*bucket).await?;
    if let Some(metadata) = &records.database {
        identity::expect_images(config, store, &*bucket, &**metadata).await?;
    }
    let pairing = match records.agree(config, store) {
        Ok(_) => "the bucket and the metadata fit together already".to_owned(),
        Err(misfit) => format!("would pair the bucket with the metadata, although {misfit}"),
    };
    let next = match records.has_rows {
        true => "",
        false => ". The metadata is empty: the next start would rebuild it from the image layouts",
    };
    Ok(pairing + next)
}
