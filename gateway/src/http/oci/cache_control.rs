//! Sets `Cache-Control` on the responses to pulls, for CDNs and caching proxies.

use axum::{
    http::{HeaderValue, Method, StatusCode, header},
    response::Response,
};
use zot_auth::{
    Identity,
    authz::{RepositoryAction, RequestedAction},
};
use zot_oci::{ManifestReference, RepositoryName};

use crate::http::{context::HandlerContext, error::HttpRefusal, header::NO_STORE, route::Route};

/// For tags and lists, which change.
const NO_CACHE: HeaderValue = HeaderValue::from_static("private, no-cache");

/// The caches that may store content that is addressed by its digest.
#[derive(Clone, Copy)]
enum CacheScope {
    /// All.
    Public,
    /// Those that know what `Authorization` means here. Without the word `public`, a shared cache
    /// must not reuse the response to a request with that header (RFC 9111 section 3.5).
    Unstated,
    /// Only the client's own.
    Private,
}

impl CacheScope {
    fn of_blob(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Public => "public, max-age=31536000, immutable",
            Self::Unstated => "max-age=31536000, immutable",
            Self::Private => "private, max-age=31536000, immutable",
        })
    }

    /// A manifest expires sooner, so that the registry still sees pulls of the image for retention,
    /// and a deletion reaches all clients.
    fn of_manifest(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Public => "public, max-age=3600, immutable",
            Self::Unstated => "max-age=3600, immutable",
            Self::Private => "private, max-age=3600, immutable",
        })
    }
}

/// Adds the header to the response of a pull, unless its handler has set one.
pub(crate) fn describe(call: &HandlerContext<'_>, route: &Route, response: &mut Response) {
    if !is_pull(call, route) || response.headers().contains_key(header::CACHE_CONTROL) {
        return;
    }
    let value = match route {
        // A presigned URL expires.
        _ if response.status() == StatusCode::TEMPORARY_REDIRECT => NO_STORE,
        // A warning is about this moment, such as an outage.
        _ if response.headers().contains_key(header::WARNING) => NO_CACHE,
        Route::Blob { repository, .. } => scope(call, repository, response).of_blob(),
        Route::Manifest { repository, reference: ManifestReference::Digest(_) } => {
            scope(call, repository, response).of_manifest()
        }
        _ => NO_CACHE,
    };
    response.headers_mut().insert(header::CACHE_CONTROL, value);
}

/// Keeps caches from storing the failure of a pull: the content may be pushed in a moment.
pub(crate) fn forbid(
    call: &HandlerContext<'_>,
    route: &Route,
    refusal: HttpRefusal,
) -> HttpRefusal {
    if is_pull(call, route) { refusal.header(header::CACHE_CONTROL, NO_STORE) } else { refusal }
}

fn scope(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    response: &Response,
) -> CacheScope {
    if !is_public(call, repository, response) {
        CacheScope::Private
    } else if !call.headers().contains_key(header::AUTHORIZATION) {
        CacheScope::Public
    } else if call.access.challenges().are_any() {
        CacheScope::Unstated
    } else {
        // This registry has no logins, so the credentials are for a proxy that restricts access.
        CacheScope::Private
    }
}

fn is_pull(call: &HandlerContext<'_>, route: &Route) -> bool {
    let is_content = matches!(
        route,
        Route::Blob { .. }
            | Route::Manifest { .. }
            | Route::Tags { .. }
            | Route::Referrers { .. }
            | Route::Catalog
    );
    is_content && matches!(*call.method(), Method::GET | Method::HEAD)
}

/// Returns whether every client would get this response. A browser's may renew its session cookie,
/// and a `Location` may be signed for its client. The owners of a project can make it private at any
/// time, and cannot purge a CDN.
fn is_public(call: &HandlerContext<'_>, repository: &RepositoryName, response: &Response) -> bool {
    let policy = call.access.policy();
    let repository = repository.as_str();
    let read = RequestedAction { action: RepositoryAction::Read, repository, reference: None };
    !policy.is_self_managed(repository)
        && policy.pull_policies(repository).is_empty()
        && policy.decide(&Identity::anonymous(), &call.permit.asked, &read).is_granted()
        && !call.headers().contains_key(header::COOKIE)
        && !response.headers().contains_key(header::LOCATION)
}
