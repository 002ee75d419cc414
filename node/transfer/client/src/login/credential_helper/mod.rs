//! Credential helpers: short-lived passwords that a cloud or a token service issues
//! (`credentialHelper`).

mod ecr;
mod gcp;
mod oauth2;
mod statement;

use std::time::{Duration, Instant};

use futures::FutureExt as _;
use tokio::{sync::Mutex, time::timeout};
use url::Url;
use zot_config::extensions::{CredentialHelper, SyncRegistry};

use self::{ecr::EcrCredentialHelper, gcp::GcpCredentialHelper, oauth2::OAuth2};
use super::account::RegistryAccount;
use crate::{connection::ClientError, error::PeerError};

/// The longest wait for a new password.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A password is replaced this long before it expires.
const SPARE: Duration = Duration::from_secs(60);
/// A password that is refused sooner than this after it was issued is kept: a new one would be
/// refused too.
const REFUSED_AFTER: Duration = Duration::from_secs(60);

/// Gets passwords for one registry, and keeps the last one while it is valid.
#[derive(Debug)]
pub(crate) struct CredentialHelperClient {
    source: HelperSource,
    last: Mutex<Option<TemporaryPassword>>,
}

#[derive(Debug)]
enum HelperSource {
    Ecr(Box<EcrCredentialHelper>),
    Gcp(GcpCredentialHelper),
    OAuth2(Box<OAuth2>),
}

/// A new password.
#[derive(Debug)]
struct TemporaryPassword {
    account: RegistryAccount,
    at: Instant,
    valid_for: Duration,
}

impl TemporaryPassword {
    fn new(account: RegistryAccount, valid_for: Duration) -> Self {
        Self { account, at: Instant::now(), valid_for }
    }

    fn is_fresh(&self) -> bool {
        self.at.elapsed() < self.valid_for.saturating_sub(SPARE)
    }
}

impl CredentialHelperClient {
    /// Returns the helper for the registry at `url`, if the configuration names one and its
    /// passwords are for this host.
    pub(crate) fn new(config: &SyncRegistry, url: &Url) -> Result<Option<Self>, ClientError> {
        let source = match (config.credential_helper, &config.oauth2) {
            (Some(CredentialHelper::Ecr), _) => {
                EcrCredentialHelper::new(url)?.map(Box::new).map(HelperSource::Ecr)
            }
            (Some(CredentialHelper::Gcp), _) => {
                Some(HelperSource::Gcp(GcpCredentialHelper::default()))
            }
            (Some(CredentialHelper::OAuth2), Some(settings)) => {
                Some(HelperSource::OAuth2(Box::new(OAuth2::new(settings)?)))
            }
            (Some(CredentialHelper::OAuth2), None) | (None, _) => None,
        };
        Ok(source.map(|source| Self { source, last: Mutex::default() }))
    }

    /// Returns the current user and password.
    pub(super) async fn account(&self) -> Result<RegistryAccount, PeerError> {
        let mut last = self.last.lock().await;
        if let Some(issued) = last.as_ref().filter(|issued| issued.is_fresh()) {
            return Ok(issued.account.clone());
        }
        // Boxed, because the clients of clouds are large, and every pull would have room for one.
        let issuing = match &self.source {
            HelperSource::Ecr(ecr) => ecr.issue().boxed(),
            HelperSource::Gcp(gcp) => gcp.issue().boxed(),
            HelperSource::OAuth2(oauth2) => oauth2.issue().boxed(),
        };
        let issued = timeout(TIMEOUT, issuing).await;
        let issued =
            issued.unwrap_or_else(|_| Err(PeerError::failed("the credential helper timed out")))?;
        let account = issued.account.clone();
        *last = Some(issued);
        Ok(account)
    }

    /// Gives the last password up, because the registry refused it.
    pub(super) async fn forget(&self) {
        self.last.lock().await.take_if(|issued| issued.at.elapsed() >= REFUSED_AFTER);
    }
}
