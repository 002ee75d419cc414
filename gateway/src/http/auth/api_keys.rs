//! The API keys of a user (`/zot/auth/apikey`). Only the user creates them; administrators can list
//! and revoke them too. No key does any of this.

use axum::{
    http::{StatusCode, header},
    response::Response,
};
use serde::Serialize;
use zot_auth::api_keys::{ApiKeyRequest, ApiKeys, KeyDescription};
use zot_contract::UserName;
use zot_oci::ErrorCode;
use zot_timing::now_unix_ms;

use super::{person::user_in_person, public_keys::public_key_logins};
use crate::http::{
    context::HandlerContext,
    error::HttpRefusal,
    header::JSON,
    request::body::RequestBody,
    response::render::{empty, response},
    route::{AccessRequirement, Route, RouteError},
};

/// The largest body of a request for a key, in bytes; zot's limit.
const BODY_BYTES_MAX: u64 = 8 << 10;
/// The parameter in which administrators name another user.
const USER: &str = "user";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ApiKeyList {
    api_keys: Vec<KeyDescription>,
}

/// `POST /zot/auth/apikey`: the only response with the key itself. A public key has no secret.
pub(crate) async fn make(
    call: &HandlerContext<'_>,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let (keys, user) = keys_of_user(call)?;
    let body = body.collect(BODY_BYTES_MAX).await?;
    let wish = ApiKeyRequest::read(&body, now_unix_ms())
        .map_err(|reason| HttpRefusal::bad_request(ErrorCode::Unsupported, reason))?;
    let user_agent = call
        .headers()
        .get(header::USER_AGENT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    if let Some(public_key) = wish.public_key {
        let logins = public_key_logins(call, StatusCode::BAD_REQUEST)?;
        logins
            .expect_possession(&user, public_key, &wish.signature)
            .map_err(|reason| HttpRefusal::bad_request(ErrorCode::Unsupported, reason))?;
        let key = logins.register(&user, public_key, wish, user_agent).await?.ok_or_else(|| {
            HttpRefusal::new(StatusCode::CONFLICT, ErrorCode::Denied).detail(
                "reason",
                "this public key is already registered: its owner must revoke it first",
            )
        })?;
        return Ok(json_response(StatusCode::CREATED, &KeyDescription::of(&key, now_unix_ms())));
    }
    let (key, secret) = keys.make(&user, wish, user_agent).await?;
    Ok(json_response(
        StatusCode::CREATED,
        &KeyDescription::of(&key, now_unix_ms()).with_secret(&secret),
    ))
}

/// `GET /zot/auth/apikey`, for administrators also with `?user=…`.
pub(crate) async fn list(call: &HandlerContext<'_>) -> Result<Response, HttpRefusal> {
    let (keys, user) = keys_of_named_user(call).await?;
    Ok(json_response(StatusCode::OK, &ApiKeyList { api_keys: keys.list(&user).await? }))
}

/// `DELETE /zot/auth/apikey?id=…`, for administrators also with `&user=…`.
pub(crate) async fn revoke(call: &HandlerContext<'_>) -> Result<Response, HttpRefusal> {
    let (keys, user) = keys_of_named_user(call).await?;
    let query = call.query()?;
    let id = query.one("id")?.filter(|id| !id.is_empty());
    let id = id.ok_or_else(|| {
        HttpRefusal::bad_request(ErrorCode::Unsupported, "parameter `id` is missing")
    })?;
    if keys.revoke(&user, id).await? {
        return Ok(empty(StatusCode::OK));
    }
    Err(HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported)
        .detail("reason", "there is no such API key"))
}

/// The keys, and the user who may manage them with this request.
fn keys_of_user<'a>(call: &HandlerContext<'a>) -> Result<(&'a ApiKeys, UserName), HttpRefusal> {
    let keys = call
        .permit
        .access
        .api_keys()
        .ok_or_else(|| HttpRefusal::unroutable(RouteError::Unknown, call.method()))?;
    Ok((keys, user_in_person(call, "API keys")?))
}

/// The keys, and the user that the request names, or else its sender. Users who have left cannot
/// revoke their keys themselves.
async fn keys_of_named_user<'a>(
    call: &HandlerContext<'a>,
) -> Result<(&'a ApiKeys, UserName), HttpRefusal> {
    let (keys, own) = keys_of_user(call)?;
    let query = call.query()?;
    let Some(named) = query.one(USER)?.filter(|named| *named != own.as_str()) else {
        return Ok((keys, own));
    };
    let named = named
        .parse::<UserName>()
        .map_err(|reason| HttpRefusal::bad_request(ErrorCode::Unsupported, reason))?;
    let named = keys.owner(named).await?;
    let policy = call.permit.access.policy();
    // Without rules everybody is an administrator, but the keys of a user are nobody else's.
    if named != own && !(policy.has_rules() && call.permit.is_admin()) {
        let reason = "only users of `adminPolicy` may list and revoke the API keys of other users";
        return Err(
            HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied).detail("reason", reason)
        );
    }
    if named != own && !call.method().is_safe() {
        call.permit.require(&AccessRequirement::AdministrativeChange, &Route::ApiKeys)?;
    }
    Ok((keys, named))
}

fn json_response(status: StatusCode, what: &impl Serialize) -> Response {
    // Texts always serialise; the fallback only keeps this free of a panic.
    let mut response = response(status, serde_json::to_vec(what).unwrap_or_default());
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}
