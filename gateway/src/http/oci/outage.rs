//! Pulls while the metadata database is unreachable: nodes then serve what they read last.

use axum::{
    http::{HeaderValue, Method, header},
    response::Response,
};
use zot_contract::{CallContext, RegistryError};
use zot_metrics::Counters;
use zot_oci::{Digest, ManifestReference, RepositoryName};

use super::{blobs, manifests, ollama};
use crate::http::{context::HandlerContext, error::HttpRefusal, header::NO_STORE};

static STALE_RESPONSES: Counters<0> = Counters::new(
    "zot_stale_responses_total",
    "Manifests and blobs that were served from memory, with a warning, because the metadata database was unreachable.",
    [],
);

const WARNING: HeaderValue = HeaderValue::from_static(
    "299 - \"the registry's database is unreachable: this response may be outdated\"",
);

/// The content that a `GET` or `HEAD` wants.
#[derive(Clone, Copy)]
pub(crate) enum PulledContent<'a> {
    Manifest(&'a ManifestReference),
    Blob(&'a Digest),
}

/// Serves a manifest or a blob. If no node reaches the database, the response may be stale.
pub(crate) async fn pull(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    content: PulledContent<'_>,
) -> Result<Response, HttpRefusal> {
    let skips_database = call.outages.skips_database(repository);
    if skips_database && let Some(stale) = serve_stale(call, repository, content).await {
        return Ok(stale);
    }
    match serve(call, repository, content).await {
        Err(refusal) if refusal.fault().is_some_and(RegistryError::is_database_outage) => {
            call.outages.note_failure(repository);
            let stale =
                if skips_database { None } else { serve_stale(call, repository, content).await };
            stale.ok_or(refusal)
        }
        served => {
            call.outages.note_success(repository);
            served
        }
    }
}

async fn serve_stale(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    content: PulledContent<'_>,
) -> Option<Response> {
    let cx = CallContext { allows_stale: true, ..call.cx.clone() };
    let call = HandlerContext { cx: &cx, outlet: call.outlet.clone(), ..*call };
    let mut response = Box::pin(serve(&call, repository, content)).await.ok()?;
    response.headers_mut().append(header::WARNING, WARNING);
    response.headers_mut().insert(header::CACHE_CONTROL, NO_STORE);
    STALE_RESPONSES.add([], 1);
    Some(response)
}

async fn serve(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    content: PulledContent<'_>,
) -> Result<Response, HttpRefusal> {
    match (content, call.method() == Method::HEAD) {
        (PulledContent::Manifest(name), false) => manifests::get(call, repository, name).await,
        (PulledContent::Manifest(name), true) => manifests::head(call, repository, name).await,
        (PulledContent::Blob(digest), false) if ollama::wants_location(call.headers()) => {
            ollama::get_blob(call, repository, digest).await
        }
        (PulledContent::Blob(digest), false) => blobs::get(call, repository, digest).await,
        (PulledContent::Blob(digest), true) => blobs::head(call, repository, digest).await,
    }
}
