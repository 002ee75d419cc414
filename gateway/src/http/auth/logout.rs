//! `POST /zot/auth/logout`: ends a session on all gateways; with `everywhere=true`, all sessions of
//! its user.

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use serde::Serialize;
use zot_auth::sessions::is_from_pages;
use zot_oci::ErrorCode;

use super::cookies;
use crate::http::{
    context::HandlerContext,
    error::{HttpRefusal, sessions_unavailable},
    header::JSON,
    response::render::json,
    uri::query::QueryParameters,
};

/// Whether all sessions of the user end, `true` or `false`.
const EVERYWHERE: &str = "everywhere";

#[derive(Serialize)]
struct LoggedOut {
    /// The URL at which the browser logs out at the identity provider.
    #[serde(rename = "endSessionUrl", skip_serializing_if = "Option::is_none")]
    end_session_url: Option<String>,
}

/// Ends the session of the request, if it has one. Pages of other origins cannot make a browser do
/// this.
pub(crate) async fn end(call: &HandlerContext<'_>) -> Result<Response, HttpRefusal> {
    if !is_from_pages(call.headers()) && !is_from_own_origin(call) {
        let reason = "logging out needs the header `X-ZOT-API-CLIENT: zot-ui`, or a page of the registry's own origin";
        return Err(
            HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied).detail("reason", reason)
        );
    }
    let outcome = if is_everywhere(call.head.uri.query())? {
        call.access
            .log_out_everywhere(call.headers())
            .await
            .map_err(sessions_unavailable)?
            .ok_or_else(|| {
                let reason =
                    "`everywhere=true` needs a session: it ends all sessions of the same user";
                let refusal = HttpRefusal::new(StatusCode::UNAUTHORIZED, ErrorCode::Unauthorized)
                    .detail("reason", reason);
                call.permit.challenge.on(refusal, None)
            })?
    } else {
        call.access.log_out(call.headers()).await.map_err(sessions_unavailable)?
    };
    // A URL always serialises; the fallback only keeps this free of a panic.
    let body =
        serde_json::to_vec(&LoggedOut { end_session_url: outcome.location }).unwrap_or_default();
    let mut response = json(JSON, body);
    cookies::set(&mut response, outcome.cookies);
    Ok(response)
}

fn is_everywhere(query: Option<&str>) -> Result<bool, HttpRefusal> {
    match QueryParameters::parse(query)?.one(EVERYWHERE)? {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(_) => Err(HttpRefusal::bad_request(
            ErrorCode::Unsupported,
            "parameter `everywhere` must be `true` or `false`",
        )),
    }
}

fn is_from_own_origin(call: &HandlerContext<'_>) -> bool {
    text(call.headers(), &header::ORIGIN).is_some_and(|origin| call.access.is_own_origin(origin))
}

fn text<'a>(headers: &'a HeaderMap, name: &header::HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
