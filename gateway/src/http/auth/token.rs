//! `/zot/auth/token`: docker, skopeo and other clients of the token protocol get their tokens here
//! (distribution, "Token Authentication").
//!
//! A client sends an identity token, or a name and a password. An identity token is returned as it
//! is. Users of this registry get a token that contains their password, encrypted. The token
//! service behind this registry, if there is one, handles everything else. A pull with the login
//! for another registry gets an anonymous token, and Ollama gets a token for its public key.

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::Response,
};
use serde::Serialize;
use zot_auth::api_keys::SignedTokenRequest;
use zot_auth::authn::{
    Credentials, IssuedToken, LoginRejection, PasswordLogin,
    bearer::{FormOrOther, IdentityTokenLookup, TokenEndpoint, UpstreamTokenService},
};
use zot_config::Secret;
use zot_oci::ErrorCode;

use super::public_keys;
use crate::http::{
    access::sender::{ForeignLoginUse, count_foreign_login},
    context::HandlerContext,
    error::HttpRefusal,
    header::{JSON, value},
    request::body::RequestBody,
    response::render,
    uri::query::QueryParameters,
};

/// The largest form, in bytes. It has one token and a scope.
const FORM_BYTES_MAX: u64 = 64 * 1024;
/// The fields of a form that may hold a token, in the order in which they are tried.
const FIELDS: [&str; 5] = ["password", "id_token", "access_token", "refresh_token", "token"];
const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");

#[derive(Serialize)]
struct IssuedTokenResponse<'a> {
    token: &'a str,
    access_token: &'a str,
    expires_in: u64,
    issued_at: String,
}

/// The credentials in a request for a token.
#[derive(Default)]
struct TokenRequestCredentials {
    login: Option<PasswordLogin>,
    /// Values that may be identity tokens, in the order in which they are tried.
    candidates: Vec<Secret>,
    /// The scopes in the form.
    scopes: Vec<String>,
}

/// Marks a response with an anonymous token for a login that was just found wrong.
#[derive(Clone, Copy)]
struct WrongLoginTolerated;

/// Handles a token request.
pub(crate) async fn exchange(
    call: &HandlerContext<'_>,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    if let Some(signed) = SignedTokenRequest::of(call.headers())
        && (call.access.public_keys().is_some() || call.access.challenges().bearer.is_none())
    {
        return Ok(token_response(&public_keys::token(call, &signed).await?));
    }
    let endpoint = call
        .permit
        .access
        .token_endpoint()
        .ok_or_else(|| HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported))?;
    let mut response = handle_token_request(call, endpoint, body)
        .await
        .map_err(|refusal| refusal.header(header::PRAGMA, NO_CACHE))?;
    response.headers_mut().insert(header::PRAGMA, NO_CACHE);
    Ok(response)
}

/// Whether the request had credentials that were refused.
pub(crate) fn was_wrong(head: &Parts, answered: &Result<Response, HttpRefusal>) -> bool {
    let status = answered.as_ref().map_or_else(HttpRefusal::status, Response::status);
    let is_tolerated =
        |response: &Response| response.extensions().get::<WrongLoginTolerated>().is_some();
    answered.as_ref().is_ok_and(is_tolerated)
        || status == StatusCode::UNAUTHORIZED
            && (head.headers.contains_key(header::AUTHORIZATION) || head.method == Method::POST)
}

async fn handle_token_request(
    call: &HandlerContext<'_>,
    endpoint: &TokenEndpoint,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let body = read(call.headers(), body).await?;
    let shown = TokenRequestCredentials::of(call.headers(), &body)?;
    if let Some(login) = shown.login.as_ref().filter(|login| call.access.is_for_robot(login)) {
        return for_robot(call, endpoint, login).await;
    }
    match endpoint.exchange(&shown.candidates).await {
        IdentityTokenLookup::Token(issued) => Ok(token_response(&issued)),
        IdentityTokenLookup::Refused => Err(refused(endpoint)),
        IdentityTokenLookup::Unavailable(source) => {
            Err(HttpRefusal::authentication_unavailable("the identity provider", source))
        }
        IdentityTokenLookup::Foreign => {
            match shown.login.as_ref().zip(foreign_login_use(call, endpoint, &shown)) {
                Some((login, purpose)) => for_any_login(call, endpoint, login, purpose, body).await,
                None => for_login(call, endpoint, shown.login.as_ref(), body).await,
            }
        }
    }
}

/// Makes a token for a robot. Its login never reaches the token service, and its identity token is
/// not returned as it is, because that would drop the robot's name.
async fn for_robot(
    call: &HandlerContext<'_>,
    endpoint: &TokenEndpoint,
    login: &PasswordLogin,
) -> Result<Response, HttpRefusal> {
    match call.access.password_token(Some(login)).await {
        Ok(Some(issued)) => Ok(token_response(&issued)),
        Ok(None) | Err(LoginRejection::Invalid(_) | LoginRejection::Wrong) => {
            Err(refused(endpoint))
        }
        Err(LoginRejection::Refused(reason)) => Err(refused_for(endpoint, &reason)),
        Err(unavailable @ LoginRejection::Unavailable { .. }) => Err(unavailable.into()),
    }
}

/// Returns the use of a wrong login, if the request is for a pull that anonymous clients may make.
/// `docker login` names no scope, and so it still fails.
fn foreign_login_use(
    call: &HandlerContext<'_>,
    endpoint: &TokenEndpoint,
    shown: &TokenRequestCredentials,
) -> Option<ForeignLoginUse> {
    let access = call.permit.access;
    let has_users = access.has_passwords() || endpoint.upstream().is_some();
    if !has_users && !access.policy().private_upstreams().is_empty() {
        return Some(ForeignLoginUse::Forwarded);
    }
    let query = call.query().ok()?;
    let mut purpose: Option<ForeignLoginUse> = None;
    // containerd names a mirrored repository by both its upstream and its local name.
    for scopes in query.all("scope").chain(shown.scopes.iter().map(String::as_str)) {
        for scope in scopes.split([' ', '+']) {
            let repository = scope.strip_prefix("repository:")?.strip_suffix(":pull")?;
            purpose =
                purpose.max(ForeignLoginUse::of(access, &call.permit.asked, repository, None));
        }
    }
    purpose
}

/// Makes a token for a name and a password, or an anonymous one if they are not of this registry.
async fn for_any_login(
    call: &HandlerContext<'_>,
    endpoint: &TokenEndpoint,
    login: &PasswordLogin,
    purpose: ForeignLoginUse,
    body: FormOrOther,
) -> Result<Response, HttpRefusal> {
    let anonymous = || {
        let forwarded = (purpose == ForeignLoginUse::Forwarded).then_some(login);
        let issued = call.access.anonymous_token(forwarded)?;
        count_foreign_login();
        Some(token_response(&issued))
    };
    if let Some(response) = call.access.is_foreign(login).then(anonymous).flatten() {
        return Ok(response);
    }
    let checked = for_login(call, endpoint, Some(login), body).await;
    let status = checked.as_ref().map_or_else(HttpRefusal::status, Response::status);
    let is_wrong = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
    // A password that could not be checked may be one of this registry, so it is never forwarded.
    let is_tolerated = is_wrong || status.is_server_error() && purpose == ForeignLoginUse::Ignored;
    let Some(mut response) = is_tolerated.then(anonymous).flatten() else { return checked };
    if is_wrong {
        call.access.remember_foreign(login);
        response.extensions_mut().insert(WrongLoginTolerated);
    }
    Ok(response)
}

/// Makes a token for a name and a password, or for an anonymous client. Asks the token service
/// about users that this registry does not know.
async fn for_login(
    call: &HandlerContext<'_>,
    endpoint: &TokenEndpoint,
    login: Option<&PasswordLogin>,
    body: FormOrOther,
) -> Result<Response, HttpRefusal> {
    let here = if login.is_some() { call.access.password_token(login).await } else { Ok(None) };
    if let Ok(Some(issued)) = here {
        return Ok(token_response(&issued));
    }
    let there = match endpoint.upstream() {
        Some(upstream) => forward(call, upstream, body).await,
        None => Err(refused(endpoint)),
    };
    let is_given = there.as_ref().is_ok_and(|response| response.status().is_success());
    match here {
        _ if is_given => there,
        // The password may still be right.
        Err(unavailable @ LoginRejection::Unavailable { .. }) => Err(unavailable.into()),
        // The token service may refuse anonymous clients although this registry allows them
        // something.
        Ok(_) if login.is_none() => call
            .access
            .password_token(None)
            .await?
            .map_or(there, |issued| Ok(token_response(&issued))),
        _ => there,
    }
}

async fn forward(
    call: &HandlerContext<'_>,
    upstream: &UpstreamTokenService,
    body: FormOrOther,
) -> Result<Response, HttpRefusal> {
    let answered =
        upstream.forward(call.method(), call.head.uri.query(), call.headers(), body).await;
    answered.map(|response| response.map(Body::from)).map_err(|error| {
        tracing::warn!(request = %call.cx.request, error = %zot_runtime::telemetry::chain(&error), "could not get a token for a client from the token service");
        HttpRefusal::new(StatusCode::BAD_GATEWAY, ErrorCode::Unsupported).detail("reason", "the token service did not respond")
    })
}

fn token_response(issued: &IssuedToken) -> Response {
    let (token, issued_at) =
        (issued.token.reveal(), humantime::format_rfc3339_seconds(issued.issued_at).to_string());
    let response = IssuedTokenResponse {
        token,
        access_token: token,
        expires_in: issued.expires_in_seconds,
        issued_at,
    };
    // Strings and numbers always serialise; the fallback only keeps this free of a panic.
    render::json(JSON, serde_json::to_vec(&response).unwrap_or_default())
}

async fn read(headers: &HeaderMap, body: RequestBody) -> Result<FormOrOther, HttpRefusal> {
    let bytes = body.collect(FORM_BYTES_MAX).await?;
    Ok(if is_form(headers) { FormOrOther::Form(bytes) } else { FormOrOther::Other(bytes) })
}

fn is_form(headers: &HeaderMap) -> bool {
    let value =
        headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    value
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .eq_ignore_ascii_case("application/x-www-form-urlencoded")
}

impl TokenRequestCredentials {
    fn of(headers: &HeaderMap, body: &FormOrOther) -> Result<Self, HttpRefusal> {
        let mut shown = Self::default();
        if let Some(Credentials::Basic { user, password }) =
            Credentials::of(headers).map_err(LoginRejection::from)?
        {
            shown.candidates.push(password.clone());
            shown.login = Some(PasswordLogin { user, password });
        }
        if let FormOrOther::Form(form) = body {
            let malformed = |reason: &dyn ToString| {
                HttpRefusal::bad_request(ErrorCode::Unsupported, reason.to_string())
            };
            // A space is a plus sign in a form, and not in a query.
            let form =
                std::str::from_utf8(form).map_err(|error| malformed(&error))?.replace('+', "%20");
            let form = QueryParameters::parse(Some(&form)).map_err(|error| malformed(&error))?;
            let named = form.all("username").next().zip(form.all("password").next());
            let named = named.map(|(user, password)| PasswordLogin {
                user: user.to_owned(),
                password: Secret::new(password),
            });
            shown.login = shown.login.or(named);
            shown.scopes = form.all("scope").map(str::to_owned).collect();
            for field in FIELDS {
                shown
                    .candidates
                    .extend(form.all(field).filter(|token| !token.is_empty()).map(Secret::new));
            }
        }
        Ok(shown)
    }
}

fn refused(endpoint: &TokenEndpoint) -> HttpRefusal {
    refused_for(endpoint, "invalid password or identity token")
}

fn refused_for(endpoint: &TokenEndpoint, reason: &str) -> HttpRefusal {
    let realm = endpoint.realm().replace('\\', "\\\\").replace('"', "\\\"");
    HttpRefusal::new(StatusCode::UNAUTHORIZED, ErrorCode::Unauthorized)
        .detail("reason", reason)
        .header(header::WWW_AUTHENTICATE, value(format!("Basic realm=\"{realm}\"")))
}
