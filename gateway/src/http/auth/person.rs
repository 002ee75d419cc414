//! Distinguishes users who log in themselves from tools that use one of their keys or tokens.

use axum::http::StatusCode;
use zot_auth::CredentialRights;
use zot_contract::UserName;
use zot_oci::ErrorCode;

use crate::http::{context::HandlerContext, error::HttpRefusal};

/// Returns the user who sent a request with a password, a session or a certificate. `what` they
/// want to manage is for the refusal: a key or a token must not change what outlives it.
pub(crate) fn user_in_person(
    call: &HandlerContext<'_>,
    what: &str,
) -> Result<UserName, HttpRefusal> {
    let who = call.permit.who;
    if who.is_anonymous() {
        let reason = format!("{what} belong to a user: log in first");
        return Err(HttpRefusal::new(StatusCode::UNAUTHORIZED, ErrorCode::Unauthorized)
            .detail("reason", reason));
    }
    let denied = |reason: String| {
        HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied).detail("reason", reason)
    };
    if !who.method.is_in_person() || !matches!(who.rights, CredentialRights::OfUser) {
        return Err(denied(format!(
            "manage {what} with a password, a session or a certificate, not with a key or a token"
        )));
    }
    who.user()
        .and_then(|name| name.parse().ok())
        .ok_or_else(|| denied(format!("users with this name cannot have {what}")))
}
