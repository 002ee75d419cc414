//! The client that pushes to a registry of any kind (distribution-spec, "Push" and "Content
//! Management").

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::TryStreamExt as _;
use http::{
    Method, StatusCode,
    header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE},
};
use reqwest::{Body, RequestBuilder, Response};
use tokio::time::timeout;
use zot_config::{
    Secret,
    extensions::{ReplicationAction, ReplicationTarget, SyncRegistry},
};
use zot_contract::BlobBody;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use super::{PeerError, PeerRequests};
use crate::upstream::{
    InvalidUpstreamRegistry,
    client::read_body,
    host::{DIGEST, sent_on},
    repository::MANIFEST_BYTES_MAX,
    request::MANIFESTS,
};

/// How long a response may take.
const PATIENCE: Duration = Duration::from_secs(60);
/// How long an upload may take no bytes. Registries check a large blob before they respond.
const STALLED_MAX: Duration = Duration::from_secs(5 * 60);
/// The longest upload of one blob.
const UPLOAD_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The client for a target.
#[derive(Debug)]
pub struct TargetClient(PeerRequests);

impl TargetClient {
    /// Makes the client for a target of the configuration.
    ///
    /// # Errors
    /// Its URL or its certificates cannot be used.
    pub fn new(
        target: &ReplicationTarget,
        credentials: Option<&Path>,
    ) -> Result<Self, InvalidUpstreamRegistry> {
        let config = SyncRegistry {
            urls: vec![Secret::new(&target.url)],
            tls_verify: target.tls_verify,
            cert_dir: target.cert_dir.clone(),
            trusted_token_hosts: target.trusted_token_hosts.clone(),
            credential_helper: target.credential_helper,
            // It includes the time for the request's body.
            response_header_timeout: UPLOAD_MAX,
            ..SyncRegistry::default()
        };
        let deletes = target.actions.contains(&ReplicationAction::Delete);
        let actions = if deletes { "pull,push,delete" } else { "pull,push" };
        PeerRequests::new(&config, credentials, actions).map(Self)
    }

    /// Returns the digest that a tag or a digest leads to there, if it exists.
    pub async fn digest(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<Digest>, PeerError> {
        let path = format!("manifests/{reference}");
        let accept = |request: RequestBuilder| request.header(ACCEPT, MANIFESTS);
        let Some(answer) = self.find(Method::HEAD, repository, &path, accept).await? else {
            return Ok(None);
        };
        let announced =
            answer.headers().get(DIGEST).and_then(|value| value.to_str().ok()?.parse().ok());
        match (announced, reference) {
            (_, ManifestReference::Digest(digest)) => Ok(Some(*digest)),
            (Some(announced), _) => Ok(Some(announced)),
            (None, ManifestReference::Tag(tag)) => {
                Ok(self.manifest(repository, tag).await?.map(|bytes| Digest::sha256(&bytes)))
            }
        }
    }

    /// Returns the manifest of a tag there, if it exists.
    pub async fn manifest(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<Option<Bytes>, PeerError> {
        let accept = |request: RequestBuilder| request.header(ACCEPT, MANIFESTS);
        match self.find(Method::GET, repository, &format!("manifests/{tag}"), accept).await? {
            Some(answer) => Ok(Some(read_body(answer, MANIFEST_BYTES_MAX).await?)),
            None => Ok(None),
        }
    }

    /// Whether the repository there has a blob.
    pub async fn has_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, PeerError> {
        let answer =
            self.send(Method::HEAD, repository, &format!("blobs/{digest}"), |it| it).await?;
        match answer.status() {
            StatusCode::NOT_FOUND => Ok(false),
            // It names the store that has the bytes.
            status if status.is_redirection() => Ok(true),
            _ => self.0.succeeded(answer, repository.as_str()).await.map(|_| true),
        }
    }

    /// Uploads a blob in one request.
    pub async fn put_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        blob: BlobBody,
    ) -> Result<(), PeerError> {
        let (requests, name) = (&self.0, repository.as_str());
        let empty = |request: RequestBuilder| request.header(CONTENT_LENGTH, 0);
        let opened = self.send(Method::POST, repository, "blobs/uploads/", empty).await?;
        let opened = requests.succeeded(opened, name).await?;
        let mut url = sent_on(opened.url(), opened.headers())?;
        url.query_pairs_mut().append_pair("digest", &digest.to_string());
        // The body cannot be sent twice, and the request before has logged in.
        let shown = requests.authorization(&url, name).await?;
        let (size, has_moved) = (blob.size, Arc::new(AtomicBool::new(false)));
        let moves = Arc::clone(&has_moved);
        let bytes = blob.in_memory().inspect_ok(move |_| moves.store(true, Ordering::Relaxed));
        let request = requests.request(Method::PUT, &url, shown.as_ref()).await?;
        let request = request.header(CONTENT_TYPE, "application/octet-stream");
        let request = request.header(CONTENT_LENGTH, size).body(Body::wrap_stream(bytes));
        let mut sending = std::pin::pin!(requests.answer(request));
        loop {
            match timeout(STALLED_MAX, &mut sending).await {
                // Proxies close the connection of a blob that is too large for them. Others may pass.
                Ok(Err(error)) => return Err(PeerError::Failed(error.to_string())),
                Ok(Ok(answer)) => return requests.succeeded(answer, name).await.map(drop),
                Err(_) if has_moved.swap(false, Ordering::Relaxed) => {}
                Err(_) => return Err(self.silent()),
            }
        }
    }

    /// Pushes a manifest. Returns whether the registry lists it among the referrers of its subject.
    pub async fn put_manifest(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        media_type: &str,
        bytes: &Bytes,
    ) -> Result<bool, PeerError> {
        let body =
            |request: RequestBuilder| request.header(CONTENT_TYPE, media_type).body(bytes.clone());
        let answer =
            self.send(Method::PUT, repository, &format!("manifests/{reference}"), body).await?;
        Ok(self
            .0
            .succeeded(answer, repository.as_str())
            .await?
            .headers()
            .contains_key("oci-subject"))
    }

    /// Deletes a tag or a manifest, if it exists. Returns false if the registry deletes no tags.
    pub async fn delete(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<bool, PeerError> {
        let path = format!("manifests/{reference}");
        let answer = self.send(Method::DELETE, repository, &path, |request| request).await?;
        match (answer.status(), reference) {
            (StatusCode::NOT_FOUND, _) => Ok(true),
            (
                StatusCode::BAD_REQUEST | StatusCode::METHOD_NOT_ALLOWED,
                ManifestReference::Tag(_),
            ) => Ok(false),
            _ => self.0.succeeded(answer, repository.as_str()).await.map(|_| true),
        }
    }

    /// Returns the successful response to a request, or nothing after a 404.
    async fn find(
        &self,
        method: Method,
        repository: &RepositoryName,
        path: &str,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Option<Response>, PeerError> {
        let answer = self.send(method, repository, path, describe).await?;
        if answer.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.0.succeeded(answer, repository.as_str()).await.map(Some)
    }

    async fn send(
        &self,
        method: Method,
        repository: &RepositoryName,
        path: &str,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Response, PeerError> {
        let url = self.0.url(repository.as_str(), path)?;
        // The limit of a request includes the body of its response.
        let describe = |request| describe(request).timeout(PATIENCE);
        let sending = self.0.send((method, &url), repository.as_str(), describe);
        timeout(PATIENCE * 2, sending).await.unwrap_or_else(|_| Err(self.silent()))
    }

    fn silent(&self) -> PeerError {
        PeerError::unreachable(format!("{} does not answer", self.0.host()))
    }
}
