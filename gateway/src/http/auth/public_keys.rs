//! Tokens for Ollama, which signs its token requests with its own key.

use axum::http::{Method, StatusCode};
use zot_auth::{
    api_keys::{PublicKeyLogins, SignedTokenRequest},
    authn::IssuedToken,
};
use zot_oci::ErrorCode;

use crate::http::{context::HandlerContext, error::HttpRefusal};

/// Returns the logins with public keys, or else a refusal with `status` that says what they need.
pub(super) fn public_key_logins<'a>(
    call: &HandlerContext<'a>,
    status: StatusCode,
) -> Result<&'a PublicKeyLogins, HttpRefusal> {
    call.permit.access.public_keys().ok_or_else(|| {
        let reason = "logins with a public key need `http.auth.apikey` and `http.externalUrl` in the registry's configuration";
        HttpRefusal::new(status, ErrorCode::Unsupported).detail("reason", reason)
    })
}

/// Issues a token for a signed request. Ollama prints the reason of a refusal.
pub(super) async fn token(
    call: &HandlerContext<'_>,
    request: &SignedTokenRequest,
) -> Result<IssuedToken, HttpRefusal> {
    // `ollama push` replaces every message that contains "unauthorized" with advice of its own.
    let refused = |reason: String| {
        HttpRefusal::new(StatusCode::UNAUTHORIZED, ErrorCode::Denied).detail("reason", reason)
    };
    let logins = public_key_logins(call, StatusCode::UNAUTHORIZED)?;
    let query = call.head.uri.query().filter(|_| call.method() == Method::GET).unwrap_or_default();
    let key = logins.verify(request, query).map_err(|invalid| refused(invalid.to_string()))?;
    let issued = logins.issue(key).await;
    let issued =
        issued.map_err(|source| HttpRefusal::authentication_unavailable("user records", source))?;
    issued.ok_or_else(|| {
        refused("this public key is unknown: add id_ed25519.pub from the Ollama server's ~/.ollama to your API keys".to_owned())
    })
}
