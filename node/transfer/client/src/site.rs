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

use crate::{
    cache_chain::CacheChain,
    connection::{InvalidRegistry, read_body},
    deadlines::RequestDeadlines,
    direct::DirectRequests,
    download::{RunningDownload, RunningDownloads, prepare_directory},
    error::PeerError,
    registry::{MANIFEST_BYTES_MAX, RegistryClient, RemoteRepository},
    request::RequestKind,
};

/// The most blobs that are fetched from a site at a time. Replication leaves some of them to
/// clients.
const DOWNLOADS_MAX: u32 = 32;
/// The shortest and the longest pause after a request for content failed.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(500));
/// How long a manifest or a list of referrers may take.
const TIMEOUT: Duration = Duration::from_secs(30);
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
    requests: DirectRequests,
    registry: Arc<RegistryClient>,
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
    ) -> Result<Self, InvalidRegistry> {
        let config = settings(site);
        Ok(Self {
            requests: DirectRequests::new(&config, credentials, "pull")?,
            registry: Arc::new(RegistryClient::new(&config, credentials)?),
            downloads,
        })
    }

    /// Checks that [`Self::new`] can make the client.
    ///
    /// # Errors
    /// Its URL or its certificates cannot be used.
    pub fn check(site: &ReplicationSite) -> Result<(), InvalidRegistry> {
        DirectRequests::new(&settings(site), None, "pull").map(drop)
    }

    fn source(&self, repository: &RepositoryName) -> RemoteRepository {
        RemoteRepository {
            registry: Arc::clone(&self.registry),
            name: repository.clone(),
            cache_chain: CacheChain::for_sites(),
        }
    }

    fn download(&self, repository: &RepositoryName, digest: &Digest) -> RunningDownload {
        self.downloads.0.begin(repository, digest, &[self.source(repository)])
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
        let requests = &self.requests;
        let name = repository.as_str();
        let url = requests.url(name, "_zot/replication")?;
        let describe = |request: reqwest::RequestBuilder| {
            request.header(CONTENT_TYPE, "application/json").body(message.clone())
        };
        let response = requests.send((Method::POST, &url), name, describe).await?;
        let is_unknown = response.status() == http::StatusCode::NOT_FOUND;
        let response = match requests.succeeded(response, name).await {
            Err(reason @ PeerError::Failed { .. }) if is_unknown => {
                let advice =
                    "a site needs `extensions.replication`; other registries are `targets`";
                return Err(PeerError::unreachable(format!("{reason}; {advice}")));
            }
            response => response?,
        };
        read_body(response, RESPONSE_BYTES_MAX)
            .await
            .map_err(|failure| PeerError::unreachable(failure.to_string()))
    }

    async fn repositories(&self) -> Result<Vec<RepositoryName>, PeerError> {
        let listed = self.registry.repositories(&CacheChain::for_sites()).await;
        let host = self.requests.host();
        listed.map_err(|failure| match failure {
            PeerError::Absent | PeerError::Denied(_) => PeerError::Denied(format!(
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
        let source = self.source(repository);
        let deadlines = RequestDeadlines::new(TIMEOUT, true);
        // As a blob, so that neither statistics nor the rules for pulls concern it.
        let request = source.request(RequestKind::Blob, format!("blobs/{digest}"), deadlines);
        let (response, _) = match self.registry.request(&request).await {
            // As for the blobs of a download. The exchange of messages reports missing permissions.
            Err(PeerError::Denied(_)) => return Err(PeerError::Absent),
            response => response?,
        };
        read_body(response, MANIFEST_BYTES_MAX).await
    }

    async fn referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Descriptor>, PeerError> {
        let deadlines = RequestDeadlines::new(TIMEOUT, false);
        self.source(repository).referrers(subject, deadlines).await
    }

    async fn store_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), PeerError> {
        self.download(repository, digest).wait_until_stored().await
    }

    async fn read_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<Option<BlobBody>, PeerError> {
        self.download(repository, digest).read(range).await
    }
}
