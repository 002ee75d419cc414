//! An upstream: the client for its registry, and the rules of its entry in `extensions.sync`.

use std::{borrow::Borrow, path::Path, sync::Arc, time::Duration};

use zot_config::{
    InvalidRepositoryPattern,
    extensions::{InvalidPrefix, RepositoryNames, SyncRegistry},
};
use zot_contract::{CallContext, RegistryError, StoredManifest, UpstreamAccess, UpstreamProbe};
use zot_oci::{ManifestReference, RepositoryName};
use zot_registry_client::{
    CacheChain, InvalidRegistry, RegistryClient, RemoteRepository, RequestDeadlines,
};
use zot_runtime::fairness::{FairLimits, FairSemaphore};

use crate::{
    cooldown::rule::{CooldownRule, CooldownRules},
    failure::UpstreamFailure,
};

/// The most images of a registry that are copied at a time.
const COPIES_MAX: usize = 4;
/// The most tag lists of a registry that are fetched for clients at a time. Each is in memory, and
/// is fetched to its end even if its client leaves.
pub(crate) const LISTINGS_MAX: usize = 32;

/// An upstream.
#[derive(Debug)]
pub(crate) struct UpstreamRegistry {
    pub(crate) client: Arc<RegistryClient>,
    /// The host by which clients name it in `?ns=`.
    namespace: String,
    pub(crate) names: RepositoryNames,
    /// How long new images wait, by entry of `content`.
    pub(crate) cooldowns: CooldownRules,
    /// Whether clients pull with their own credentials.
    pub(crate) is_private: bool,
    /// Whether only signed images are used.
    pub(crate) only_signed: bool,
    /// How long a tag is not looked up again.
    pub(crate) tag_ttl: TagCacheTtl,
    /// How long its tag lists are cached; nothing if clients get only the tags here.
    pub(crate) tag_list_ttl: Option<Duration>,
    /// Turns for copying whole images: what clients wait for goes first.
    pub(crate) copies: FairSemaphore,
    /// Turns for fetching tag lists for clients.
    pub(crate) listings: FairSemaphore,
}

/// A repository of an upstream.
#[derive(Debug, Clone)]
pub(crate) struct UpstreamRepository {
    pub(crate) upstream: Arc<UpstreamRegistry>,
    pub(crate) remote: RemoteRepository,
}

/// All repositories behind one of ours, in the order of the configuration.
pub(crate) type Sources = Arc<[UpstreamRepository]>;

/// How long the result of a lookup is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TagCacheTtl {
    /// A tag that the registry has.
    pub(crate) present: Duration,
    /// One that it does not have.
    pub(crate) absent: Duration,
}

/// Why an upstream cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InvalidUpstreamRegistry {
    /// Its URLs, certificates or credentials cannot be used.
    #[error(transparent)]
    Client(#[from] InvalidRegistry),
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
}

impl UpstreamRegistry {
    /// Makes the upstream for an entry of the configuration.
    pub(crate) fn new(
        config: &SyncRegistry,
        credentials: Option<&Path>,
    ) -> Result<Self, InvalidUpstreamRegistry> {
        Ok(Self {
            client: Arc::new(RegistryClient::new(config, credentials)?),
            namespace: config.namespace().unwrap_or_default().to_ascii_lowercase(),
            is_private: config.client_credentials,
            only_signed: config.only_signed,
            names: RepositoryNames::new(&config.content)?,
            cooldowns: CooldownRules::new(&config.content)?,
            tag_ttl: TagCacheTtl {
                present: config.manifest_check_interval.duration(),
                absent: config.missing_check_interval,
            },
            tag_list_ttl: config.list_upstream_tags.then_some(config.tag_list_check_interval),
            copies: FairSemaphore::new("upstream_copies", FairLimits::new(COPIES_MAX)),
            listings: FairSemaphore::new("upstream_lists", FairLimits::new(LISTINGS_MAX)),
        })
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
        cache_chain: &CacheChain,
    ) -> Option<UpstreamRepository> {
        self.source_of(self.names.there(here.as_str())?.parse().ok()?, cache_chain)
    }

    /// Returns a repository by its name at the upstream.
    pub(crate) fn source_of(
        self: &Arc<Self>,
        there: RepositoryName,
        cache_chain: &CacheChain,
    ) -> Option<UpstreamRepository> {
        Some(UpstreamRepository {
            upstream: Arc::clone(self),
            remote: self.client.repository(there, cache_chain)?,
        })
    }
}

impl UpstreamRepository {
    /// The upstream's name for it.
    pub(crate) fn name(&self) -> &RepositoryName {
        self.remote.name()
    }

    /// Returns a manifest. One that the upstream refuses counts as absent.
    pub(crate) async fn manifest(
        &self,
        reference: &ManifestReference,
        deadlines: RequestDeadlines,
    ) -> Result<StoredManifest, UpstreamFailure> {
        Ok(self.remote.manifest(reference, deadlines).await?)
    }

    /// How long new images wait before the repository here has them, if they do.
    pub(crate) fn cooldown(&self, here: &RepositoryName) -> Option<&CooldownRule> {
        let upstream = &self.upstream;
        upstream.names.rule(here.as_str()).and_then(|entry| upstream.cooldowns.get(entry))
    }

    /// Returns the source with the credentials for a call, if the call may use it.
    ///
    /// A call with a client's credentials uses only private upstreams, and other calls of clients
    /// use none. This registry's own calls use its own credentials.
    pub(crate) fn for_call(self, cx: &CallContext) -> Option<Self> {
        match (&cx.upstream_login, self.upstream.is_private) {
            (Some(login), true) => Some(Self { remote: self.remote.with_login(login), ..self }),
            (Some(_), false) => None,
            (None, is_private) => (!is_private || cx.is_internal).then_some(self),
        }
    }
}

impl Borrow<RemoteRepository> for UpstreamRepository {
    fn borrow(&self) -> &RemoteRepository {
        &self.remote
    }
}

/// Requests `probe` from the private upstream among the `sources` of a client's call.
pub(crate) async fn check_access(
    sources: Option<Sources>,
    repository: &RepositoryName,
    probe: &UpstreamProbe,
) -> Result<UpstreamAccess, RegistryError> {
    let source = sources.as_deref().unwrap_or_default().first();
    let checked = match source.filter(|source| source.remote.has_login()) {
        Some(source) => source.remote.check_access(probe).await.map_err(Into::into),
        None => Err(UpstreamFailure::unavailable(format!(
            "this node has no enabled upstream with `clientCredentials` for {repository}"
        ))),
    };
    checked.map_err(|failure| failure.into_error(|| RegistryError::internal("no response")))
}
