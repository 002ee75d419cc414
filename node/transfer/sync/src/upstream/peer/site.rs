//! The client for another site: messages about changes, and the content of images.

use std::{fmt, io, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, header::CONTENT_TYPE};
use zot_config::{
    Secret,
    extensions::{ReplicationSite, SyncRegistry},
};
use zot_contract::{BlobBody, Registry};
use zot_macros::boxed;
use zot_oci::{ByteRange, Descriptor, Digest, RepositoryName};
use zot_runtime::tasks::BackgroundTasks;

use super::{PeerError, PeerRequests};
use crate::{
    download::{RunningDownload, RunningDownloads, prepare_directory},
    upstream::{
        CacheChain, InvalidUpstreamRegistry, UpstreamDeadlines, UpstreamRegistry,
        UpstreamRepository, client::read_body, repository::MANIFEST_BYTES_MAX,
        request::UpstreamRequestKind,
    },
};

/// The most blobs that are fetched from a site at a time. Replication leaves some of them to
/// clients.
const DOWNLOADS_MAX: u32 = 32;
/// The shortest and the longest pause after a request for content failed.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(500));
/// How long a manifest or a list of referrers may take.
const PATIENCE: Duration = Duration::from_secs(30);
/// The longest response to a message, in bytes.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The connection to another site.
#[boxed]
pub trait SiteLink: fmt::Debug + Send + Sync {
    /// Sends a message about a repository, and returns the response.
    async fn exchange(
        &self,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Bytes, PeerError>;

    /// Returns the repositories that this site's account may read there.
    async fn repositories(&self) -> Result<Vec<RepositoryName>, PeerError>;

    /// Returns the bytes of a manifest. The other site does not count that as a pull.
    async fn manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Bytes, PeerError>;

    /// Returns the referrers of a manifest there.
    async fn referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Descriptor>, PeerError>;

    /// Stores a blob in the repository here.
    async fn store_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), PeerError>;

    /// Does the same, and returns the blob while it arrives; nothing if it is stored by now.
    async fn read_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<Option<BlobBody>, PeerError>;
}

/// The blobs that are being fetched from sites. Each comes once, however many clients and changes
/// need it.
#[derive(Clone)]
pub struct SiteDownloads(RunningDownloads);

impl SiteDownloads {
    /// Stores blobs in `registry`, with temporary files in `directory`.
    ///
    /// # Errors
    /// The directory cannot be written to.
    pub fn new(
        registry: Arc<dyn Registry>,
        directory: &Path,
        tasks: &BackgroundTasks,
    ) -> io::Result<Self> {
        prepare_directory(directory)?;
        Ok(Self(RunningDownloads::new(registry, directory.to_owned(), tasks.clone())))
    }
}

impl fmt::Debug for SiteDownloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SiteDownloads").finish_non_exhaustive()
    }
}

/// The connection to another site over HTTP.
#[derive(Debug)]
pub struct SiteClient {
    requests: PeerRequests,
    upstream: Arc<UpstreamRegistry>,
    downloads: SiteDownloads,
}

impl SiteClient {
    /// Makes the client for a site of the configuration.
    ///
    /// # Errors
    /// Its URL or its certificates cannot be used.
    pub fn new(
        site: &ReplicationSite,
        credentials: Option<&Path>,
        downloads: SiteDownloads,
    ) -> Result<Self, InvalidUpstreamRegistry> {
        let config = settings(site);
        Ok(Self {
            requests: PeerRequests::new(&config, credentials, "pull")?,
            upstream: Arc::new(UpstreamRegistry::new(&config, credentials)?),
            downloads,
        })
    }

    /// Checks that [`Self::new`] can make the client.
    ///
    /// # Errors
    /// Its URL or its certificates cannot be used.
    pub fn check(site: &ReplicationSite) -> Result<(), InvalidUpstreamRegistry> {
        PeerRequests::new(&settings(site), None, "pull").map(drop)
    }

    fn source(&self, repository: &RepositoryName) -> UpstreamRepository {
        let (upstream, name) = (Arc::clone(&self.upstream), repository.clone());
        UpstreamRepository { upstream, name, trail: CacheChain::of_sites() }
    }

    fn download(&self, repository: &RepositoryName, digest: &Digest) -> RunningDownload {
        self.downloads.0.begin(repository, digest, &[self.source(repository)].into())
    }
}

fn settings(site: &ReplicationSite) -> SyncRegistry {
    SyncRegistry {
        urls: vec![Secret::new(&site.url)],
        tls_verify: site.tls_verify,
        cert_dir: site.cert_dir.clone(),
        trusted_token_hosts: site.trusted_token_hosts.clone(),
        concurrent_requests: Some(DOWNLOADS_MAX),
        retry_delay: Some(PAUSES.0),
        max_retry_delay: Some(PAUSES.1),
        ..SyncRegistry::default()
    }
}

#[boxed]
impl SiteLink for SiteClient {
    async fn exchange(
        &self,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Bytes, PeerError> {
        let (requests, name) = (&self.requests, repository.as_str());
        let url = requests.url(name, "_zot/replication")?;
        let describe = |request: reqwest::RequestBuilder| {
            request.header(CONTENT_TYPE, "application/json").body(message.clone())
        };
        let response = requests.send((Method::POST, &url), name, describe).await?;
        let is_unknown = response.status() == http::StatusCode::NOT_FOUND;
        let response = match requests.succeeded(response, name).await {
            Err(PeerError::Failed(reason)) if is_unknown => {
                let advice =
                    "a site needs `extensions.replication`; other registries are `targets`";
                return Err(PeerError::unreachable(format!("{reason}; {advice}")));
            }
            response => response?,
        };
        read_body(response, RESPONSE_BYTES_MAX)
            .await
            .map_err(|failure| PeerError::unreachable(PeerError::from(failure).to_string()))
    }

    async fn repositories(&self) -> Result<Vec<RepositoryName>, PeerError> {
        let listed = self.upstream.repositories(&CacheChain::of_sites()).await;
        let host = self.requests.host();
        listed.map_err(|failure| match failure.into() {
            PeerError::Absent => PeerError::Denied(format!(
                "{host} does not list its repositories to this site; check the entry `{host}` in `credentialsFile`"
            )),
            error => PeerError::unreachable(format!("could not list the repositories of {host}: {error}")),
        })
    }

    async fn manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Bytes, PeerError> {
        let (source, patience) = (self.source(repository), UpstreamDeadlines::new(PATIENCE, true));
        // As a blob, so that neither statistics nor the rules for pulls concern it.
        let question =
            source.question(UpstreamRequestKind::Blob, format!("blobs/{digest}"), patience);
        let (response, _) = self.upstream.request(&question).await?;
        Ok(read_body(response, MANIFEST_BYTES_MAX).await?)
    }

    async fn referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Descriptor>, PeerError> {
        let patience = UpstreamDeadlines::new(PATIENCE, false);
        Ok(self.source(repository).referrers(subject, patience).await?)
    }

    async fn store_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), PeerError> {
        Ok(self.download(repository, digest).land().await?)
    }

    async fn read_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<Option<BlobBody>, PeerError> {
        Ok(self.download(repository, digest).read(range).await?)
    }
}
