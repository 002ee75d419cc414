//! An upstream registry and its hosts.

mod access_check;
mod backoff;
mod bandwidth;
mod budget;
mod cache_chain;
mod client;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod head_support;
mod host;
mod host_failure;
mod lists;
mod login;
mod peer;
mod rate_limiter;
mod referrers;
mod repository;
mod request;

use std::{path::Path, sync::Arc, time::Duration};

use reqwest::Response;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};
use url::Url;
use zot_config::{
    InvalidRepositoryPattern, Secret,
    extensions::{DOCKER_HUB, InvalidPrefix, RepositoryNames, SyncRegistry},
};
use zot_oci::RepositoryName;

pub(crate) use self::{
    access_check::check_access,
    cache_chain::CacheChain,
    repository::{BlobSender, Sources, UpstreamRepository},
};
use self::{
    bandwidth::BandwidthLimit,
    client::host_and_port,
    host::UpstreamHost,
    login::{UpstreamCredentialHelper, UpstreamCredentials, warn_of_unused_login},
    referrers::CompletedReferrers,
    request::{UpstreamRequest, UpstreamRequestKind},
};
pub use self::{
    budget::RequestAllowance,
    cache_chain::is_request_of_site,
    client::ClientError,
    peer::{
        OutgoingBlob, PeerError, SiteClient, SiteDownloads, SiteLink, SourceBlob, SourceClient,
        SourceManifest, TargetClient, TargetState,
    },
};
use crate::{
    cooldown::CooldownRules, failure::UpstreamFailure, tags::TagCacheTtl, traffic::UpstreamTraffic,
};

/// How often an interrupted download of a blob is resumed, unless `maxRetries` sets it.
const RESUMPTIONS_MAX: u32 = 5;
/// The most concurrent downloads of blobs from a registry, unless `reqConcurrent` sets it.
const DOWNLOADS_MAX: u32 = 16;
/// The most concurrent downloads that go to a single client each. Servers allow about a hundred
/// requests on a connection. Further ones, also for manifests, would wait until they fail.
const PASSING_MAX: usize = 64;
/// The most images of a registry that are copied at a time.
const COPIES_MAX: usize = 4;
/// The most tag lists of a registry that are fetched for clients at a time. Each is in memory, and
/// is fetched to its end even if its client leaves.
pub(crate) const LISTINGS_MAX: usize = 32;
/// How long a client waits for a manifest or an access check if nothing can be served instead.
/// containerd does not repeat a failed request. It waits 30 s for a response, as a gateway does for
/// its node.
pub(crate) const CLIENT_PATIENCE: Duration = Duration::from_secs(25);
/// How long a failed request is retried before the client gets an error. It is short because
/// clients with another mirror try that one next.
const HICCUP: Duration = Duration::from_secs(4);
/// How long the response to a scheduled request may take, and how long failed ones are retried. No
/// client waits for a scheduled request.
const SCHEDULED: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(30));
/// The host that serves Docker Hub.
const DOCKER_HOST: &str = "registry-1.docker.io";

/// An upstream.
#[derive(Debug)]
pub(crate) struct UpstreamRegistry {
    /// Its host, with the port if that is not the default.
    pub(crate) name: String,
    /// The host by which clients name it in `?ns=`.
    namespace: String,
    /// Mirrors come first, to spare the registry itself. The registry comes last, and its response
    /// decides.
    hosts: Vec<UpstreamHost>,
    pub(crate) names: RepositoryNames,
    /// How long new images wait, by entry of `content`.
    pub(crate) cooldowns: CooldownRules,
    /// Whether clients pull with their own credentials.
    pub(crate) is_private: bool,
    /// Whether only signed images are used.
    pub(crate) only_signed: bool,
    /// Whether this is Docker Hub. Its names of one component are below `library/`.
    is_docker: bool,
    /// How long a tag is not looked up again.
    pub(crate) believed: TagCacheTtl,
    /// How long its tag lists are cached; nothing if clients get only the tags here.
    pub(crate) tag_list_ttl: Option<Duration>,
    /// The bandwidth of downloads for which no client waits.
    pub(crate) bandwidth: Option<BandwidthLimit>,
    pub(crate) traffic: Arc<UpstreamTraffic>,
    /// The pattern of hosts that it matches, if the configuration does not name it in full.
    wildcard: Option<String>,
    /// How often an interrupted download of a blob is resumed.
    pub(crate) resumptions_max: u32,
    /// The longest wait for the start of a blob.
    patience: Duration,
    downloads: Semaphore,
    /// Turns for downloads that go to a single client each, which may be slow.
    pub(crate) passing: Semaphore,
    /// Turns for copying whole images: what clients wait for goes first.
    pub(crate) copies: Semaphore,
    /// Turns for fetching tag lists for clients.
    pub(crate) listings: Semaphore,
    completed_referrers: CompletedReferrers,
}

/// Why an upstream cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InvalidUpstreamRegistry {
    /// One of its URLs is malformed. It may hold a login, so the error does not quote it.
    #[error("read `urls[{index}]`")]
    Url {
        /// The place of the URL in the configuration.
        index: usize,
        /// The error of the parser.
        #[source]
        source: url::ParseError,
    },
    /// A prefix in `content` is malformed.
    #[error("read its `content`")]
    Prefix(#[from] InvalidPrefix),
    /// A pattern in `cooldownExcept` is malformed.
    #[error("read `cooldownExcept` of its `content`")]
    Exception(#[from] InvalidRepositoryPattern),
    /// A regular expression in `content` is malformed.
    #[error("read the regular expressions of its `content`")]
    Expression(#[from] regex::Error),
    /// A wildcard in `hosts` matches the domains of any owner.
    #[error("a wildcard in `hosts` is followed only by the public suffix `{0}`: add a domain")]
    PublicSuffix(String),
    /// The client cannot be made from its certificates or other settings.
    #[error("create a client for it")]
    Client(#[from] ClientError),
}

/// How long a request may take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UpstreamDeadlines {
    /// The deadline for a response.
    pub(crate) until: Instant,
    /// The time until which failed requests are retried.
    pub(crate) again_until: Instant,
}

impl UpstreamDeadlines {
    /// Waits up to `longest` for a response. A failed request is sent again only if its response
    /// `is_needed` because nothing is cached.
    pub(crate) fn new(longest: Duration, is_needed: bool) -> Self {
        let now = Instant::now();
        Self { until: now + longest, again_until: if is_needed { now + HICCUP } else { now } }
    }

    /// Returns the part for the next of `hosts` that are asked one after the other. One that is
    /// silent leaves time for the others.
    fn part_of(self, hosts: usize) -> Self {
        let now = Instant::now();
        let left = self.until.saturating_duration_since(now);
        Self { until: now + left / u32::try_from(hosts).unwrap_or(u32::MAX), ..self }
    }

    /// The patience of copies that no client waits for.
    pub(crate) fn scheduled() -> Self {
        let now = Instant::now();
        Self { until: now + SCHEDULED.0, again_until: now + SCHEDULED.1 }
    }
}

impl UpstreamRegistry {
    /// Makes the clients for a registry of the configuration.
    pub(crate) fn new(
        config: &SyncRegistry,
        credentials: Option<&Path>,
    ) -> Result<Self, InvalidUpstreamRegistry> {
        let urls = config.urls.iter().enumerate().map(parse).collect::<Result<Vec<_>, _>>()?;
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
                UpstreamCredentialHelper::new(config, url)?
            } else {
                None
            };
            let credentials = helper.map_or_else(
                || UpstreamCredentials::new(credentials.map(Path::to_owned), host_and_port(url)),
                UpstreamCredentials::Issued,
            );
            let credentials = match (config.username.clone(), config.password.clone(), &mirrored) {
                (Some(name), Some(password), None) => {
                    UpstreamCredentials::Configured { name, password }
                }
                _ => credentials,
            };
            hosts.push(UpstreamHost::new(config, &connected(url), mirrored, credentials)?);
        }
        let downloads = usize::try_from(config.concurrent_requests.unwrap_or(DOWNLOADS_MAX))
            .unwrap_or(Semaphore::MAX_PERMITS);
        Ok(Self {
            name: registry,
            namespace: config.namespace().unwrap_or_default().to_ascii_lowercase(),
            is_private: config.client_credentials,
            only_signed: config.only_signed,
            hosts,
            names: RepositoryNames::new(&config.content)?,
            cooldowns: CooldownRules::new(&config.content)?,
            is_docker: urls.first().is_some_and(is_docker),
            believed: TagCacheTtl {
                present: config.manifest_check_interval.duration(),
                absent: config.missing_check_interval,
            },
            tag_list_ttl: config.list_upstream_tags.then_some(config.tag_list_check_interval),
            bandwidth: config.sync_bytes_per_second.map(|size| BandwidthLimit::new(size.bytes())),
            traffic: UpstreamTraffic::of(config),
            wildcard: config.wildcard().map(str::to_owned),
            resumptions_max: config.max_retries.unwrap_or(RESUMPTIONS_MAX),
            patience: config.response_header_timeout,
            downloads: Semaphore::new(downloads.min(Semaphore::MAX_PERMITS)),
            passing: Semaphore::new(PASSING_MAX),
            copies: Semaphore::new(COPIES_MAX),
            listings: Semaphore::new(LISTINGS_MAX),
            completed_referrers: CompletedReferrers::default(),
        })
    }

    /// Its name in metrics. Clients choose the hosts that match a wildcard, so these share one.
    pub(crate) fn label(&self) -> &str {
        self.wildcard.as_deref().unwrap_or(&self.name)
    }

    /// Whether a client that wants the content of `origin` gets it from this registry. Without an
    /// origin, any registry may have it.
    pub(crate) fn is_wanted(&self, origin: Option<&str>) -> bool {
        origin.is_none_or(|origin| origin == self.namespace)
    }

    /// Returns the upstream repository behind one of ours, if the configuration names one.
    pub(crate) fn source(
        self: &Arc<Self>,
        here: &RepositoryName,
        trail: &CacheChain,
    ) -> Option<UpstreamRepository> {
        self.source_of(self.names.there(here.as_str())?.parse().ok()?, trail)
    }

    /// Returns a repository by its name at the upstream.
    pub(crate) fn source_of(
        self: &Arc<Self>,
        there: RepositoryName,
        trail: &CacheChain,
    ) -> Option<UpstreamRepository> {
        let is_official = self.is_docker && there.components().count() == 1;
        let name = if is_official { format!("library/{there}").parse().ok()? } else { there };
        Some(UpstreamRepository { upstream: Arc::clone(self), name, trail: trail.clone() })
    }

    /// Returns whether all hosts rest because none could be reached.
    pub(crate) fn rests(&self) -> bool {
        self.others().iter().all(|host| host.rests().is_some())
    }

    /// Returns whether no host could be reached the last time.
    pub(crate) fn is_doubtful(&self) -> bool {
        self.others().iter().all(|host| host.is_doubtful())
    }

    /// Returns the first successful response and the host that gave it.
    async fn request(
        &self,
        question: &UpstreamRequest<'_>,
    ) -> Result<(Response, &UpstreamHost), UpstreamFailure> {
        let again_until = question.patience.again_until;
        loop {
            match self.request_from_all(question).await {
                Err(UpstreamFailure::Unavailable { retry_after, .. })
                    if Instant::now() + retry_after < again_until =>
                {
                    sleep(retry_after).await
                }
                answer => return answer,
            }
        }
    }

    /// Returns the smallest allowance that a host has reported.
    pub(crate) fn allowance(&self) -> Option<RequestAllowance> {
        self.hosts.iter().filter_map(UpstreamHost::allowance).min_by_key(|allowance| allowance.left)
    }

    /// Returns the hosts without this process, unless it is the only one.
    fn others(&self) -> Vec<&UpstreamHost> {
        self.hosts.iter().filter(|host| self.hosts.len() == 1 || !host.is_this_process()).collect()
    }

    /// Asks all hosts, and again if one turned out to be this process: what it has does not count.
    async fn request_from_all(
        &self,
        question: &UpstreamRequest<'_>,
    ) -> Result<(Response, &UpstreamHost), UpstreamFailure> {
        loop {
            let hosts = self.others();
            let response = Self::request_in_turn(&hosts, question).await;
            let is_of_another = matches!(&response, Ok((_, host)) if !host.is_this_process());
            if is_of_another || self.others().len() >= hosts.len() {
                return response;
            }
        }
    }

    /// Asks the mirrors and then the registry, whose failure takes precedence over theirs.
    async fn request_in_turn<'a>(
        hosts: &[&'a UpstreamHost],
        question: &UpstreamRequest<'_>,
    ) -> Result<(Response, &'a UpstreamHost), UpstreamFailure> {
        // Caches list only what they have, so mirrors are asked for lists only while the registry
        // fails.
        if let [_, .., registry] = *hosts
            && !registry.is_mirror()
            && matches!(
                question.kind,
                UpstreamRequestKind::Tags | UpstreamRequestKind::Repositories
            )
        {
            match registry.request(question).await {
                Ok(response) => return Ok((response, registry)),
                Err(UpstreamFailure::Absent) => return Err(UpstreamFailure::Absent),
                Err(UpstreamFailure::Unavailable { .. } | UpstreamFailure::TooNew { .. }) => {}
            }
        }
        // Without another host, no other upstream has it.
        let mut failure = UpstreamFailure::Absent;
        for (number, host) in hosts.iter().enumerate() {
            let patience = question.patience.part_of(hosts.len() - number);
            match host.request(&UpstreamRequest { patience, ..question.clone() }).await {
                Ok(response) => return Ok((response, *host)),
                Err(reason) => failure = reason,
            }
        }
        // If the registry fails, a mirror that sent a damaged blob may be the only host that can
        // still send it.
        if question.kind == UpstreamRequestKind::Blob
            && matches!(failure, UpstreamFailure::Unavailable { .. })
            && let [mirrors @ .., _] = hosts
        {
            mirrors.iter().for_each(|mirror| mirror.forgive(question));
        }
        Err(failure)
    }
}

/// Parses a URL, or a host alone, which means https. Ignores the path.
fn parse((index, url): (usize, &Secret)) -> Result<Url, InvalidUpstreamRegistry> {
    let text = url.reveal();
    let url = if text.contains("://") { text.parse() } else { format!("https://{text}").parse() };
    url.map_err(|source| InvalidUpstreamRegistry::Url { index, source })
}

fn is_docker(url: &Url) -> bool {
    url.host_str().is_some_and(|host| DOCKER_HUB.contains(&host))
}

/// Returns the URL that connections to a registry use.
fn connected(url: &Url) -> Url {
    let mut connected = url.clone();
    // An error leaves the URL as it was.
    let _ = if is_docker(url) { connected.set_host(Some(DOCKER_HOST)) } else { Ok(()) };
    connected
}
