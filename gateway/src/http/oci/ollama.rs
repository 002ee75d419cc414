//! Ollama's departures from the distribution specification. It does not resolve the relative URL of
//! an upload, needs `Location` with every blob, and logs in only at a token endpoint on the same
//! host.

use axum::{
    http::{HeaderMap, HeaderName, StatusCode, header, request::Parts},
    response::Response,
};
use zot_auth::{AuthService, ClientPeer, authn::Credentials};
use zot_contract::{BlobBody, DigestCheck};
use zot_oci::{Digest, RepositoryName};

use super::blob_body::RequestedBlob;
use crate::http::{
    access::sender::SIGNATURE,
    context::{GatewayOptions, HandlerContext},
    error::HttpRefusal,
    header::{NO_STORE, OCTET_STREAM, value},
    response::render::{describe_blob, response},
    route::Route,
    uri::host::origin,
};

/// The header that Ollama prefers to `Location`, which therefore stays relative.
const UPLOAD_LOCATION: HeaderName = HeaderName::from_static("docker-upload-location");

fn has_agent(headers: &HeaderMap, prefix: &str) -> bool {
    let agent = headers.get(header::USER_AGENT);
    agent.is_some_and(|agent| agent.as_bytes().starts_with(prefix.as_bytes()))
}

/// The token endpoint for the client, if it is Ollama. Without public keys, it only explains what is
/// missing, so a configured token service takes precedence.
pub(crate) fn realm(
    head: &Parts,
    peer: &ClientPeer,
    access: &AuthService,
    options: &GatewayOptions,
) -> Option<String> {
    // Models with tensor layers are transferred by `ollama-transfer/`.
    if !has_agent(&head.headers, "ollama")
        || access.public_keys().is_none() && access.challenges().bearer.is_some()
    {
        return None;
    }
    Some(format!("{}{}", origin(head, peer.tls.is_some(), &options.external_url)?, Route::Token))
}

/// Adds the absolute URL to Ollama's response about an upload.
pub(crate) fn locate_upload(call: &HandlerContext<'_>, mut response: Response) -> Response {
    if has_agent(call.headers(), "ollama/")
        && let Some(path) = response.headers().get(header::LOCATION)
        && let Ok(path) = path.to_str()
        && let Some(origin) =
            origin(call.head, call.permit.asked.peer.tls.is_some(), &call.options.external_url)
    {
        let url = value(format!("{origin}{path}"));
        response.headers_mut().insert(UPLOAD_LOCATION, url);
    }
    response
}

/// Whether Ollama requests a blob to learn the URL of its ranges.
pub(crate) fn wants_location(headers: &HeaderMap) -> bool {
    has_agent(headers, "ollama/") && !headers.contains_key(header::RANGE)
}

/// `GET /v2/<name>/blobs/<digest>` for Ollama. It is never redirected: Ollama would keep using a
/// presigned URL after it expires.
pub(crate) async fn get_blob(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<Response, HttpRefusal> {
    let read = call.registry.read_blob(call.cx, repository, digest, None);
    let (blob, check) = DigestCheck::observe(digest, read).await;
    let blob @ BlobBody { size, .. } = blob?;
    let mut url = Route::Blob { repository: repository.clone(), digest: *digest }.to_string();
    if let Ok(Some(Credentials::Bearer(token))) = Credentials::of(call.headers())
        && let Some(keys) = call.access.public_keys()
        && let Some(signature) = keys.sign_download(&token, &url)
    {
        url = format!("{url}?{SIGNATURE}={}", signature.reveal());
    }
    let mut response = response(
        StatusCode::OK,
        RequestedBlob::new(call, repository, digest).full_body(blob, check)?,
    );
    let headers = response.headers_mut();
    describe_blob(headers, digest, OCTET_STREAM);
    headers.insert(header::CONTENT_LENGTH, size.into());
    headers.insert(header::LOCATION, value(url));
    headers.insert(header::CACHE_CONTROL, NO_STORE);
    Ok(response)
}
