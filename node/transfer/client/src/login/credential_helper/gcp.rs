//! Passwords for Google's registries: access tokens from Application Default Credentials
//! (`GOOGLE_APPLICATION_CREDENTIALS`, `gcloud`, or the machine's own).

use std::{fmt, sync::Arc, time::Duration};

use gcp_auth::TokenProvider;
use tokio::sync::OnceCell;
use zot_config::Secret;
use zot_runtime::telemetry::chain;

use super::{RegistryAccount, TemporaryPassword};
use crate::error::PeerError;

/// The user whose password is an access token.
const USER: &str = "oauth2accesstoken";
/// The permission to read from registries and buckets. Google has no narrower one for them.
const SCOPES: [&str; 1] = ["https://www.googleapis.com/auth/cloud-platform.read-only"];
/// The library keeps tokens while they are valid, so it can be asked often.
const VALID_FOR: Duration = Duration::from_secs(120);

/// Gets access tokens.
#[derive(Default)]
pub(super) struct GcpCredentialHelper(OnceCell<Arc<dyn TokenProvider>>);

impl GcpCredentialHelper {
    pub(super) async fn issue(&self) -> Result<TemporaryPassword, PeerError> {
        let to_error = |error: gcp_auth::Error| {
            PeerError::failed(format!("Google issued no access token: {}", chain(&error)))
        };
        let provider = self.0.get_or_try_init(gcp_auth::provider).await.map_err(to_error)?;
        let token = provider.token(&SCOPES).await.map_err(to_error)?;
        Ok(TemporaryPassword::new(
            RegistryAccount { name: USER.to_owned(), password: Secret::new(token.as_str()) },
            VALID_FOR,
        ))
    }
}

impl fmt::Debug for GcpCredentialHelper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GcpCredentialHelper").finish_non_exhaustive()
    }
}
