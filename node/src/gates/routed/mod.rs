//! Several stores as one registry (`storage.subPaths`): the first component of a repository's name
//! chooses the store.

mod hidden;

use std::collections::BTreeMap;

use zot_contract::{
    Blobs as _, CallContext, Catalog as _, ImageAuditEntry, ListPage, PageRequest, Registry,
    RegistryAdministration, RegistryCall, RegistryGate, Result,
};
use zot_oci::{Digest, RepositoryName};
use zot_replication::RoutedEngines;
use zot_storage::Engine;

/// A default store, and others by route.
#[derive(Debug)]
pub(crate) struct RoutedRegistry {
    default: Engine,
    /// By route as the configuration has it: `/a` is for repositories whose names begin with `a/`.
    routes: BTreeMap<String, Engine>,
}

impl RoutedRegistry {
    pub(crate) fn new(default: Engine, routes: BTreeMap<String, Engine>) -> Self {
        Self { default, routes }
    }

    /// The route of a repository; nothing if the default store has it. The default store has every
    /// name with a single component.
    fn route(&self, repository: &RepositoryName) -> Option<(&str, &Engine)> {
        let route = self.routes.get_key_value(&route_of(repository)?);
        route.map(|(route, engine)| (route.as_str(), engine))
    }

    /// The store of names without a route.
    pub(crate) fn default_store(&self) -> &Engine {
        &self.default
    }

    /// All stores. Routes may share one.
    pub(crate) fn stores(&self) -> impl Iterator<Item = &Engine> {
        std::iter::once(&self.default).chain(self.routes.values())
    }

    /// The store of a repository.
    pub(crate) fn store(&self, repository: &RepositoryName) -> &Engine {
        self.route(repository).map_or(&self.default, |(_, engine)| engine)
    }
}

impl RoutedEngines for RoutedRegistry {
    fn engine(&self, repository: &RepositoryName) -> &Engine {
        self.store(repository)
    }

    fn default_engine(&self) -> &Engine {
        &self.default
    }
}

/// The route that a repository has if the configuration contains it.
pub(crate) fn route_of(repository: &RepositoryName) -> Option<String> {
    let (first, _) = repository.as_str().split_once('/')?;
    Some(format!("/{first}"))
}

impl RegistryGate for RoutedRegistry {
    /// User records belong to no repository, so the default store has them.
    fn admit(&self, _: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(call.scope.repository().map_or(&self.default, |repository| self.store(repository)))
    }

    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        // Another store's bytes cannot be linked to.
        let route = |name| self.route(name).map(|(route, _)| route);
        if from.is_none_or(|from| route(from) == route(repository)) {
            self.store(repository).mount_blob(cx, repository, digest, from).await
        } else {
            Ok(false)
        }
    }

    async fn list_repositories(
        &self,
        cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        let mut pages = vec![self.default.list_repositories(cx, page).await?];
        for store in self.routes.values() {
            pages.push(store.list_repositories(cx, page).await?);
        }
        Ok(merge(pages, page.entries_max))
    }

    async fn list_image_audit_entries(
        &self,
        cx: &CallContext,
        log: &str,
        page: &PageRequest,
    ) -> Result<ListPage<ImageAuditEntry>> {
        let mut pages = Vec::new();
        for store in self.stores() {
            pages.push(store.list_image_audit_entries(cx, log, page).await?);
        }
        Ok(merge(pages, page.entries_max))
    }
}

/// The first `entries_max` entries of all result pages. Each page has that many entries of its
/// store, so none is missing.
fn merge<T: Ord>(pages: Vec<ListPage<T>>, entries_max: usize) -> ListPage<T> {
    let more = pages.iter().any(|page| page.more);
    let mut entries: Vec<T> = pages.into_iter().flat_map(|page| page.entries).collect();
    entries.sort_unstable();
    entries.dedup();
    let more = more || entries.len() > entries_max;
    entries.truncate(entries_max);
    ListPage { entries, more }
}

#[cfg(test)]
mod tests;
