//! Asks an upstream whether a client may read a repository (`clientCredentials`).
//!
//! A check goes to the upstream itself, never to a mirror. It neither starts nor obeys a backoff,
//! so that one client's wrong password does not affect the others.

use http::{StatusCode, header::CONTENT_TYPE};
use reqwest::Response;
use tokio::time::timeout_at;
use zot_contract::{CallContext, RegistryError, UpstreamAccess, UpstreamProbe};
use zot_oci::{ManifestKind, RepositoryName};

use super::{
    CLIENT_PATIENCE, Sources, UpstreamDeadlines, UpstreamRepository,
    host::{DIGEST, UpstreamHost, is_passing},
    host_failure::{HostFailure, HostFailureScope},
    repository::read_manifest,
    request::UpstreamRequestKind,
};
use crate::failure::UpstreamFailure;

/// Requests `probe` from the private upstream among the `sources` of a client's call.
pub(crate) async fn check_access(
    sources: Option<Sources>,
    repository: &RepositoryName,
    probe: &UpstreamProbe,
) -> Result<UpstreamAccess, RegistryError> {
    let source = sources.as_deref().unwrap_or_default().first();
    let checked = match source.filter(|source| source.trail.login().is_some()) {
        Some(source) => source.check_access(probe).await,
        None => Err(UpstreamFailure::unavailable(format!(
            "this node has no enabled upstream with `clientCredentials` for {repository}"
        ))),
    };
    checked.map_err(|failure| failure.into_error(|| RegistryError::internal("no response")))
}

impl UpstreamRepository {
    /// Returns the source with the credentials for a call, if the call may use it.
    ///
    /// A call with a client's credentials uses only private upstreams, and other calls of clients
    /// use none. This registry's own calls use its own credentials.
    pub(crate) fn for_call(self, cx: &CallContext) -> Option<Self> {
        match (&cx.upstream_login, self.upstream.is_private) {
            (Some(login), true) => Some(Self { trail: self.trail.with_login(login), ..self }),
            (Some(_), false) => None,
            (None, is_private) => (!is_private || cx.is_internal).then_some(self),
        }
    }

    /// Requests `probe` with the credentials of this source.
    async fn check_access(&self, probe: &UpstreamProbe) -> Result<UpstreamAccess, UpstreamFailure> {
        let Some(host) = self.upstream.hosts.last() else { return Ok(UpstreamAccess::Denied) };
        let (kind, path) = match probe {
            UpstreamProbe::Manifest(reference) => {
                (UpstreamRequestKind::Manifest, format!("manifests/{reference}"))
            }
            UpstreamProbe::Blob(digest) => (UpstreamRequestKind::Blob, format!("blobs/{digest}")),
            UpstreamProbe::Tags => (UpstreamRequestKind::Tags, "tags/list?n=1".to_owned()),
        };
        let deadlines = UpstreamDeadlines::new(CLIENT_PATIENCE, false);
        // HEAD does not count as a pull, but some registries refuse it, with any status.
        if kind != UpstreamRequestKind::Tags {
            match self.send_probe(host, UpstreamRequestKind::Digest, &path, deadlines).await? {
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
        host: &UpstreamHost,
        kind: UpstreamRequestKind,
        path: &str,
        deadlines: UpstreamDeadlines,
    ) -> Result<Option<Response>, UpstreamFailure> {
        let request = self.question(kind, path.to_owned(), deadlines);
        let sent = timeout_at(deadlines.until, host.follow(&request)).await;
        let sent = sent.map_err(|_| UpstreamFailure::unavailable("an access check timed out"))?;
        host.count(sent.as_ref().ok());
        match sent {
            Ok(response) => Ok(Some(response)),
            Err(failed) if failed.is_refusal() => Ok(None),
            // The token service issues no token for the repository.
            Err(failed) if matches!(failed.failure, UpstreamFailure::Absent) => Ok(None),
            Err(failed) => Err(failed.for_one_client()),
        }
    }
}

fn is_busy(status: StatusCode) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS || is_passing(status)
}

/// The failure of a check whose response neither grants nor denies access.
fn failure(host: &UpstreamHost, response: &Response) -> UpstreamFailure {
    let (name, status) = (host.name(), response.status());
    let reason = format!("{name} responds to an access check with {status}, without the content");
    HostFailure::from_response(HostFailureScope::Kind, response.headers(), reason).for_one_client()
}

/// Whether a response has the requested resource. The login page of a proxy has the status 200 too.
fn is_served(response: &Response, kind: UpstreamRequestKind) -> bool {
    let headers = response.headers();
    let media_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = media_type.unwrap_or_default();
    let is_content = headers.contains_key(DIGEST)
        || match kind {
            UpstreamRequestKind::Tags => media_type.contains("json"),
            UpstreamRequestKind::Blob => media_type.contains("octet-stream"),
            _ => media_type.parse().is_ok_and(|parsed| ManifestKind::of(&parsed).is_some()),
        };
    response.status() == StatusCode::OK && is_content
}
