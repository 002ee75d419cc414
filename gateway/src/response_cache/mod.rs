//! Serves the manifests and blob sizes of hot repositories from the gateway's memory, while it holds a
//! read lease from their owner. `docs/design/leases.md` has the protocol.
//!
//! The HTTP layer has checked access control before a call arrives here.

mod lease;
mod state;

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use zot_contract::{
    BlobInfo, Blobs as _, CallContext, ManifestInfo, Manifests as _, Registry, RegistryCall,
    Result, StoredManifest,
};
use zot_metrics::MeasuredCache;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_runtime::tasks::BackgroundTasks;

use self::state::{CachedCall, CachedResponse, ResponseCacheState};
use crate::cluster_registry::ClusterRegistry;

/// Returns the context for the gateway's own calls, with the permission to read a repository.
pub type LeaseContext = Box<dyn Fn(&RepositoryName) -> CallContext + Send + Sync>;

/// A cluster with a cache for its responses. Clones share the cache.
#[derive(Clone)]
pub struct CachingRegistry(Arc<ResponseCache>);

struct ResponseCache {
    cluster: ClusterRegistry,
    context: LeaseContext,
    tasks: BackgroundTasks,
    state: Mutex<ResponseCacheState>,
}

/// A call that memory could not serve.
struct MissedCall {
    key: (RepositoryName, CachedCall),
    /// The lease under which the call begins.
    lease: Option<u64>,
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
        Self(Arc::new(ResponseCache { cluster, context, tasks, state }))
    }

    /// Returns the cached response to a call, or what [`Self::store`] needs for that of the cluster.
    fn look_up(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        call: CachedCall,
    ) -> (Option<CachedResponse>, Option<MissedCall>) {
        // These responses may not be what the rows say.
        if cx.origin.is_some() || cx.allows_stale {
            return (None, None);
        }
        let key = (repository.clone(), call);
        let (found, lease) = self.0.state.lock().look_up(&key, cx);
        MeasuredCache::Responses.read(found.is_some());
        (found, Some(MissedCall { key, lease }))
    }

    fn store(&self, missed: Option<MissedCall>, response: CachedResponse) {
        let Some(MissedCall { key, lease }) = missed else { return };
        let repository = key.0.clone();
        let begun = self.0.state.lock().store(key, lease, response);
        if let Some(id) = begun {
            self.0.tasks.spawn("hold-read-lease", Arc::clone(&self.0).hold(repository, id));
        }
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
        let (found, missed) = self.look_up(cx, repository, CachedCall::StatBlob(*digest));
        if let Some(CachedResponse::BlobInfo(info)) = found {
            return Ok(info);
        }
        let info = self.0.cluster.stat_blob(cx, repository, digest).await?;
        self.store(missed, CachedResponse::BlobInfo(info));
        Ok(info)
    }

    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        let call = CachedCall::StatManifest(reference.clone(), cx.is_use);
        let (found, missed) = self.look_up(cx, repository, call);
        if let Some(CachedResponse::ManifestInfo(info)) = found {
            return Ok(info);
        }
        let info = self.0.cluster.stat_manifest(cx, repository, reference).await?;
        let missed = missed.filter(|_| info.warning.is_none());
        self.store(missed, CachedResponse::ManifestInfo(info.clone()));
        Ok(info)
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        let call = CachedCall::GetManifest(reference.clone());
        let (found, missed) = self.look_up(cx, repository, call);
        if let Some(CachedResponse::Manifest(manifest)) = found {
            return Ok(manifest);
        }
        let manifest = self.0.cluster.get_manifest(cx, repository, reference).await?;
        let missed = missed.filter(|_| manifest.info.warning.is_none());
        self.store(missed, CachedResponse::Manifest(manifest.clone()));
        Ok(manifest)
    }
}

impl fmt::Debug for CachingRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CachingRegistry").field(&self.0.cluster).finish()
    }
}
