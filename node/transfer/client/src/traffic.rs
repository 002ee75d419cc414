//! The savings of the cache: the requests and bytes from each upstream, beside those to clients.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use zot_config::extensions::SyncRegistry;
use zot_contract::BlobBody;

use crate::metrics::{FETCHED_BYTES, SERVED_BYTES, SERVED_REQUESTS};

/// The counters by name. They outlast changes of the configuration, which bounds their number.
static BY_NAME: Mutex<BTreeMap<String, Arc<UpstreamTraffic>>> = Mutex::new(BTreeMap::new());

/// The counters of an upstream, or of all that match a pattern of hosts.
#[derive(Debug, Default)]
pub struct UpstreamTraffic {
    name: String,
    upstream_requests: AtomicU64,
    upstream_bytes: AtomicU64,
    served_requests: AtomicU64,
    served_bytes: AtomicU64,
}

/// The traffic of an upstream's repositories since the process started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrafficTotals {
    /// The upstream, or a pattern of hosts.
    pub name: String,
    /// Requests to the upstream.
    pub upstream_requests: u64,
    /// Bytes of manifests and blobs from the upstream.
    pub upstream_bytes: u64,
    /// Client requests that were served.
    pub served_requests: u64,
    /// Bytes of manifests and blobs to clients.
    pub served_bytes: u64,
}

impl UpstreamTraffic {
    /// Returns the counters of an entry of the configuration.
    pub(crate) fn for_entry(config: &SyncRegistry) -> Arc<Self> {
        Self::named(config.wildcard().or_else(|| config.namespace()).unwrap_or_default())
    }

    /// Returns the counters of an upstream, or of a pattern of hosts.
    pub fn named(name: &str) -> Arc<Self> {
        let new = || Arc::new(Self { name: name.to_owned(), ..Self::default() });
        Arc::clone(BY_NAME.lock().entry(name.to_owned()).or_insert_with(new))
    }

    pub(crate) fn count_upstream_request(&self) {
        self.upstream_requests.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_upstream_bytes(&self, bytes: u64) {
        self.upstream_bytes.fetch_add(bytes, Relaxed);
        FETCHED_BYTES.add([&self.name], bytes);
    }

    /// Counts a client request whose response has so many bytes of content.
    pub fn count_served(&self, bytes: u64) {
        self.served_requests.fetch_add(1, Relaxed);
        SERVED_REQUESTS.add([&self.name], 1);
        self.count_served_bytes(bytes);
    }

    /// Counts the bytes of a blob as the client reads them. Runtimes request open ranges, and read
    /// only their beginning.
    pub fn counting(self: Arc<Self>, body: BlobBody) -> BlobBody {
        let stream = body.stream.inspect_ok(move |piece| self.count_served_bytes(piece.length()));
        BlobBody { stream: stream.boxed(), ..body }
    }

    fn count_served_bytes(&self, bytes: u64) {
        self.served_bytes.fetch_add(bytes, Relaxed);
        SERVED_BYTES.add([&self.name], bytes);
    }

    /// Returns the counts so far.
    pub fn totals(&self) -> TrafficTotals {
        TrafficTotals {
            name: self.name.clone(),
            upstream_requests: self.upstream_requests.load(Relaxed),
            upstream_bytes: self.upstream_bytes.load(Relaxed),
            served_requests: self.served_requests.load(Relaxed),
            served_bytes: self.served_bytes.load(Relaxed),
        }
    }
}
