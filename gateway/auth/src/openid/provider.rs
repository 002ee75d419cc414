//! The trait of identity providers.

use std::fmt::Debug;

use openidconnect::{AuthorizationCode, Nonce, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl};
use url::Url;

use zot_macros::boxed;

use super::error::LoginProviderFailure;
use crate::sessions::IdToken;

/// A service at which users log in.
#[boxed]
pub(super) trait LoginProvider: Debug + Send + Sync {
    /// The URL at which the browser logs in.
    async fn authorize(&self, asking: AuthorizationParameters)
    -> Result<Url, LoginProviderFailure>;

    /// The user who logged in, by the code that the browser returned.
    async fn user(
        &self,
        answer: CodeExchangeParameters,
    ) -> Result<ProviderUser, LoginProviderFailure>;

    /// The URL at which the browser logs out at the provider too, if it has one. The browser then
    /// returns to `back`. `id_token` is that of the login.
    async fn log_out(&self, back: &Url, id_token: Option<&IdToken>) -> Option<Url>;

    /// The issuer, if the provider has one: a response that names another one is rejected (RFC
    /// 9207).
    fn issuer(&self) -> Option<&str>;
}

/// The parameters of the request for a login.
pub(super) struct AuthorizationParameters {
    pub(super) redirect: RedirectUrl,
    pub(super) state: String,
    pub(super) nonce: Nonce,
    pub(super) challenge: PkceCodeChallenge,
}

/// The parameters that complete a login.
pub(super) struct CodeExchangeParameters {
    pub(super) redirect: RedirectUrl,
    pub(super) code: AuthorizationCode,
    pub(super) nonce: Nonce,
    pub(super) verifier: PkceCodeVerifier,
}

/// The user who logged in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProviderUser {
    pub(super) name: String,
    pub(super) groups: Vec<String>,
    /// The ID token of the login, if there is one that fits into a URL.
    pub(super) id_token: Option<IdToken>,
}
