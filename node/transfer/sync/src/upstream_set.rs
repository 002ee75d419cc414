//! The upstreams of one version of the configuration. A reload replaces the whole set, and carries
//! over each upstream whose entry is unchanged, with its tokens, pauses and schedule.

use std::{
    collections::BTreeMap,
    io,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    sync::Arc,
};

use lru::LruCache;
use parking_lot::Mutex;
use psl::Type;
use zot_config::extensions::{HostPattern, PrivateUpstreams, SyncConfig, SyncRegistry};
use zot_oci::RepositoryName;
use zot_registry_client::{TrafficTotals, UpstreamTraffic};
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};

use crate::{
    copying::RegistryCopier,
    images::UpstreamImages,
    upstream::{InvalidUpstreamRegistry, UpstreamRegistry},
};

/// The most hosts that match a wildcard and have clients at a time. One that was dropped gets new
/// ones with its next pull.
const MATCHED_MAX: NonZeroUsize = NonZeroUsize::new(256).unwrap();

/// The pull-through cache cannot start, or cannot apply a new configuration.
#[derive(Debug, thiserror::Error)]
pub enum OpenPullThroughError {
    /// The configuration of an upstream registry is not valid.
    #[error("use the registry `{registry}`")]
    Upstream {
        /// Its host.
        registry: String,
        /// Why.
        #[source]
        source: InvalidUpstreamRegistry,
    },
    /// The directory for downloads cannot be used.
    #[error("write a file to `{directory}`, the download directory for upstream images")]
    Directory {
        /// The directory.
        directory: String,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// The upstreams, each with its copier.
#[derive(Default)]
pub(crate) struct UpstreamSet {
    /// Those that the configuration names in full, in its order.
    named: Vec<Arc<RegistryCopier>>,
    /// Those of them that are asked when a client wants an image.
    on_demand: Vec<Arc<UpstreamRegistry>>,
    /// The patterns of `hosts` that have wildcards, each with its entry.
    wildcards: Vec<(HostPattern, SyncRegistry)>,
    /// The hosts that matched one of them.
    matched: Option<Mutex<LruCache<String, Arc<RegistryCopier>>>>,
    factory: Option<UpstreamFactory>,
}

/// Makes upstreams from their entries.
struct UpstreamFactory {
    images: Arc<UpstreamImages>,
    credentials: Option<PathBuf>,
    tasks: BackgroundTasks,
}

/// Finds the entries of `section` that cannot be used, by their numbers in the configuration. The
/// pull-through cache refuses them.
pub fn unusable(section: &SyncConfig) -> Vec<(usize, InvalidUpstreamRegistry)> {
    // With any file of credentials, nothing is logged about Docker credentials.
    let credentials = Some(section.credentials_file.as_deref().unwrap_or(Path::new("")));
    let named = used(section).filter_map(|(index, config)| {
        Some((index, UpstreamRegistry::new(&config, credentials).err()?))
    });
    let wildcards = section.wildcards().filter_map(|(index, pattern, entry)| {
        Some((index, check_wildcard(&pattern, entry).err()?))
    });
    named.chain(wildcards).collect()
}

/// The upstreams that are named in full and used, with the numbers of their entries.
fn used(section: &SyncConfig) -> impl Iterator<Item = (usize, SyncRegistry)> {
    section.upstreams().filter(|(_, config)| config.is_used())
}

/// Checks that a wildcard stays within a domain, and that its entry works for a matching host.
fn check_wildcard(
    pattern: &HostPattern,
    entry: &SyncRegistry,
) -> Result<(), InvalidUpstreamRegistry> {
    let domain = pattern.domain().unwrap_or_default();
    let suffix = psl::suffix(domain.as_bytes()).filter(|suffix| suffix.typ() == Some(Type::Icann));
    if suffix.is_some_and(|suffix| suffix.as_bytes() == domain.as_bytes()) {
        return Err(InvalidUpstreamRegistry::PublicSuffix(domain.to_owned()));
    }
    let example = entry.for_host(pattern, &pattern.as_str().replace('*', "x"));
    UpstreamRegistry::new(&example, Some(Path::new(""))).map(drop)
}

impl UpstreamFactory {
    fn make(&self, config: &SyncRegistry) -> Result<Arc<RegistryCopier>, InvalidUpstreamRegistry> {
        let upstream = Arc::new(UpstreamRegistry::new(config, self.credentials.as_deref())?);
        Ok(Arc::new(RegistryCopier::new(config, upstream, Arc::clone(&self.images), &self.tasks)?))
    }
}

impl UpstreamSet {
    /// A set with one registry that is asked on demand, whatever its entry says.
    pub(crate) fn for_upstream(upstream: &Arc<UpstreamRegistry>) -> Self {
        Self { on_demand: vec![Arc::clone(upstream)], ..Self::default() }
    }

    /// Returns the set that replaces this one. The caller [retires](Self::retire) this one.
    pub(crate) fn next(
        &self,
        section: &SyncConfig,
        images: &Arc<UpstreamImages>,
        tasks: &BackgroundTasks,
    ) -> Result<Self, OpenPullThroughError> {
        if !section.enable {
            return Ok(Self::default());
        }
        let credentials = section.credentials_file.clone();
        let is_same = self.factory.as_ref().is_some_and(|old| old.credentials == credentials);
        let mut old = if is_same { self.all() } else { Vec::new() };
        let factory =
            UpstreamFactory { images: Arc::clone(images), credentials, tasks: tasks.clone() };
        let invalid = |registry: &str, source: InvalidUpstreamRegistry| {
            OpenPullThroughError::Upstream { registry: registry.to_owned(), source }
        };
        let mut next = Self::default();
        for (_, config) in used(section) {
            let copier = match old.iter().position(|old| old.config == config) {
                Some(index) => old.swap_remove(index),
                None => factory
                    .make(&config)
                    .map_err(|source| invalid(config.namespace().unwrap_or_default(), source))?,
            };
            next.on_demand.extend(config.on_demand.then(|| Arc::clone(copier.registry())));
            next.named.push(copier);
        }
        for (_, pattern, entry) in section.wildcards() {
            check_wildcard(&pattern, entry).map_err(|source| invalid(pattern.as_str(), source))?;
            next.wildcards.push((pattern, entry.clone()));
        }
        let mut matched = LruCache::sparse(MATCHED_MAX);
        for copier in old {
            let host = copier.config.namespace().unwrap_or_default().to_owned();
            if next.entry_for(&host).is_some_and(|config| config == copier.config) {
                matched.put(host, copier);
            }
        }
        // The validation refuses invalid patterns. The default would let no private image in.
        images.private.store(Arc::new(PrivateUpstreams::new(section).unwrap_or_default()));
        Ok(Self { matched: Some(Mutex::new(matched)), factory: Some(factory), ..next })
    }

    /// Ends the work of the upstreams that the `next` set does not have.
    pub(crate) fn retire(&self, next: &Self, images: &UpstreamImages) {
        let kept = next.all();
        for old in self.all() {
            if !kept.iter().any(|kept| Arc::ptr_eq(kept, &old)) {
                old.retire();
                images.tags.invalidate(old.upstream());
            }
        }
    }

    /// Whether there is no upstream.
    pub(crate) fn is_empty(&self) -> bool {
        self.named.is_empty() && self.on_demand.is_empty() && self.wildcards.is_empty()
    }

    /// Whether new images of some repositories wait.
    pub(crate) fn has_cooldown(&self) -> bool {
        self.named.iter().any(|copier| copier.has_cooldown())
            || self.wildcards.iter().any(|(_, entry)| entry.has_cooldown())
    }

    /// All upstreams, with those that have matched a wildcard so far.
    pub(crate) fn all(&self) -> Vec<Arc<RegistryCopier>> {
        let mut all = self.named.clone();
        if let Some(matched) = &self.matched {
            all.extend(matched.lock().iter().map(|(_, copier)| Arc::clone(copier)));
        }
        all
    }

    /// The upstreams that have a repository.
    pub(crate) fn serving(&self, repository: &RepositoryName) -> Vec<Arc<RegistryCopier>> {
        let named = self.named.iter().filter(|copier| copier.serves(repository)).cloned();
        named.chain(self.matching(repository).filter(|copier| copier.serves(repository))).collect()
    }

    /// The upstreams that may be asked when a client wants an image of a repository.
    pub(crate) fn on_demand(
        &self,
        repository: &RepositoryName,
    ) -> impl Iterator<Item = Arc<UpstreamRegistry>> {
        let matching = self.matching(repository).map(|copier| Arc::clone(copier.registry()));
        self.on_demand.iter().cloned().chain(matching)
    }

    /// The traffic of each upstream and each wildcard, by name.
    pub(crate) fn traffic(&self) -> Vec<TrafficTotals> {
        let named = self.named.iter().map(|copier| copier.registry().client.traffic.totals());
        let wildcards = self
            .wildcards
            .iter()
            .map(|(pattern, _)| UpstreamTraffic::named(pattern.as_str()).totals());
        let by_name = named.chain(wildcards).map(|totals| (totals.name.clone(), totals));
        by_name.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// Returns the upstream whose host begins the name of a repository, if it matches a wildcard.
    fn matching(&self, repository: &RepositoryName) -> Option<Arc<RegistryCopier>> {
        let matched = self.matched.as_ref().filter(|_| !self.wildcards.is_empty())?;
        let host = HostPattern::host_of(repository.as_str())?;
        if let Some(copier) = matched.lock().get(&host) {
            return Some(Arc::clone(copier));
        }
        let made = self.factory.as_ref()?.make(&self.entry_for(&host)?).inspect_err(|error| {
            tracing::warn!(host, error = %chain(error), "could not create a client for {host}: only cached images are served");
        });
        let made = made.ok()?;
        Some(Arc::clone(matched.lock().get_or_insert(host, || made)))
    }

    /// Returns the entry for a host that matches a wildcard and is not cached by another entry.
    fn entry_for(&self, host: &str) -> Option<SyncRegistry> {
        let (pattern, entry) = self.wildcards.iter().find(|(pattern, _)| pattern.matches(host))?;
        let is_named = self.on_demand.iter().any(|upstream| upstream.is_wanted(Some(host)));
        (!is_named).then(|| entry.for_host(pattern, host))
    }
}
