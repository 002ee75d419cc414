//! Serves the manifests and blob sizes of hot repositories from the gateway's memory, while it holds a
//! read lease from their owner. Concurrent equal reads share a call.
//! `docs/design/leases.md` has the protocol.
//!
//! The HTTP layer has checked access control before a call arrives here.

mod lease;
mod state;

use std::{fmt, sync::Arc};

use futures::FutureExt as _;
use parking_lot::Mutex;
use zot_contract::{
    BlobInfo, Blobs as _, CallContext, ManifestInfo, Manifests as _, Registry, RegistryCall,
    RegistryError, Result, StoredManifest,
};
use zot_metrics::MeasuredCache;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_runtime::{
    fairness::RequestFlow,
    tasks::{BackgroundTasks, BatchCaller, SharedCalls},
    telemetry::chain,
};

use self::state::{CachedCall, CachedResponse, ResponseCacheState};
use crate::cluster_registry::ClusterRegistry;

/// Returns the context for the gateway's own calls, with the permission to read a repository.
pub type LeaseContext = Box<dyn Fn(&RepositoryName) -> CallContext + Send + Sync>;

/// A call, and whether it is for the registry itself and whether it is a use of the image.
type SharedCallKey = (RepositoryName, CachedCall, [bool; 2]);

/// A cluster with a cache for its responses. Clones share the cache.
#[derive(Clone)]
pub struct CachingRegistry(Arc<ResponseCache>);

struct ResponseCache {
    cluster: ClusterRegistry,
    context: LeaseContext,
    tasks: BackgroundTasks,
    state: Mutex<ResponseCacheState>,
    calls: SharedCalls<SharedCallKey, CachedResponse, RegistryError>,
}

impl CachingRegistry {
    /// Wraps `cluster` with a cache of `bytes_max`. Its leases are held among `tasks`.
    pub fn new(
        cluster: ClusterRegistry,
        bytes_max: usize,
        context: LeaseContext,
        tasks: BackgroundTasks,
    ) -> Self {
        let state = Mutex::new(ResponseCacheState::new(bytes_max));
        let calls = SharedCalls::new(|error: &RegistryError| {
            error.duplicate(|cause| chain(&**cause).to_string())
        });
        Self(Arc::new(ResponseCache { cluster, context, tasks, state, calls }))
    }

    /// Returns the response to a call, from memory or from the cluster.
    async fn read(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        call: CachedCall,
    ) -> Result<CachedResponse> {
        // These responses may not be what the rows say, or not be the same for other clients.
        if cx.origin.is_some() || cx.allows_stale || cx.upstream_login.is_some() {
            return self.call_cluster(cx, repository, &call, 0).boxed().await;
        }
        let key = (repository.clone(), call);
        let (found, lease) = self.0.state.lock().look_up(&key, cx);
        MeasuredCache::Responses.read(found.is_some());
        if let Some(response) = found {
            return Ok(response);
        }
        let shared = (key.0.clone(), key.1.clone(), [cx.is_internal, cx.is_use]);
        let call = &shared.1;
        let ask = |others| self.call_cluster(cx, repository, call, others).boxed();
        let response = self.0.calls.run(&shared, BatchCaller::FirstRead, &ask).await?;
        if !response.has_warning() {
            let begun = self.0.state.lock().store(key, lease, response.clone());
            if let Some(id) = begun {
                let holding =
                    RequestFlow::EXEMPT.scope(Arc::clone(&self.0).hold(repository.clone(), id));
                self.0.tasks.spawn("hold-read-lease", holding);
            }
        }
        Ok(response)
    }

    /// Calls the cluster, for this client and for others.
    async fn call_cluster(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        call: &CachedCall,
        shared_with: u32,
    ) -> Result<CachedResponse> {
        let (cluster, cx) = (&self.0.cluster, &CallContext { shared_with, ..cx.clone() });
        Ok(match call {
            CachedCall::StatBlob(digest) => {
                CachedResponse::BlobInfo(cluster.stat_blob(cx, repository, digest).await?)
            }
            CachedCall::StatManifest(name, _) => {
                CachedResponse::ManifestInfo(cluster.stat_manifest(cx, repository, name).await?)
            }
            CachedCall::GetManifest(name) => {
                CachedResponse::Manifest(cluster.get_manifest(cx, repository, name).await?)
            }
        })
    }
}

impl zot_contract::RegistryGate for CachingRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&self.0.cluster)
    }

    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        match self.read(cx, repository, CachedCall::StatBlob(*digest)).await? {
            CachedResponse::BlobInfo(info) => Ok(info),
            _ => Err(wrong_response()),
        }
    }

    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        let call = CachedCall::StatManifest(reference.clone(), cx.is_use);
        match self.read(cx, repository, call).await? {
            CachedResponse::ManifestInfo(info) => Ok(info),
            _ => Err(wrong_response()),
        }
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        match self.read(cx, repository, CachedCall::GetManifest(reference.clone())).await? {
            CachedResponse::Manifest(manifest) => Ok(manifest),
            _ => Err(wrong_response()),
        }
    }
}

fn wrong_response() -> RegistryError {
    RegistryError::internal("the response cache returned the response to another call")
}

impl fmt::Debug for CachingRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CachingRegistry").field(&self.0.cluster).finish()
    }
}
