//! The driver of `storageDriver` with the name `s3`: opens a bucket as the ports of
//! [`zot_storage::drivers`].

use std::sync::Arc;

use zot_bucket::{BucketBackups, BucketLimits};
use zot_config::storage::S3Config;
use zot_storage::{
    Error, Result,
    backup::BackupFiles,
    drivers::{BucketDriver, ImageBucket, OpenBucketError},
};

use crate::{S3OpenError, open_s3_bucket};

/// The driver for S3 buckets.
#[derive(Debug)]
pub struct S3Driver(S3Config);

impl S3Driver {
    /// Creates the driver for a bucket. Sends nothing.
    #[must_use]
    pub fn new(config: &S3Config) -> Self {
        Self(config.clone())
    }

    async fn backups(&self) -> Result<BucketBackups> {
        let (config, place) = (&self.0, self.0.place());
        let opened = open_s3_bucket(config, BucketLimits::default()).await;
        let bucket = opened.map_err(|error| Error::backups(&place, error))?;
        Ok(BucketBackups::new(&bucket, &config.root_directory, place))
    }
}

#[async_trait::async_trait]
impl BucketDriver for S3Driver {
    async fn open(&self) -> std::result::Result<Arc<dyn ImageBucket>, OpenBucketError> {
        Ok(Arc::new(open_s3_bucket(&self.0, BucketLimits::default()).await?))
    }

    async fn open_backups(&self) -> Result<Arc<dyn BackupFiles>> {
        Ok(Arc::new(self.backups().await?))
    }

    async fn open_backups_to_write(&self) -> Result<Arc<dyn BackupFiles>> {
        Ok(Arc::new(self.backups().await?.to_write().await?))
    }
}

impl From<S3OpenError> for OpenBucketError {
    fn from(error: S3OpenError) -> Self {
        match error {
            S3OpenError::NoSuchBucket { .. } => Self::wrong_key("bucket", error),
            S3OpenError::OtherRegion { .. } => Self::wrong_key("region", error),
            _ if error.passes() => Self::temporary(error),
            _ => Self::lasting(error),
        }
    }
}
