//! The credentials that sign requests, and their expiry, which also limits the lifetime of
//! presigned URLs.

use std::{sync::Arc, time::SystemTime};

use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider, future};
use parking_lot::Mutex;

/// Provides the SDK with credentials and remembers when they expire. Clones share this.
#[derive(Debug, Clone)]
pub(crate) struct S3CredentialsProvider {
    provider: SharedCredentialsProvider,
    expiry: Arc<Mutex<Option<SystemTime>>>,
}

impl S3CredentialsProvider {
    pub(crate) fn new(provider: SharedCredentialsProvider) -> Self {
        Self { provider, expiry: Arc::default() }
    }

    /// Returns when the last credentials expire, if they do.
    pub(crate) fn expiry(&self) -> Option<SystemTime> {
        *self.expiry.lock()
    }
}

impl ProvideCredentials for S3CredentialsProvider {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(async {
            let found = self.provider.provide_credentials().await?;
            *self.expiry.lock() = found.expiry();
            Ok(found)
        })
    }
}
