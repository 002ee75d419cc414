//! The driver of `storageDriver` with the name `azure`: opens a container as the ports of
//! [`zot_ports::drivers`].

use std::sync::Arc;

use zot_bucket::{
    BucketBackups, BucketBlobs, BucketLimits, RequestCounters,
    http::{CertificateTrust, ServiceHttpClient},
    prefix_of,
};
use zot_config::storage::AzureConfig;
use zot_http_client::SigningClock;
use zot_macros::boxed;
use zot_ports::{
    Result,
    backups::BackupFiles,
    drivers::{BackupAccess, BucketDriver, ImageBucket, OpenBucketError},
};

use crate::{
    client::{AzureClient, AzureFailure},
    container::{AzureContainer, HIERARCHICAL},
    link::LentKey,
    login::AzureLogin,
};

/// The size of the first blocks of an upload, in bytes. It doubles every 900 blocks, and reaches
/// 4,000 MiB, the largest that Azure takes, after 8,100.
const BLOCK_BYTES: u64 = (4000 << 20) >> 9;

/// The number of blobs among which the start looks for a directory.
const SAMPLED_BLOBS: usize = 16;

/// The driver for Azure containers.
#[derive(Debug)]
pub struct AzureDriver(AzureConfig);

impl AzureDriver {
    /// Creates the driver for a container. Sends nothing.
    #[must_use]
    pub fn new(config: &AzureConfig) -> Self {
        Self(config.clone())
    }

    /// Opens the container, and checks that it can be used.
    ///
    /// # Errors
    /// The credentials are wrong, or the container cannot be used.
    #[boxed]
    pub async fn open_blobs(
        &self,
        limits: BucketLimits,
    ) -> std::result::Result<BucketBlobs, OpenBucketError> {
        let login = AzureLogin::of(&self.0)
            .map_err(|(key, error)| OpenBucketError::wrong_key(key, error))?;
        let container = self.open_container(login, limits).await?;
        let prefix = prefix_of(&self.0.root_directory);
        Ok(BucketBlobs::new(Arc::new(container), prefix, BLOCK_BYTES, limits))
    }

    pub(crate) async fn open_container(
        &self,
        login: AzureLogin,
        limits: BucketLimits,
    ) -> std::result::Result<AzureContainer, OpenBucketError> {
        let config = &self.0;
        let trust =
            if config.skip_verify { CertificateTrust::Anybody } else { CertificateTrust::System };
        let http =
            ServiceHttpClient::new(trust, limits.connect).map_err(OpenBucketError::lasting)?;
        let client = AzureClient {
            http,
            login,
            account: config.account_name.clone(),
            endpoint: config.endpoint(),
            limits,
            counters: RequestCounters::default(),
            clock: SigningClock::of("Azure"),
        };
        let (name, lent_key) = (config.container.clone(), LentKey::default());
        let container = AzureContainer { client, name, lent_key };
        let prefix = prefix_of(&config.root_directory);
        let listed = container.list(&prefix, None, None, SAMPLED_BLOBS).await;
        let listed = listed.map_err(|failure| self.explained(failure))?;
        let is_hierarchical = container.is_hierarchical().await;
        let is_hierarchical = is_hierarchical.map_err(|failure| self.explained(failure))?;
        let account = &config.account_name;
        // No data role may read the account's properties, but directories show in lists.
        if is_hierarchical == Some(true) || listed.has_directories {
            let message = format!("account `{account}` {HIERARCHICAL}");
            return Err(OpenBucketError::wrong_key("accountname", message));
        }
        if is_hierarchical.is_none() && listed.blobs.is_empty() {
            tracing::warn!(
                account,
                "cannot check yet that the storage account has no hierarchical namespace (Data Lake Storage); if it has one, listings and the next start will fail"
            );
        }
        Ok(container)
    }

    fn explained(&self, failure: AzureFailure) -> OpenBucketError {
        let AzureConfig { container, account_name, .. } = &self.0;
        let endpoint = self.0.endpoint();
        if failure.is("ContainerNotFound") {
            let message = format!("container `{container}` does not exist at {endpoint}");
            return OpenBucketError::wrong_key("container", message);
        }
        if let AzureFailure::Refused { status, code, .. } = &failure
            && matches!(status.as_u16(), 401 | 403)
        {
            return OpenBucketError::lasting(format!(
                "access to container `{container}` at {endpoint} is denied ({code}): check the credentials; an identity needs the role \
                 `Storage Blob Data Contributor` in the account `{account_name}`"
            ));
        }
        let is_temporary = failure.is_temporary();
        let error = failure.into_error(format!("open container `{container}` at {endpoint}"));
        if is_temporary {
            OpenBucketError::temporary(error)
        } else {
            OpenBucketError::lasting(error)
        }
    }
}

#[boxed]
impl BucketDriver for AzureDriver {
    async fn open(&self) -> std::result::Result<Arc<dyn ImageBucket>, OpenBucketError> {
        Ok(Arc::new(self.open_blobs(BucketLimits::default()).await?))
    }

    async fn open_backups(&self, access: BackupAccess) -> Result<Arc<dyn BackupFiles>> {
        let AzureConfig { root_directory, account_name, container, .. } = &self.0;
        let place =
            format!("azure://{account_name}/{container}/{}", root_directory.trim_matches('/'));
        let bucket = self.open_blobs(BucketLimits::default()).await;
        BucketBackups::open(bucket, root_directory, place, access).await
    }
}
