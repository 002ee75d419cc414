//! Verifies signatures of images with the keys that administrators upload.

use std::{fmt, sync::Arc};

use anyhow::Context as _;
use tokio::time::Instant;
use zot_auth::accounts::UserRecordStore;
use zot_config::Config;
use zot_contract::{Result, UserName};
use zot_trust::SignatureVerifier;

/// Verifies signatures, by the keys and certificates that administrators upload.
pub struct ImageSignatureVerifier {
    /// Verifies them.
    pub trust: Arc<SignatureVerifier>,
    /// The user records, one of which has the keys.
    pub accounts: UserRecordStore,
}

impl ImageSignatureVerifier {
    /// Uses the keys as they were at `since` or later.
    pub(crate) async fn refresh(&self, since: Option<Instant>) -> Result<()> {
        let name = UserName::of_trusted_keys();
        let record = match since {
            Some(since) => self.accounts.find_since(&name, since).await?,
            None => self.accounts.find(&name).await?,
        };
        self.trust
            .use_keys(record.as_ref().map(|record| &record.trusted_keys[..]).unwrap_or_default());
        Ok(())
    }
}

impl fmt::Debug for ImageSignatureVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImageSignatureVerifier").field("trust", &self.trust).finish_non_exhaustive()
    }
}

/// Verifies the signatures of the signing tools that the configuration names.
pub(crate) fn trust(config: &Config) -> anyhow::Result<SignatureVerifier> {
    SignatureVerifier::configured(config).context("read extensions.trust.trustedRoot")
}
