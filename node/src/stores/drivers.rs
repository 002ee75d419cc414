//! The drivers of remote stores. Each is a crate, and a line here.

use std::sync::Arc;

use zot_azure::AzureDriver;
use zot_config::storage::{CacheDriver, StorageDriver, StoreConfig};
use zot_dynamodb::DynamoDriver;
use zot_ports::drivers::{BucketDriver, DatabaseDriver, ImageBucket, OpenBucketError};
use zot_postgresql::PostgresDriver;
use zot_redis_stores::RedisDriver;
use zot_s3::{GcsDriver, S3Driver};

/// The driver for the content of a remote store, or for backups.
pub(crate) fn bucket_driver(driver: &StorageDriver) -> Box<dyn BucketDriver> {
    match driver {
        StorageDriver::S3(s3) => Box::new(S3Driver::new(s3)),
        StorageDriver::Gcs(gcs) => Box::new(GcsDriver::new(gcs)),
        StorageDriver::Azure(azure) => Box::new(AzureDriver::new(azure)),
    }
}

/// Opens the bucket of a remote store.
pub(super) async fn open_bucket(
    store: &StoreConfig,
) -> Result<Arc<dyn ImageBucket>, OpenBucketError> {
    let driver = store
        .storage_driver
        .as_ref()
        .ok_or_else(|| OpenBucketError::lasting("the store has no storage driver"))?;
    bucket_driver(driver).open().await
}

/// The driver for the metadata of a remote store; none if it is on the local disk.
pub(super) fn database_driver(store: &StoreConfig) -> Option<Box<dyn DatabaseDriver>> {
    Some(match store.database()? {
        CacheDriver::DynamoDb(tables) => Box::new(DynamoDriver::new(tables)),
        CacheDriver::PostgreSql(database) => Box::new(PostgresDriver::new(database)),
        CacheDriver::Redis(redis) => Box::new(RedisDriver::new(redis, store.location())),
    })
}
