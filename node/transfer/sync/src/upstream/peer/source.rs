//! The client for a registry whose images `zot migrate` copies.

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use http::{
    Method, StatusCode,
    header::{ACCEPT, CONTENT_TYPE},
};
use tokio::time::timeout_at;
use zot_config::extensions::SyncRegistry;
use zot_contract::{BoxError, StoredManifest};
use zot_oci::{Descriptor, Digest, ManifestReference, RepositoryName};

use super::{PeerError, PeerRequests};
use crate::{
    failure::UpstreamFailure,
    upstream::{
        CacheChain, InvalidUpstreamRegistry, UpstreamDeadlines, UpstreamRegistry,
        UpstreamRepository,
        repository::{SCHEMA_1, read_manifest},
        request::{MANIFESTS, UpstreamRequestKind},
    },
};

/// The response to a request for a manifest.
#[derive(Debug)]
pub enum SourceManifest {
    /// The manifest.
    Found(Box<StoredManifest>),
    /// It has Docker's schema 1.
    Schema1,
    /// The registry does not have it.
    Absent,
}

/// A blob that is being downloaded.
pub struct SourceBlob {
    /// Its size, if the registry sends it.
    pub size: Option<u64>,
    /// Its bytes.
    pub bytes: BoxStream<'static, Result<Bytes, BoxError>>,
}

/// Reads any registry. Failed requests are repeated for a while.
#[derive(Debug)]
pub struct SourceClient {
    upstream: Arc<UpstreamRegistry>,
    /// For requests whose status matters.
    requests: PeerRequests,
}

impl SourceClient {
    /// Makes the client for the first URL of `config`.
    ///
    /// # Errors
    /// Its URL or its certificates cannot be used.
    pub fn new(
        config: &SyncRegistry,
        credentials: Option<&Path>,
    ) -> Result<Self, InvalidUpstreamRegistry> {
        let upstream = Arc::new(UpstreamRegistry::new(config, credentials)?);
        Ok(Self { upstream, requests: PeerRequests::new(config, credentials, "pull")? })
    }

    /// Returns the registry's host, with the port if that is not the default.
    pub fn host(&self) -> &str {
        &self.upstream.name
    }

    fn source(&self, name: &RepositoryName) -> Result<UpstreamRepository, PeerError> {
        self.upstream.source_of(name.clone(), &CacheChain::of_copies()).ok_or(PeerError::Absent)
    }

    /// Lists the repositories, including those whose names are not valid here.
    pub async fn repositories(&self) -> Result<Vec<String>, PeerError> {
        let trail = CacheChain::of_copies();
        Ok(self.upstream.list(UpstreamRequestKind::Repositories, "", "_catalog", &trail).await?)
    }

    /// Lists the tags of a repository, including those that are not valid here.
    pub async fn tags(&self, name: &RepositoryName) -> Result<Vec<String>, PeerError> {
        let source = self.source(name)?;
        let (kind, name) = (UpstreamRequestKind::Tags, source.name.as_str());
        match self.upstream.list(kind, name, "tags/list", &source.trail).await {
            Err(UpstreamFailure::Absent) => {}
            listed => return Ok(listed?),
        }
        self.confirm_absence(name, "tags/list", "application/json").await?;
        Err(PeerError::Absent)
    }

    /// Fails unless the response for a path is 404. The client of the pull-through cache takes
    /// refusals for absence too, and a migration would then lose what the source withholds.
    async fn confirm_absence(&self, name: &str, path: &str, accept: &str) -> Result<(), PeerError> {
        let url = self.requests.url(name, path)?;
        let response =
            self.requests.send((Method::GET, &url), name, |it| it.header(ACCEPT, accept));
        match response.await?.status() {
            StatusCode::NOT_FOUND => Ok(()),
            status => Err(PeerError::Denied(format!(
                "{} does not serve {name}/{path} ({status}): check the account in `--credentials`, its permissions, and the source's pull policies",
                self.host()
            ))),
        }
    }

    /// Returns the digest of a manifest, if the registry says it without sending the manifest.
    pub async fn digest(
        &self,
        name: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<Digest>, PeerError> {
        Ok(self.source(name)?.digest(reference, UpstreamDeadlines::scheduled()).await?)
    }

    /// Returns a manifest.
    pub async fn manifest(
        &self,
        name: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<SourceManifest, PeerError> {
        let (source, path) = (self.source(name)?, format!("manifests/{reference}"));
        let question =
            source.question(UpstreamRequestKind::Manifest, path, UpstreamDeadlines::scheduled());
        let response = match self.upstream.request(&question).await {
            Err(UpstreamFailure::Absent) => {
                self.confirm_absence(source.name.as_str(), &question.what, MANIFESTS).await?;
                return Ok(SourceManifest::Absent);
            }
            response => response?.0,
        };
        let media_type = response.headers().get(CONTENT_TYPE);
        if media_type.is_some_and(|it| it.as_bytes().starts_with(SCHEMA_1.as_bytes())) {
            return Ok(SourceManifest::Schema1);
        }
        let read =
            timeout_at(UpstreamDeadlines::scheduled().until, read_manifest(response, reference));
        Ok(SourceManifest::Found(Box::new(read.await.map_err(PeerError::failed)??)))
    }

    /// Returns the referrers of a manifest.
    pub async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Descriptor>, PeerError> {
        Ok(self.source(name)?.listed_referrers(subject, UpstreamDeadlines::scheduled()).await?)
    }

    /// Starts to download a blob, if the registry has it.
    pub async fn blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<SourceBlob>, PeerError> {
        let source = self.source(name)?;
        let stream = match source.blob(digest, 0).await {
            Err(UpstreamFailure::Absent) => return Ok(None),
            stream => stream?,
        };
        Ok(Some(SourceBlob {
            size: stream.size,
            bytes: stream.bytes.map_err(BoxError::from).boxed(),
        }))
    }
}
