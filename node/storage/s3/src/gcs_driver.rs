//! Opens a bucket of Google Cloud Storage.

use std::sync::Arc;

use zot_bucket::{BucketBackups, BucketBlobs, BucketLimits, PART_BYTES_DEFAULT, prefix_of};
use zot_config::{
    Secret,
    storage::{GcsConfig, PART_BYTES, S3Config},
};
use zot_macros::boxed;
use zot_ports::{
    Result,
    backups::BackupFiles,
    drivers::{BackupAccess, BucketDriver, ImageBucket, OpenBucketError},
};

use crate::{
    S3OpenError,
    google::{ACCESS_ADVICE, GoogleLogin},
    open::{ServiceOptions, open_bucket},
};

/// The address of Google Cloud Storage.
const ENDPOINT: &str = "https://storage.googleapis.com";

/// The driver for buckets of Google Cloud Storage.
#[derive(Debug)]
pub struct GcsDriver(GcsConfig);

impl GcsDriver {
    /// Creates the driver for a bucket. Sends nothing.
    #[must_use]
    pub fn new(config: &GcsConfig) -> Self {
        Self(config.clone())
    }

    /// Opens the bucket, and checks that it can be used.
    ///
    /// # Errors
    /// The credentials cannot be read, or the bucket cannot be used.
    #[boxed]
    pub async fn open_blobs(
        &self,
        limits: BucketLimits,
    ) -> std::result::Result<BucketBlobs, OpenBucketError> {
        let config = &self.0;
        let login = GoogleLogin::read(config.credentials_file.as_deref())
            .map_err(|error| OpenBucketError::wrong_key("credentialsFile", error))?;
        let part_bytes = config.chunk_size.unwrap_or(PART_BYTES_DEFAULT);
        let as_s3 = S3Config {
            bucket: config.bucket.clone(),
            // Requests are signed as for S3 before their signature is replaced.
            region: Some("auto".to_owned()),
            access_key: Some(Secret::new("unused")),
            secret_key: Some(Secret::new("unused")),
            region_endpoint: Some(self.endpoint().to_owned()),
            force_path_style: Some(true),
            chunk_size: Some(part_bytes.clamp(*PART_BYTES.start(), *PART_BYTES.end())),
            ..S3Config::default()
        };
        let options = ServiceOptions {
            prefix: prefix_of(&config.root_directory),
            google: Some(Arc::new(login)),
        };
        open_bucket(&as_s3, limits, options).await.map_err(|error| self.explained(error))
    }

    fn endpoint(&self) -> &str {
        let endpoint = self.0.service_url.as_deref().filter(|url| !url.is_empty());
        endpoint.unwrap_or(ENDPOINT).trim_end_matches('/')
    }

    /// Replaces the advice for users of S3.
    fn explained(&self, error: S3OpenError) -> OpenBucketError {
        let bucket = &self.0.bucket;
        match error {
            S3OpenError::Denied { .. } => OpenBucketError::lasting(format!(
                "access to bucket `{bucket}` is denied: {ACCESS_ADVICE}"
            )),
            error => error.into(),
        }
    }
}

#[boxed]
impl BucketDriver for GcsDriver {
    async fn open(&self) -> std::result::Result<Arc<dyn ImageBucket>, OpenBucketError> {
        Ok(Arc::new(self.open_blobs(BucketLimits::default()).await?))
    }

    async fn open_backups(&self, access: BackupAccess) -> Result<Arc<dyn BackupFiles>> {
        let root = &self.0.root_directory;
        let place = format!("gs://{}/{}", self.0.bucket, root.trim_matches('/'));
        let bucket = self.open_blobs(BucketLimits::default()).await;
        BucketBackups::open(bucket, root, place, access).await
    }
}
