//! The `Authorization` header for a host.

use std::time::{Duration, Instant};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::HeaderValue;
use zot_contract::UntrustedTokenService;

use super::account::RegistryAccount;
use crate::error::PeerError;

/// A password or token as a header.
#[derive(Debug, Clone)]
pub(crate) struct RegistryAuthorization {
    /// The header, marked as sensitive, which keeps it out of debug output.
    pub(crate) header: HeaderValue,
    /// The user whose password it contains or was issued for. `None` for an anonymous token.
    pub(super) user: Option<String>,
    /// Why the token is anonymous although there are credentials.
    pub(super) untrusted: Option<UntrustedTokenService>,
    pub(super) is_password: bool,
    /// Whether it was created for the current request.
    pub(super) is_new: bool,
    until: Option<Instant>,
}

impl RegistryAuthorization {
    pub(super) fn password(account: &RegistryAccount) -> Result<Self, PeerError> {
        let pair = format!("{}:{}", account.name, account.password.reveal());
        let header = sensitive(&format!("Basic {}", STANDARD.encode(pair)))?;
        Ok(Self {
            header,
            user: Some(account.name.clone()),
            untrusted: None,
            is_password: true,
            is_new: true,
            until: None,
        })
    }

    pub(crate) fn token(
        token: &str,
        user: Option<String>,
        valid_for: Duration,
    ) -> Result<Self, PeerError> {
        let header = sensitive(&format!("Bearer {token}"))?;
        Ok(Self {
            header,
            user,
            untrusted: None,
            is_password: false,
            is_new: true,
            until: Instant::now().checked_add(valid_for),
        })
    }

    /// Returns a copy for later requests.
    pub(super) fn to_keep(&self) -> Self {
        Self { is_new: false, ..self.clone() }
    }

    pub(super) fn is_current(&self) -> bool {
        self.until.is_none_or(|until| until > Instant::now())
    }
}

fn sensitive(text: &str) -> Result<HeaderValue, PeerError> {
    let mut header = HeaderValue::from_str(text).map_err(|_| {
        PeerError::failed(
            "a password or token has characters that are not allowed in an HTTP header",
        )
    })?;
    header.set_sensitive(true);
    Ok(header)
}
