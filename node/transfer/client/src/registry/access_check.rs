//! Asks an upstream whether a client may read a repository (`clientCredentials`).
//!
//! A check goes to the upstream itself, never to a mirror. It neither starts nor obeys a backoff,
//! so that one client's wrong password does not affect the others.

use http::{StatusCode, header::CONTENT_TYPE};
use reqwest::Response;
use tokio::time::timeout_at;
use zot_contract::{UpstreamAccess, UpstreamProbe};
use zot_oci::ManifestKind;

use super::repository::{RemoteRepository, read_manifest};
use crate::{
    deadlines::{CLIENT_TIMEOUT, RequestDeadlines},
    error::PeerError,
    host::{DIGEST, RegistryHost, is_temporary},
    host_failure::{HostFailure, HostFailureScope},
    request::RequestKind,
};

impl RemoteRepository {
    /// Requests `probe` with the credentials of this source.
    pub async fn check_access(&self, probe: &UpstreamProbe) -> Result<UpstreamAccess, PeerError> {
        let Some(host) = self.registry.hosts.last() else { return Ok(UpstreamAccess::Denied) };
        let (kind, path) = match probe {
            UpstreamProbe::Manifest(reference) => {
                (RequestKind::Manifest, format!("manifests/{reference}"))
            }
            UpstreamProbe::Blob(digest) => (RequestKind::Blob, format!("blobs/{digest}")),
            UpstreamProbe::Tags => (RequestKind::Tags, "tags/list?n=1".to_owned()),
        };
        let deadlines = RequestDeadlines::new(CLIENT_TIMEOUT, false);
        // HEAD does not count as a pull, but some registries refuse it, with any status.
        if kind != RequestKind::Tags {
            match self.send_probe(host, RequestKind::Digest, &path, deadlines).await? {
                Some(response) if is_served(&response, kind) => return Ok(UpstreamAccess::Granted),
                Some(response) if is_busy(response.status()) => {
                    return Err(failure(host, &response));
                }
                Some(response) if response.status() != StatusCode::UNAUTHORIZED => {}
                Some(_) | None => return Ok(UpstreamAccess::Denied),
            }
        }
        let Some(response) = self.send_probe(host, kind, &path, deadlines).await? else {
            return Ok(UpstreamAccess::Denied);
        };
        match (response.status(), probe) {
            _ if is_served(&response, kind) => Ok(UpstreamAccess::Granted),
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => Ok(UpstreamAccess::Denied),
            (StatusCode::NOT_FOUND, _) => Ok(UpstreamAccess::NotFound),
            // Only the body shows whether it is a manifest.
            (StatusCode::OK, UpstreamProbe::Manifest(reference)) => {
                let unexpected = failure(host, &response);
                match timeout_at(deadlines.until, read_manifest(response, reference)).await {
                    Ok(Ok(read)) if ManifestKind::of(&read.info.media_type).is_some() => {
                        Ok(UpstreamAccess::Granted)
                    }
                    _ => Err(unexpected),
                }
            }
            _ => Err(failure(host, &response)),
        }
    }

    /// Returns the final response, or `None` if the login failed.
    async fn send_probe(
        &self,
        host: &RegistryHost,
        kind: RequestKind,
        path: &str,
        deadlines: RequestDeadlines,
    ) -> Result<Option<Response>, PeerError> {
        let request = self.request(kind, path.to_owned(), deadlines);
        let _turn = host.admit(&request).await?;
        let sent = timeout_at(deadlines.until, host.follow(&request)).await;
        let sent = sent.map_err(|_| PeerError::failed("an access check timed out"))?;
        host.count(sent.as_ref().ok());
        match sent {
            Ok(response) => Ok(Some(response)),
            Err(failed) if failed.is_refusal() => Ok(None),
            // The token service issues no token for the repository.
            Err(failed) if failed.failure.is_absent_or_denied() => Ok(None),
            Err(failed) => Err(failed.for_one_client()),
        }
    }
}

fn is_busy(status: StatusCode) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS || is_temporary(status)
}

/// The failure of a check whose response neither grants nor denies access.
fn failure(host: &RegistryHost, response: &Response) -> PeerError {
    let name = host.name();
    let status = response.status();
    let reason = format!("{name} responds to an access check with {status}, without the content");
    HostFailure::from_response(HostFailureScope::Kind, response.headers(), reason).for_one_client()
}

/// Whether a response has the requested resource. The login page of a proxy has the status 200 too.
fn is_served(response: &Response, kind: RequestKind) -> bool {
    let headers = response.headers();
    let media_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = media_type.unwrap_or_default();
    let is_content = headers.contains_key(DIGEST)
        || match kind {
            RequestKind::Tags => media_type.contains("json"),
            RequestKind::Blob => media_type.contains("octet-stream"),
            _ => media_type.parse().is_ok_and(|parsed| ManifestKind::of(&parsed).is_some()),
        };
    response.status() == StatusCode::OK && is_content
}
