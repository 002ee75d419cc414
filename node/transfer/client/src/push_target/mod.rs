//! The client that pushes to a registry of any kind (distribution-spec, "Push" and "Content
//! Management").

mod upload;

use std::{path::Path, time::Duration};

use bytes::Bytes;
use http::{
    Method, StatusCode,
    header::{ACCEPT, CONTENT_TYPE},
};
use reqwest::{RequestBuilder, Response};
use tokio::time::{Instant, timeout};
use url::Url;
use zot_config::{
    Secret,
    extensions::{ReplicationTarget, SyncRegistry},
};
use zot_contract::StoredManifest;
use zot_oci::{
    Digest, DigestAlgorithm, ManifestKind, ManifestReference, MediaType, RepositoryName, Tag,
};

pub use self::upload::OutgoingBlob;
use self::upload::TargetUploads;
use crate::{
    connection::InvalidRegistry, direct::DirectRequests, error::PeerError, host::DIGEST,
    login::AuthChallenge, pager::read_list, registry::read_manifest, request::MANIFESTS,
};

/// How long a response may take.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The longest upload of one blob.
const UPLOAD_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// The actions of tokens. Quay refuses a scope with `delete`.
const PUSH_ACTIONS: &str = "pull,push";

/// The client for a target.
#[derive(Debug)]
pub struct TargetClient {
    requests: DirectRequests,
    uploads: TargetUploads,
}

/// The state of a tag or a manifest at a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetState {
    /// It does not exist.
    Absent,
    /// It leads to this manifest.
    Present(Digest),
    /// It exists, but a policy bars it (412). Harbor does so for vulnerable images, and still accepts
    /// pushes.
    Barred,
    /// The target refuses to say.
    Unknown,
}

impl TargetClient {
    /// Makes the client for a target of the configuration.
    ///
    /// # Errors
    /// Its URL or its certificates cannot be used.
    pub fn new(
        target: &ReplicationTarget,
        credentials: Option<&Path>,
    ) -> Result<Self, InvalidRegistry> {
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
        let requests = DirectRequests::new(&config, credentials, PUSH_ACTIONS)?;
        Ok(Self { requests, uploads: TargetUploads::default() })
    }

    /// Returns the state of a tag or a manifest.
    pub async fn state(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<TargetState, PeerError> {
        Ok(self.state_and_kind(repository, reference).await?.0)
    }

    /// Returns the state of a tag or a manifest, and its kind if the target names that.
    pub async fn state_and_kind(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<(TargetState, Option<ManifestKind>), PeerError> {
        let path = format!("manifests/{reference}");
        let response = self.send(Method::HEAD, repository, &path, accept_manifests).await?;
        let status = response.status();
        let Some(response) = self.unless_refused(response, repository).await? else {
            let state = match status {
                StatusCode::NOT_FOUND => TargetState::Absent,
                StatusCode::PRECONDITION_FAILED => TargetState::Barred,
                _ => TargetState::Unknown,
            };
            return Ok((state, None));
        };
        let media_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let kind = media_type.and_then(|it| ManifestKind::of(&it.parse::<MediaType>().ok()?));
        let announced =
            response.headers().get(DIGEST).and_then(|value| value.to_str().ok()?.parse().ok());
        let digest = match (announced, reference) {
            (_, ManifestReference::Digest(digest)) => Some(*digest),
            (Some(announced), _) => Some(announced),
            (None, _) => self.manifest(repository, reference).await?.map(|it| it.info.digest),
        };
        Ok((digest.map_or(TargetState::Absent, TargetState::Present), kind))
    }

    /// Returns a manifest, if it exists.
    pub async fn manifest(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<StoredManifest>, PeerError> {
        let path = format!("manifests/{reference}");
        match self.get(repository, &path, accept_manifests).await? {
            Some(response) => Ok(Some(read_manifest(response, reference).await?)),
            None => Ok(None),
        }
    }

    /// Returns all tags of a repository.
    pub async fn tags(&self, repository: &RepositoryName) -> Result<Vec<Tag>, PeerError> {
        let get = |path: String| async move {
            let response = self.get(repository, &path, |it| it).await?;
            Ok((response.ok_or(PeerError::Absent)?, Instant::now() + TIMEOUT))
        };
        match read_list("tags/list", false, get).await {
            Err(PeerError::Absent) => Ok(Vec::new()),
            listed => Ok(listed?.iter().filter_map(|tag| tag.parse().ok()).collect()),
        }
    }

    /// Whether the target has the referrers API. The header `OCI-Subject` is no proof: registries
    /// without the API send it too.
    pub async fn lists_referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
    ) -> Result<bool, PeerError> {
        let path = format!("referrers/{subject}");
        let response = self.send(Method::GET, repository, &path, |it| it).await?;
        if response.status() == StatusCode::INTERNAL_SERVER_ERROR {
            return self.accepted(response, repository).await.map(|_| false);
        }
        let response = self.unless_refused(response, repository).await?;
        let media_type =
            response.as_ref().and_then(|response| response.headers().get(CONTENT_TYPE));
        Ok(media_type.is_some_and(|it| it.to_str().is_ok_and(|it| it.contains("json"))))
    }

    /// Returns whether a repository has a blob, or `None` if the target refuses to say.
    pub async fn has_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<bool>, PeerError> {
        let response =
            self.send(Method::HEAD, repository, &format!("blobs/{digest}"), |it| it).await?;
        let status = response.status();
        // A redirect names the store that has the bytes.
        if !status.is_redirection() && self.unless_refused(response, repository).await?.is_none() {
            return Ok((status == StatusCode::NOT_FOUND).then_some(false));
        }
        self.uploads.mountable.lock().put(*digest, repository.clone());
        Ok(Some(true))
    }

    /// Pushes a manifest by its digest, or under a tag.
    pub async fn put_manifest(
        &self,
        repository: &RepositoryName,
        (digest, tag): (Digest, Option<&Tag>),
        media_type: &str,
        bytes: &Bytes,
    ) -> Result<(), PeerError> {
        let put = async |reference: String| {
            let path = format!("manifests/{reference}");
            let body = |it: RequestBuilder| it.header(CONTENT_TYPE, media_type).body(bytes.clone());
            let response = self.send(Method::PUT, repository, &path, body).await?;
            self.accepted(response, repository).await.map(drop)
        };
        let Some(tag) = tag else { return put(digest.to_string()).await };
        // A push by tag gets a SHA-256 digest. Older registries ignore the parameter.
        if digest.algorithm() != DigestAlgorithm::Sha256 {
            put(format!("{digest}?tag={tag}")).await?;
            if self.state(repository, &tag.clone().into()).await? == TargetState::Present(digest) {
                return Ok(());
            }
        }
        put(tag.to_string()).await
    }

    /// Deletes a tag or a manifest, if it exists. Returns false if the registry deletes no tags.
    pub async fn delete(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<bool, PeerError> {
        let url = self.requests.url(repository.as_str(), &format!("manifests/{reference}"))?;
        let mut response = self.send_to((Method::DELETE, &url), repository, |it| it).await?;
        if matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            // Registries want `delete` or `*`. IBM's wants `delete` without saying so.
            let actions = AuthChallenge::actions(response.headers(), repository.as_str());
            let actions = actions.unwrap_or_else(|| format!("{PUSH_ACTIONS},delete"));
            let scope = format!("repository:{repository}:{actions}");
            response =
                self.send_scoped((Method::DELETE, &url), repository, &scope, |it| it).await?;
        }
        match (response.status().as_u16(), reference) {
            (404, _) => Ok(true),
            (400 | 405, ManifestReference::Tag(_)) => Ok(false),
            (401 | 403 | 405, _) => {
                self.requests.succeeded(response, repository.as_str()).await.map(|_| true).map_err(
                    |error| {
                        PeerError::failed(format!(
                            "{error}; if the target allows no deletions, remove `delete` from its `actions`"
                        ))
                    },
                )
            }
            _ => self.accepted(response, repository).await.map(|_| true),
        }
    }

    /// Returns a successful response about one blob or manifest. Its refusal says nothing about
    /// others: registries respond with 403 for an immutable tag or an exceeded quota.
    async fn accepted(
        &self,
        response: Response,
        repository: &RepositoryName,
    ) -> Result<Response, PeerError> {
        let is_forbidden = response.status() == StatusCode::FORBIDDEN;
        self.requests.succeeded(response, repository.as_str()).await.map_err(|error| match error {
            PeerError::Denied(reason) if is_forbidden => PeerError::failed(format!(
                "{reason}, or check the target's immutable tags and quotas"
            )),
            error => error,
        })
    }

    /// Returns a successful response, or `None` for any other unless the target is unavailable.
    async fn unless_refused(
        &self,
        response: Response,
        repository: &RepositoryName,
    ) -> Result<Option<Response>, PeerError> {
        match self.requests.succeeded(response, repository.as_str()).await {
            Err(error @ PeerError::Unreachable { .. }) => Err(error),
            response => Ok(response.ok()),
        }
    }

    /// Returns the successful response to a GET, or nothing after a 404.
    async fn get(
        &self,
        repository: &RepositoryName,
        path: &str,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Option<Response>, PeerError> {
        let response = self.send(Method::GET, repository, path, describe).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.accepted(response, repository).await.map(Some)
    }

    async fn send(
        &self,
        method: Method,
        repository: &RepositoryName,
        path: &str,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Response, PeerError> {
        let url = self.requests.url(repository.as_str(), path)?;
        self.send_to((method, &url), repository, describe).await
    }

    async fn send_to(
        &self,
        request: (Method, &Url),
        repository: &RepositoryName,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Response, PeerError> {
        // The limit of a request includes the body of its response.
        let describe = |request| describe(request).timeout(TIMEOUT);
        let sending = self.requests.send(request, repository.as_str(), describe);
        timeout(TIMEOUT * 2, sending).await.unwrap_or_else(|_| Err(self.silent()))
    }

    /// Sends a request with a token for other `scopes`, or with the usual credentials if the target
    /// issues no such token.
    async fn send_scoped(
        &self,
        (method, url): (Method, &Url),
        repository: &RepositoryName,
        scopes: &str,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Response, PeerError> {
        let requests = &self.requests;
        let login = requests.logins.at(url);
        let token = timeout(TIMEOUT, login.token_for(&requests.client, scopes)).await;
        let Ok(Ok(Some(token))) = token else {
            return self.send_to((method, url), repository, describe).await;
        };
        let request = describe(requests.request(method, url, Some(&token)).await?);
        let response = requests.send_once(request.timeout(TIMEOUT)).await?;
        if login.may_renew(response.status(), Some(&token)) {
            login.forget(scopes);
        }
        Ok(response)
    }

    fn silent(&self) -> PeerError {
        PeerError::unreachable(format!("{} does not respond", self.requests.host()))
    }
}

fn accept_manifests(request: RequestBuilder) -> RequestBuilder {
    request.header(ACCEPT, MANIFESTS)
}
