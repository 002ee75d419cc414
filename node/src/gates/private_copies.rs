//! Keeps the cached images of upstreams with `clientCredentials` private across restarts: marks
//! their repositories in the store, and refuses a configuration that would expose them.

use std::sync::Arc;

use parking_lot::RwLock;
use zot_config::{Config, extensions::PrivateUpstreams};
use zot_contract::{
    BoxError, CallContext, Registry, RegistryCall, RegistryError, RegistryGate, RegistryMethod,
    Work,
};
use zot_oci::RepositoryName;
use zot_storage::PrivateMarks;

use super::routed::RoutedRegistry;
use crate::OpenStoreError;

/// The most repositories that a refusal names.
const NAMED_MAX: usize = 20;

/// A registry that marks a repository of a private upstream before it stores content there.
#[derive(Debug)]
pub(crate) struct PrivateCopies {
    registry: Arc<dyn Registry>,
    stores: Arc<RoutedRegistry>,
    upstreams: RwLock<PrivateUpstreams>,
}

impl PrivateCopies {
    /// Wraps `registry`, which serves the `stores`.
    pub(crate) fn around(
        registry: Arc<dyn Registry>,
        stores: Arc<RoutedRegistry>,
        config: &Config,
    ) -> Result<Arc<Self>, OpenStoreError> {
        let copies = Self { registry, stores, upstreams: RwLock::default() };
        copies.configure(config)?;
        Ok(Arc::new(copies))
    }

    /// Adds the private upstreams of a configuration. Earlier ones stay, as they do in gateways.
    pub(crate) fn configure(&self, config: &Config) -> Result<(), OpenStoreError> {
        let Some(sync) = &config.extensions.sync else { return Ok(()) };
        let mut next = PrivateUpstreams::new(sync)
            .map_err(|error| OpenStoreError::new("extensions.sync", error))?;
        let mut upstreams = self.upstreams.write();
        next.keep(&upstreams);
        *upstreams = next;
        Ok(())
    }

    /// Whether an upstream decides who may read a repository; without one, whether that is so for any.
    pub(crate) fn is_private(&self, repository: Option<&RepositoryName>) -> bool {
        let upstreams = self.upstreams.read();
        repository.map_or(!upstreams.is_empty(), |name| upstreams.of(name.as_str()).is_some())
    }

    /// Whether the upstream at `host` decides who may read a repository.
    pub(crate) fn is_guarded_by(&self, repository: &RepositoryName, host: &str) -> bool {
        self.upstreams.read().of(repository.as_str()).is_some_and(|it| it.namespace == host)
    }

    /// Fails if a marked repository has content, and its upstream no longer guards it. Removes the
    /// marks of such repositories that are empty.
    pub(crate) async fn expect_guarded(&self) -> Result<(), BoxError> {
        let contents: Vec<_> = self.stores.stores().map(|store| store.content.clone()).collect();
        let mut exposed = Vec::new();
        for content in contents {
            let marks = PrivateMarks(&*content.metadata);
            for (name, host) in marks.list().await? {
                if !self.is_guarded_by(&name, &host) && !marks.unmark_if_empty(&name).await? {
                    exposed.push((name, host));
                }
            }
        }
        refusal_to_expose(exposed).map_or(Ok(()), |message| Err(message.into()))
    }
}

impl RegistryGate for PrivateCopies {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry, RegistryError> {
        Ok(&*self.registry)
    }

    fn accompany<'w, T: Send + 'w>(
        &self,
        _: &CallContext,
        call: RegistryCall<'_>,
        work: Work<'w, T>,
    ) -> Work<'w, T> {
        let adds_content = matches!(
            call.method,
            RegistryMethod::AcceptImage
                | RegistryMethod::FinishUpload
                | RegistryMethod::MountBlob
                | RegistryMethod::PutManifest
                | RegistryMethod::RestorePastTag
        );
        let Some(name) = call.scope.repository().filter(|_| adds_content) else { return work };
        let host = self.upstreams.read().of(name.as_str()).map(|it| it.namespace.clone());
        let Some(host) = host else { return work };
        let (content, name) = (self.stores.store(name).content.clone(), name.clone());
        Box::pin(async move {
            PrivateMarks(&*content.metadata)
                .mark(&name, &host)
                .await
                .map_err(RegistryError::from)?;
            work.await
        })
    }
}

/// Returns the refusal for repositories, each with its upstream, unless there is none.
pub(crate) fn refusal_to_expose(mut exposed: Vec<(RepositoryName, String)>) -> Option<String> {
    // Routes may share a store.
    exposed.sort();
    exposed.dedup();
    let count = exposed.len();
    let named = exposed.iter().take(NAMED_MAX).map(|(name, host)| format!("`{name}` from {host}"));
    let named = named.collect::<Vec<_>>().join(", ");
    (count > 0).then(|| {
        format!(
            "cached private images would become readable without the upstream's permission, because \
             no `clientCredentials` entry for their upstream covers their repositories ({count} in \
             all): {named}. Restore the entry. Before you remove it again, delete the images, and \
             wait until garbage collection has removed their blobs"
        )
    })
}
