//! Serves the rows of hot repositories from memory, under read leases. `docs/design/leases.md` has the
//! protocol and its safety argument.
//!
//! | file | has |
//! |---|---|
//! | `invalidation.rs` | which changes make a cached row wrong |
//! | `lease_row.rs` | the row that lists the holders |
//! | `writer.rs` | commits, which revoke leases first |
//! | `holder.rs` | the leases of this process |
//! | `delegation.rs` | the leases that it grants to gateways |
//! | `state.rs` | the cached rows and the leases in memory |
//! | `reads.rs` | the reads of clients |

mod delegation;
mod holder;
mod invalidation;
mod reads;
mod state;
mod writer;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};
use uuid::Uuid;
use zot_contract::LeaseRevocation;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::metadata::{
    CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, Transaction,
};
use zot_runtime::tasks::{SharedCalls, spawn};

use crate::{Error, Result, format::FormatCheck};
use state::MetadataCacheState;

pub(crate) use reads::CachedReads;

/// How long a lease is valid, from before the call that acquired or renewed it.
const LEASE: Duration = Duration::from_millis(1500);

/// How long others wait for a lease to end. Their clocks may run a tenth faster than the holder's.
const EXPIRED_AFTER: Duration = Duration::from_millis(1650);

/// How long closing the store waits for the release of leases. Those that stay only delay one write.
const RELEASED_WITHIN: Duration = Duration::from_secs(1);

/// The settings of a [`MetadataCache`].
#[derive(Clone)]
pub struct MetadataCacheOptions {
    /// Whether this process acquires leases. It revokes those of others in any case.
    pub holds_leases: bool,
    /// The memory for rows.
    pub bytes_max: usize,
    /// How long a row may be served after it was last known to be current, if the call allows that
    /// and the database is unreachable.
    pub stale_for: Duration,
    /// Whether that includes tags.
    pub stale_tags: bool,
    /// Fails while another process that uses the rows knows no leases.
    pub format_check: Option<FormatCheck>,
}

/// Calls the processes that hold leases.
#[boxed]
pub trait LeaseRevoker: Send + Sync {
    /// Returns whether the node at `address` has confirmed the revocation.
    async fn revoke(
        &self,
        address: &str,
        repository: &RepositoryName,
        revocation: LeaseRevocation,
    ) -> bool;
}

/// A store of rows whose commits revoke read leases, and which caches the reads of clients.
///
/// Its own methods always read the database. Every process that changes tags, manifests or links
/// while others serve clients must write through one.
pub struct MetadataCache {
    database: Arc<dyn MetadataStore>,
    options: MetadataCacheOptions,
    /// Identifies this run of the process in lease rows.
    process: u64,
    /// The address at which writers reach this process; empty if they cannot, and have to wait.
    address: Mutex<String>,
    revoker: Mutex<Option<Arc<dyn LeaseRevoker>>>,
    state: Mutex<MetadataCacheState>,
    /// Signals that a lease was renewed, revoked or released.
    changed: watch::Sender<()>,
    reads: SharedCalls<RowKey, Option<Row>, Error>,
    /// The losses of the database, and when this process noticed the last one, or started.
    last_loss: Mutex<(u64, Instant)>,
    /// Whether this process has seen the store in the format for leases.
    is_fenced: AtomicBool,
    /// Whether the last call did not reach the database.
    is_unreachable: AtomicBool,
}

impl MetadataCache {
    /// Wraps a database that has just responded. Needs a tokio runtime.
    pub fn start(database: Arc<dyn MetadataStore>, options: MetadataCacheOptions) -> Arc<Self> {
        let cache = Arc::new(Self {
            process: random(),
            address: Mutex::default(),
            revoker: Mutex::default(),
            state: Mutex::new(MetadataCacheState::new(&options)),
            changed: watch::Sender::new(()),
            reads: SharedCalls::new(|error: &Error| Some(error.duplicate())),
            last_loss: Mutex::new((database.losses(), Instant::now())),
            is_fenced: AtomicBool::new(false),
            is_unreachable: AtomicBool::new(false),
            database,
            options,
        });
        if cache.options.holds_leases {
            spawn(holder::keep_renewing(Arc::downgrade(&cache)));
        }
        cache
    }

    /// Sets how this process revokes the leases of others. Without it, writes wait until they expire.
    pub fn revoke_with(&self, revoker: Arc<dyn LeaseRevoker>) {
        *self.revoker.lock() = Some(revoker);
    }

    /// Sets the address at which others revoke the leases of this process.
    pub fn advertise(&self, address: &str) {
        address.clone_into(&mut self.address.lock());
    }

    /// Notes what the result of a call says about the database.
    fn observed<T>(&self, result: Result<T>) -> Result<T> {
        match &result {
            Ok(_) => self.is_unreachable.store(false, Ordering::Relaxed),
            Err(error) if error.is_out_of_reach() => {
                self.is_unreachable.store(true, Ordering::Relaxed);
            }
            Err(_) => {}
        }
        self.last_loss();
        result
    }

    /// Returns the last time at which the database may have lost lease rows, as far as this process
    /// can tell.
    fn last_loss(&self) -> Instant {
        let mut last = self.last_loss.lock();
        let losses = self.database.losses();
        if last.0 != losses {
            *last = (losses, Instant::now());
        }
        last.1
    }
}

fn random() -> u64 {
    Uuid::new_v4().as_u64_pair().1
}

#[deny(clippy::missing_trait_methods)]
#[boxed]
impl MetadataStore for MetadataCache {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        self.observed(self.database.get(key).await)
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        self.observed(self.database.get_many(keys).await)
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.observed(self.database.scan(scan, limit).await)
    }

    async fn keys(&self, scan: &RowRange, limit: usize) -> Result<Vec<RowKey>> {
        self.observed(self.database.keys(scan, limit).await)
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.observed(self.database.walk(kind, after).await)
    }

    async fn snapshot(&self) -> Result<Option<Box<dyn MetadataStore>>> {
        self.database.snapshot().await
    }

    /// One change is reserved for the lease row.
    fn changes_max(&self) -> usize {
        match self.database.changes_max() {
            usize::MAX => usize::MAX,
            limit => limit - 1,
        }
    }

    fn losses(&self) -> u64 {
        self.database.losses()
    }

    fn server(&self) -> Option<String> {
        self.database.server()
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        self.commit_revoking(transaction).await
    }

    async fn close(&self) -> Result<()> {
        self.release_all(RELEASED_WITHIN).await;
        self.database.close().await
    }
}

impl fmt::Debug for MetadataCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MetadataCache").field(&self.database).finish()
    }
}

impl fmt::Debug for MetadataCacheOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetadataCacheOptions")
            .field("holds_leases", &self.holds_leases)
            .field("bytes_max", &self.bytes_max)
            .finish_non_exhaustive()
    }
}
