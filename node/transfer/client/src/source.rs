//! The client for a registry whose images `zot migrate` copies.

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use http::header::CONTENT_TYPE;
use tokio::time::timeout_at;
use zot_config::extensions::SyncRegistry;
use zot_contract::{BoxError, StoredManifest};
use zot_oci::{Descriptor, Digest, ManifestReference, RepositoryName};

use crate::{
    cache_chain::CacheChain,
    connection::InvalidRegistry,
    deadlines::RequestDeadlines,
    error::PeerError,
    registry::{RegistryClient, RemoteRepository, SCHEMA_1, read_manifest},
    request::RequestKind,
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

/// Reads any registry. Only a 404 makes a manifest or a tag list absent: a migration must not lose
/// what the source withholds.
#[derive(Debug)]
pub struct SourceClient {
    registry: Arc<RegistryClient>,
}

impl SourceClient {
    /// Makes the client for the first URL of `config`.
    ///
    /// # Errors
    /// Its URL or its certificates cannot be used.
    pub fn new(config: &SyncRegistry, credentials: Option<&Path>) -> Result<Self, InvalidRegistry> {
        Ok(Self { registry: Arc::new(RegistryClient::new(config, credentials)?) })
    }

    /// Returns the registry's host, with the port if that is not the default.
    pub fn host(&self) -> &str {
        &self.registry.name
    }

    fn source(&self, name: &RepositoryName) -> Result<RemoteRepository, PeerError> {
        self.registry.repository(name.clone(), &CacheChain::for_copies()).ok_or(PeerError::Absent)
    }

    /// Lists the repositories, including those whose names are not valid here.
    pub async fn repositories(&self) -> Result<Vec<String>, PeerError> {
        self.registry.catalog(&CacheChain::for_copies()).await
    }

    /// Lists the tags of a repository, including those that are not valid here.
    pub async fn tags(&self, name: &RepositoryName) -> Result<Vec<String>, PeerError> {
        self.source(name)?.tag_names().await.map_err(with_advice)
    }

    /// Returns the digest of a manifest, if the registry says it without sending the manifest.
    pub async fn digest(
        &self,
        name: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<Digest>, PeerError> {
        self.source(name)?.digest(reference, RequestDeadlines::scheduled()).await
    }

    /// Returns a manifest.
    pub async fn manifest(
        &self,
        name: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<SourceManifest, PeerError> {
        let source = self.source(name)?;
        let path = format!("manifests/{reference}");
        let request = source.request(RequestKind::Manifest, path, RequestDeadlines::scheduled());
        let response = match self.registry.request(&request).await {
            Err(PeerError::Absent) => return Ok(SourceManifest::Absent),
            response => response.map_err(with_advice)?.0,
        };
        let media_type = response.headers().get(CONTENT_TYPE);
        if media_type.is_some_and(|it| it.as_bytes().starts_with(SCHEMA_1.as_bytes())) {
            return Ok(SourceManifest::Schema1);
        }
        let read =
            timeout_at(RequestDeadlines::scheduled().until, read_manifest(response, reference));
        Ok(SourceManifest::Found(Box::new(read.await.map_err(PeerError::failed)??)))
    }

    /// Returns the referrers of a manifest.
    pub async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Descriptor>, PeerError> {
        self.source(name)?.listed_referrers(subject, RequestDeadlines::scheduled()).await
    }

    /// Starts to download a blob, if the registry serves it.
    pub async fn blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<SourceBlob>, PeerError> {
        let source = self.source(name)?;
        let stream = match source.blob(digest, 0, None).await {
            Err(error) if error.is_absent_or_denied() => return Ok(None),
            stream => stream?,
        };
        Ok(Some(SourceBlob {
            size: stream.size,
            bytes: stream.bytes.map_err(BoxError::from).boxed(),
        }))
    }
}

/// Adds to a refusal what to do about it.
fn with_advice(error: PeerError) -> PeerError {
    match error {
        PeerError::Denied(reason) => PeerError::Denied(format!(
            "{reason}: check the account in `--credentials`, its permissions, and the source's pull policies"
        )),
        error => error,
    }
}
