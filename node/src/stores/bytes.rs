//! Opens only the bytes of a store, to read them beside the process that has the metadata.

use std::sync::Arc;

use zot_config::storage::StoreConfig;
use zot_contract::BoxError;
use zot_local::blobs::FilesystemBlobs;
use zot_ports::blobs::BlobStore;

use super::drivers::open_bucket;
use crate::OpenStoreError;

/// Opens the bytes of the store of a configuration section.
pub(crate) async fn open_bytes(store: &StoreConfig) -> Result<Arc<dyn BlobStore>, OpenStoreError> {
    let opened: Result<Arc<dyn BlobStore>, BoxError> = if store.storage_driver.is_some() {
        open_bucket(store).await.map(|bucket| bucket as Arc<dyn BlobStore>).map_err(Into::into)
    } else {
        FilesystemBlobs::open(&store.root_directory, store.commit)
            .map(|blobs| Arc::new(blobs) as Arc<dyn BlobStore>)
            .map_err(Into::into)
    };
    opened.map_err(|error| OpenStoreError::new(store.location(), error))
}
