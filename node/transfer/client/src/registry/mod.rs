//! A registry to read from: its hosts, and the order in which they are asked.

mod access_check;
mod bandwidth;
mod referrers;
mod repository;

use std::{path::Path, sync::Arc, time::Duration};

use reqwest::Response;
use tokio::time::{Instant, sleep};
use url::Url;
use zot_config::extensions::SyncRegistry;
use zot_oci::RepositoryName;
use zot_runtime::fairness::{FairLimits, FairSemaphore};

pub use self::repository::RemoteRepository;
pub(crate) use self::repository::{BlobSender, MANIFEST_BYTES_MAX, SCHEMA_1, read_manifest};
use self::{bandwidth::BandwidthLimit, referrers::CompletedReferrers};
#[cfg(any(test, fuzzing))]
pub(crate) use self::{referrers::ReferrersResponse, repository::extent};
use crate::{
    cache_chain::CacheChain,
    connection::{InvalidRegistry, api_url, host_and_port, is_docker, parse_url},
    deadlines::RequestDeadlines,
    error::PeerError,
    host::{RegistryHost, RequestAllowance},
    login::{CredentialHelperClient, RegistryCredentials, warn_of_unused_login},
    pager::read_list,
    request::{RegistryRequest, RequestKind},
    traffic::UpstreamTraffic,
};

/// How often an interrupted download of a blob is resumed, unless `maxRetries` sets it.
const RESUMPTIONS_MAX: u32 = 5;
/// The most concurrent downloads of blobs from a registry, unless `reqConcurrent` sets it.
const DOWNLOADS_MAX: usize = 16;
/// The most concurrent downloads that go to a single client each. Servers allow about a hundred
/// requests on a connection. Further ones, also for manifests, would wait until they fail.
const PASSING_MAX: usize = 64;
/// How long a result page may take that a client waits for. The next client gets a late list.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The client that reads from a registry and its mirrors. It follows redirects, repeats failed
/// requests for a while, and pauses hosts that fail.
#[derive(Debug)]
pub struct RegistryClient {
    /// Its host, with the port if that is not the default.
    pub name: String,
    /// Mirrors come first, to spare the registry itself. The registry comes last, and its response
    /// decides.
    hosts: Vec<RegistryHost>,
    /// Whether this is Docker Hub. Its names of one component are below `library/`.
    is_docker: bool,
    /// The bandwidth of downloads for which no client waits.
    pub(crate) bandwidth: Option<BandwidthLimit>,
    /// Its requests and bytes.
    pub traffic: Arc<UpstreamTraffic>,
    /// The pattern of hosts that it matches, if the configuration does not name it in full.
    wildcard: Option<String>,
    /// How often an interrupted download of a blob is resumed.
    pub(crate) resumptions_max: u32,
    /// The longest wait for the start of a blob.
    blob_timeout: Duration,
    downloads: FairSemaphore,
    /// Turns for downloads that go to a single client each, which may be slow.
    pub(crate) passing: FairSemaphore,
    completed_referrers: CompletedReferrers,
}

/// Adds a reserve for small tenants. It is never lent, because a download may take minutes.
fn with_reserve(downloads: usize) -> FairLimits {
    FairLimits::new(downloads + downloads / 8).reserving(downloads / 8)
}

impl RegistryClient {
    /// Makes the clients for a registry of the configuration.
    pub fn new(config: &SyncRegistry, credentials: Option<&Path>) -> Result<Self, InvalidRegistry> {
        let urls = config.urls.iter().enumerate().map(parse_url).collect::<Result<Vec<_>, _>>()?;
        let registry = urls.first().map(host_and_port).unwrap_or_default();
        let mirrors = urls.iter().skip(1).map(|url| (url, Some(registry.clone())));
        let mut hosts = Vec::new();
        for (url, mirrored) in mirrors.chain(urls.first().map(|url| (url, None))) {
            if credentials.is_none()
                && config.credential_helper.is_none()
                && config.username.is_none()
            {
                warn_of_unused_login(&host_and_port(url));
            }
            // What a helper issues is for the registry itself, and for mirrors of the same cloud.
            let is_its_own = url.domain().and_then(psl::domain_str)
                == urls.first().and_then(Url::domain).and_then(psl::domain_str);
            let helper = if mirrored.is_none() || is_its_own {
                CredentialHelperClient::new(config, url)?
            } else {
                None
            };
            let credentials = helper.map_or_else(
                || RegistryCredentials::new(credentials.map(Path::to_owned), host_and_port(url)),
                RegistryCredentials::Issued,
            );
            let credentials = match (config.username.clone(), config.password.clone(), &mirrored) {
                (Some(name), Some(password), None) => {
                    RegistryCredentials::Configured { name, password }
                }
                _ => credentials,
            };
            hosts.push(RegistryHost::new(config, &api_url(url), mirrored, credentials)?);
        }
        let downloads = match config.concurrent_requests {
            Some(limit) => FairLimits::new(limit as usize),
            None => with_reserve(DOWNLOADS_MAX),
        };
        Ok(Self {
            name: registry,
            hosts,
            is_docker: urls.first().is_some_and(is_docker),
            bandwidth: config.sync_bytes_per_second.map(|size| BandwidthLimit::new(size.bytes())),
            traffic: UpstreamTraffic::for_entry(config),
            wildcard: config.wildcard().map(str::to_owned),
            resumptions_max: config.max_retries.unwrap_or(RESUMPTIONS_MAX),
            blob_timeout: config.response_header_timeout,
            downloads: FairSemaphore::new("upstream_downloads", downloads),
            passing: FairSemaphore::new("upstream_downloads", with_reserve(PASSING_MAX)),
            completed_referrers: CompletedReferrers::default(),
        })
    }

    /// Its name in metrics. Clients choose the hosts that match a wildcard, so these share one.
    pub fn label(&self) -> &str {
        self.wildcard.as_deref().unwrap_or(&self.name)
    }

    /// Returns a repository by its name at the registry.
    pub fn repository(
        self: &Arc<Self>,
        there: RepositoryName,
        cache_chain: &CacheChain,
    ) -> Option<RemoteRepository> {
        let is_official = self.is_docker && there.components().count() == 1;
        let name = if is_official { format!("library/{there}").parse().ok()? } else { there };
        Some(RemoteRepository {
            registry: Arc::clone(self),
            name,
            cache_chain: cache_chain.clone(),
        })
    }

    /// Lists the repositories, including those whose names are not valid here. Registries on the
    /// internet mostly refuse that.
    pub async fn catalog(&self, cache_chain: &CacheChain) -> Result<Vec<String>, PeerError> {
        let list = |has_page_size| {
            self.list(RequestKind::Repositories, "", "_catalog", has_page_size, cache_chain)
        };
        match list(true).await {
            // Distribution refuses an `n` above its `catalog.maxentries`.
            Err(error) if error.is_absent_or_denied() => list(false).await,
            listed => listed,
        }
    }

    /// Lists the repositories whose names are valid here.
    pub async fn repositories(
        &self,
        cache_chain: &CacheChain,
    ) -> Result<Vec<RepositoryName>, PeerError> {
        Ok(self.catalog(cache_chain).await?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    async fn list(
        &self,
        kind: RequestKind,
        repository: &str,
        path: &str,
        has_page_size: bool,
        cache_chain: &CacheChain,
    ) -> Result<Vec<String>, PeerError> {
        let get = |what| async move {
            let deadlines = if cache_chain.is_for_copies() || cache_chain.is_for_sites() {
                RequestDeadlines::scheduled()
            } else {
                RequestDeadlines::new(PAGE_TIMEOUT, false)
            };
            let request = RegistryRequest {
                kind,
                repository,
                what,
                from: 0,
                last: None,
                deadlines,
                cache_chain,
            };
            Ok((self.request(&request).await?.0, cache_chain.deadline(deadlines)))
        };
        read_list(path, has_page_size, get).await
    }

    /// Returns whether all hosts are paused because none could be reached.
    pub fn is_paused(&self) -> bool {
        self.others().iter().all(|host| host.remaining_pause().is_some())
    }

    /// Returns whether no host could be reached the last time.
    pub fn was_unreachable(&self) -> bool {
        self.others().iter().all(|host| host.was_unreachable())
    }

    /// Returns the first successful response and the host that gave it.
    pub(crate) async fn request(
        &self,
        request: &RegistryRequest<'_>,
    ) -> Result<(Response, &RegistryHost), PeerError> {
        let retry_until = request.deadlines.retry_until;
        loop {
            match self.request_from_all(request).await {
                Err(PeerError::Failed { retry_after, .. })
                    if Instant::now() + retry_after < retry_until =>
                {
                    sleep(retry_after).await
                }
                response => return response,
            }
        }
    }

    /// Returns the smallest allowance that a host has reported.
    pub fn allowance(&self) -> Option<RequestAllowance> {
        self.hosts.iter().filter_map(RegistryHost::allowance).min_by_key(|allowance| allowance.left)
    }

    /// Returns the hosts without this process, unless it is the only one.
    fn others(&self) -> Vec<&RegistryHost> {
        self.hosts.iter().filter(|host| self.hosts.len() == 1 || !host.is_this_process()).collect()
    }

    /// Asks all hosts, and again if one turned out to be this process: what it has does not count.
    async fn request_from_all(
        &self,
        request: &RegistryRequest<'_>,
    ) -> Result<(Response, &RegistryHost), PeerError> {
        loop {
            let hosts = self.others();
            let response = Self::request_in_turn(&hosts, request).await;
            let is_of_another = matches!(&response, Ok((_, host)) if !host.is_this_process());
            if is_of_another || self.others().len() >= hosts.len() {
                return response;
            }
        }
    }

    /// Asks the mirrors and then the registry, whose failure takes precedence over theirs.
    async fn request_in_turn<'a>(
        hosts: &[&'a RegistryHost],
        request: &RegistryRequest<'_>,
    ) -> Result<(Response, &'a RegistryHost), PeerError> {
        // Caches list only what they have, so mirrors are asked for lists only while the registry
        // fails.
        if let [_, .., registry] = *hosts
            && !registry.is_mirror()
            && matches!(request.kind, RequestKind::Tags | RequestKind::Repositories)
        {
            match registry.request(request).await {
                Ok(response) => return Ok((response, registry)),
                Err(error) if error.is_absent_or_denied() => return Err(error),
                Err(_) => {}
            }
        }
        // Without another host, no other registry has it.
        let mut failure = PeerError::Absent;
        for (number, host) in hosts.iter().enumerate() {
            let deadlines = request.deadlines.part_of(hosts.len() - number);
            match host.request(&RegistryRequest { deadlines, ..request.clone() }).await {
                Ok(response) => return Ok((response, *host)),
                Err(reason) => failure = reason,
            }
        }
        // If the registry fails, a mirror that sent a damaged blob may be the only host that can
        // still send it.
        if request.kind == RequestKind::Blob
            && !failure.is_absent_or_denied()
            && let [mirrors @ .., _] = hosts
        {
            mirrors.iter().for_each(|mirror| mirror.end_repository_pause(request));
        }
        Err(failure)
    }
}
