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

use crate::http::{context::HandlerContext, error::HttpRefusal, route::Route};

/// The values for a blob: where everybody may read it, and elsewhere.
const BLOB: [&str; 2] =
    ["public, max-age=31536000, immutable", "private, max-age=31536000, immutable"];
/// The same for a manifest by digest. It expires sooner, so that the registry still sees pulls of
/// the image for retention, and a deletion reaches all clients.
const MANIFEST: [&str; 2] = ["public, max-age=3600, immutable", "private, max-age=3600, immutable"];
/// For tags and lists, which change.
const NO_CACHE: &str = "private, no-cache";
/// For presigned URLs, which expire, and for errors: the content may be pushed in a moment.
const NO_STORE: &str = "no-store";

/// Adds the header to the response of a pull, unless its handler has set one.
pub(crate) fn describe(call: &HandlerContext<'_>, route: &Route, response: &mut Response) {
    if !is_pull(call, route) || response.headers().contains_key(header::CACHE_CONTROL) {
        return;
    }
    let by_digest = |repository, [public, private]: [&'static str; 2]| {
        if is_public(call, repository, response) { public } else { private }
    };
    let value = match route {
        _ if response.status() == StatusCode::TEMPORARY_REDIRECT => NO_STORE,
        // A warning is about this moment, such as an outage.
        _ if response.headers().contains_key(header::WARNING) => NO_CACHE,
        Route::Blob { repository, .. } => by_digest(repository, BLOB),
        Route::Manifest { repository, reference: ManifestReference::Digest(_) } => {
            by_digest(repository, MANIFEST)
        }
        _ => NO_CACHE,
    };
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(value));
}

/// Keeps caches from storing the failure of a pull.
pub(crate) fn forbid(
    call: &HandlerContext<'_>,
    route: &Route,
    refusal: HttpRefusal,
) -> HttpRefusal {
    if is_pull(call, route) {
        refusal.header(header::CACHE_CONTROL, HeaderValue::from_static(NO_STORE))
    } else {
        refusal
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
