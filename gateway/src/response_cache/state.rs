//! The cached responses and the leases of this gateway, in memory. Nothing here waits.

use std::{collections::HashMap, time::Duration};

use bytes::Bytes;
use tokio::time::Instant;
use uuid::Uuid;
use zot_contract::{
    BlobInfo, CACHED_PULLS_MAX, CachedPulls, CallContext, LeaseGrant, ManifestInfo, StoredManifest,
};
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_timing::{ExpiringCache, LeaseStopwatch, SizedCache};

/// A repository is hot after this many successful calls within [`HOT_WITHIN`].
const HOT_CALLS: u32 = 16;
const HOT_WITHIN: Duration = Duration::from_secs(2);

/// The most repositories whose calls are counted, and the most that have a lease. Each lease keeps a
/// call to a node open.
const COUNTED_REPOSITORIES_MAX: usize = 4096;
const LEASED_REPOSITORIES_MAX: usize = 64;

/// An upper bound for the texts in a key and in the properties of a manifest.
const TEXT_BYTES: usize = 512;

/// A call whose response is cached.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum CachedCall {
    StatBlob(Digest),
    /// With whether it counts as a use of the image, which the node has to see now and then.
    StatManifest(ManifestReference, bool),
    GetManifest(ManifestReference),
}

#[derive(Debug, Clone)]
pub(super) enum CachedResponse {
    BlobInfo(BlobInfo),
    ManifestInfo(ManifestInfo),
    Manifest(StoredManifest),
}

#[derive(Debug)]
pub(super) struct ResponseCacheState {
    responses: SizedCache<(RepositoryName, CachedCall), LeasedResponse>,
    /// The calls for repositories without a lease, and since when they are counted.
    calls: ExpiringCache<RepositoryName, (u32, Instant)>,
    leases: HashMap<RepositoryName, GatewayLease>,
}

#[derive(Debug)]
struct LeasedResponse {
    response: CachedResponse,
    /// The lease under which its call began.
    lease: u64,
    received: Instant,
}

#[derive(Debug)]
struct GatewayLease {
    id: u64,
    /// The last grant, and the time since before it was requested. Absent before the first one, and
    /// after the end of the lease.
    granted: Option<(LeaseGrant, LeaseStopwatch)>,
    /// The calls since the last renewal.
    calls: u32,
    /// The pulls that the node has not counted.
    pulls: HashMap<(ManifestReference, Digest), CachedPulls>,
}

impl CachedResponse {
    /// Whether it has a remark for the client, which the rows do not determine.
    pub(super) fn has_warning(&self) -> bool {
        match self {
            Self::BlobInfo(_) => false,
            Self::ManifestInfo(info) | Self::Manifest(StoredManifest { info, .. }) => {
                info.warning.is_some()
            }
        }
    }
}

impl GatewayLease {
    /// Whether a response may be served. This clock may run a tenth slower than the node's.
    fn covers(&self, cached: &LeasedResponse) -> bool {
        self.granted.is_some_and(|(grant, requested)| {
            cached.lease == self.id
                && requested.elapsed() < grant.valid_for / 10 * 9
                && cached.received.elapsed() < grant.reuse_for
        })
    }

    /// Counts a pull. Returns `false` if there is no room, so that the node has to.
    fn count_pull(
        &mut self,
        cx: &CallContext,
        reference: &ManifestReference,
        digest: Digest,
    ) -> bool {
        let key = (reference.clone(), digest);
        if self.pulls.len() >= CACHED_PULLS_MAX && !self.pulls.contains_key(&key) {
            return false;
        }
        let count = self.pulls.get(&key).map_or(0, |pulls| pulls.count) + 1;
        let (reference, last_by) = (reference.clone(), cx.subject.clone());
        self.pulls.insert(key, CachedPulls { reference, digest, count, last_by });
        true
    }
}

impl ResponseCacheState {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            responses: SizedCache::new(bytes_max),
            calls: ExpiringCache::new(COUNTED_REPOSITORIES_MAX),
            leases: HashMap::new(),
        }
    }

    /// Returns a response that may be served, and the lease that is held now.
    pub(super) fn look_up(
        &mut self,
        key: &(RepositoryName, CachedCall),
        cx: &CallContext,
    ) -> (Option<CachedResponse>, Option<u64>) {
        let Some(lease) = self.leases.get_mut(&key.0).filter(|it| it.granted.is_some()) else {
            return (None, None);
        };
        lease.calls = lease.calls.saturating_add(1);
        let cached = self.responses.get_mut(key).filter(|cached| lease.covers(cached));
        let found = cached.map(|cached| cached.response.clone()).filter(|response| {
            match (&key.1, response) {
                (CachedCall::GetManifest(reference), CachedResponse::Manifest(manifest)) => {
                    cx.is_internal || lease.count_pull(cx, reference, manifest.info.digest)
                }
                _ => true,
            }
        });
        (found, Some(lease.id))
    }

    /// Stores the response to a call that began under `lease`. Returns the ID of a lease that the
    /// caller has to hold, if the repository has become hot.
    pub(super) fn store(
        &mut self,
        key: (RepositoryName, CachedCall),
        lease: Option<u64>,
        mut response: CachedResponse,
    ) -> Option<u64> {
        let Some(lease) = lease else { return self.count_call(key.0) };
        let mut bytes = TEXT_BYTES;
        if let CachedResponse::Manifest(manifest) = &mut response {
            // They may be a part of a much larger buffer.
            manifest.bytes = Bytes::copy_from_slice(&manifest.bytes);
            bytes += manifest.bytes.len();
        }
        let cached = LeasedResponse { response, lease, received: Instant::now() };
        self.responses.insert(key, cached, bytes);
        None
    }

    fn count_call(&mut self, name: RepositoryName) -> Option<u64> {
        if self.leases.contains_key(&name) || self.leases.len() >= LEASED_REPOSITORIES_MAX {
            return None;
        }
        let (calls, since) = self.calls.get(&name).copied().unwrap_or((0, Instant::now()));
        let left = HOT_WITHIN.saturating_sub(since.elapsed());
        self.calls.insert(name.clone(), (calls + 1, since), left);
        if calls + 1 < HOT_CALLS {
            return None;
        }
        let id = Uuid::new_v4().as_u64_pair().1;
        self.leases
            .insert(name, GatewayLease { id, granted: None, calls: 0, pulls: HashMap::new() });
        Some(id)
    }

    /// Begins or extends a lease; nothing ends it. Returns the calls and the pulls since the last time.
    pub(super) fn grant(
        &mut self,
        name: &RepositoryName,
        granted: Option<(LeaseGrant, LeaseStopwatch)>,
    ) -> (u32, Vec<CachedPulls>) {
        let Some(lease) = self.leases.get_mut(name) else { return (0, Vec::new()) };
        lease.granted = granted;
        (std::mem::take(&mut lease.calls), lease.pulls.drain().map(|(_, pulls)| pulls).collect())
    }

    /// Allows the next lease on a repository.
    pub(super) fn remove_lease(&mut self, name: &RepositoryName) {
        self.leases.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn key() -> (RepositoryName, CachedCall) {
        ("app".parse().unwrap(), CachedCall::StatBlob(Digest::sha256(b"")))
    }

    /// Reads like a client. Returns whether the response came from memory.
    fn read(state: &mut ResponseCacheState) -> bool {
        let (found, lease) = state.look_up(&key(), &CallContext::internal());
        if found.is_none() {
            state.store(key(), lease, CachedResponse::BlobInfo(BlobInfo { size: 1 }));
        }
        found.is_some()
    }

    fn grant(state: &mut ResponseCacheState) {
        let grant = LeaseGrant { valid_for: 10 * MINUTE, reuse_for: 15 * MINUTE };
        state.grant(&key().0, Some((grant, LeaseStopwatch::start())));
    }

    /// Makes the repository hot, and grants its lease.
    fn acquire(state: &mut ResponseCacheState) {
        assert!((0..HOT_CALLS).all(|_| !read(state)));
        grant(state);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_is_served_only_under_its_own_lease() {
        let state = &mut ResponseCacheState::new(1 << 20);
        acquire(state);
        assert_eq!([read(state), read(state)], [false, true]);
        advance(9 * MINUTE).await;
        assert!(!read(state) && !read(state), "the node's clock may be a tenth faster");
        grant(state);
        assert!(read(state));

        state.grant(&key().0, None);
        assert!(!read(state));
        state.remove_lease(&key().0);
        acquire(state);
        assert_eq!([read(state), read(state)], [false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_node_sees_that_content_is_in_use_however_long_the_lease_lasts() {
        let state = &mut ResponseCacheState::new(1 << 20);
        acquire(state);
        let mut from_memory = vec![read(state)];
        for _ in 0..4 {
            advance(5 * MINUTE).await;
            grant(state);
            from_memory.push(read(state));
        }
        assert_eq!(from_memory, [false, true, true, false, true]);
    }
}
