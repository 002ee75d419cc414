//! The driver of `storageDriver` with the name `s3`: opens a bucket as the ports of
//! [`zot_ports::drivers`].

use std::sync::Arc;

use zot_bucket::{BucketBackups, BucketLimits};
use zot_config::storage::S3Config;
use zot_macros::boxed;
use zot_ports::{
    Result,
    backups::BackupFiles,
    drivers::{BackupAccess, BucketDriver, ImageBucket, OpenBucketError},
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
}

#[boxed]
impl BucketDriver for S3Driver {
    async fn open(&self) -> std::result::Result<Arc<dyn ImageBucket>, OpenBucketError> {
        Ok(Arc::new(open_s3_bucket(&self.0, BucketLimits::default()).await?))
    }

    async fn open_backups(&self, access: BackupAccess) -> Result<Arc<dyn BackupFiles>> {
        let bucket = open_s3_bucket(&self.0, BucketLimits::default()).await.map_err(Into::into);
        BucketBackups::open(bucket, &self.0.root_directory, self.0.location(), access).await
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
