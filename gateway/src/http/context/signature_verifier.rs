//! Verifies signatures of images with the keys that administrators upload.

use std::{fmt, sync::Arc};

use tokio::time::Instant;
use zot_auth::accounts::UserRecordStore;
use zot_contract::{Result, UserName};
use zot_trust::{SignatureVerifier, SigningTool};

use crate::http::route::trusted_keys_path;

/// Verifies signatures, by the keys and certificates that administrators upload.
pub struct ImageSignatureVerifier {
    /// Verifies them.
    pub trust: Arc<SignatureVerifier>,
    /// The user records, one of which has the keys.
    pub accounts: UserRecordStore,
}

impl ImageSignatureVerifier {
    /// The endpoint's signing tool at a path, if its signatures are verified.
    pub(crate) fn at(&self, path: &str) -> Option<SigningTool> {
        let path_of_tool = path.strip_suffix('/').unwrap_or(path);
        [SigningTool::Cosign, SigningTool::Notation]
            .into_iter()
            .find(|tool| trusted_keys_path(*tool) == path_of_tool && self.trust.verifies(*tool))
    }

    /// The paths of all endpoints whose signatures are verified.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &'static str> {
        [SigningTool::Notation, SigningTool::Cosign]
            .into_iter()
            .filter(|tool| self.trust.verifies(*tool))
            .map(trusted_keys_path)
    }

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
