//! The cached rows and the leases of this process, in memory. Nothing here waits.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use tokio::time::Instant;
use zot_oci::RepositoryName;
use zot_ports::metadata::{Row, RowKey};
use zot_timing::{LeaseStopwatch, SizedCache};

use super::{
    LEASE, MetadataCacheOptions,
    invalidation::{is_cached, repository_of},
    random,
};

/// A repository is hot after this many reads of known rows within [`HOT_WITHIN`]. A lease costs one
/// call a second.
const HOT_READS: u32 = 16;
const HOT_WITHIN: Duration = Duration::from_secs(4);

/// How long a lease is kept after its repository was last hot.
const IDLE_AFTER: Duration = Duration::from_secs(8);

/// The pause between a revocation and the next acquisition, so that writes in a row pay once.
const PAUSE_AFTER_REVOCATION: Duration = Duration::from_millis(500);

/// How long a row is served under a lease before it is read again, for the fields whose changes
/// revoke nothing.
const ROW_AGE_MAX: Duration = Duration::from_secs(60);

/// The most repositories whose reads are counted, and the most that have a lease.
const COUNTED_REPOSITORIES_MAX: usize = 8192;
const LEASED_REPOSITORIES_MAX: usize = 500;

/// A row, and the repository through which clients read it.
pub(super) type CachedRowKey = (RepositoryName, RowKey);

#[derive(Debug)]
pub(super) struct MetadataCacheState {
    rows: SizedCache<CachedRowKey, CachedRow>,
    pub(super) repositories: BTreeMap<RepositoryName, RepositoryUse>,
    /// How often rows were forgotten. A read that overlaps this may have the forgotten row.
    forgettings: u64,
    /// Whether new leases are acquired.
    pub(super) acquires: bool,
}

#[derive(Debug)]
struct CachedRow {
    /// Absent in a tombstone: the row has changed or is gone, but other nodes may still have it.
    row: Option<Row>,
    /// The lease under which the read began.
    token: Option<u64>,
    read: Instant,
    /// The last time at which the row was known to be current.
    confirmed: LeaseStopwatch,
}

/// The reads of a repository, and the leases on it.
#[derive(Debug)]
pub(super) struct RepositoryUse {
    pub(super) lease: Option<HeldLease>,
    /// The last token of this process that may be in the lease row.
    pub(super) listed: Option<u64>,
    /// The leases of gateways, by their IDs. They outlive the lease that they came from.
    pub(super) delegated: BTreeMap<u64, DelegatedLease>,
    /// The version of a closed lease row, and when it was first seen.
    pub(super) closed: Option<(u64, Instant)>,
    /// The earliest time for the next acquisition.
    pub(super) not_before: Instant,
    pub(super) last_hot: Instant,
    reads: u32,
    counted_since: Instant,
}

/// A lease of this process.
#[derive(Debug, Clone, Copy)]
pub(super) struct HeldLease {
    pub(super) token: u64,
    /// The losses of the database when it was acquired. It does not survive another one.
    pub(super) losses: u64,
    /// Runs since before its last renewal; absent while it is being acquired.
    pub(super) renewed: Option<LeaseStopwatch>,
    pub(super) renewals: u64,
}

/// A lease of a gateway.
#[derive(Debug, Clone, Copy)]
pub(super) struct DelegatedLease {
    /// The token and the renewals of the lease that it came from.
    pub(super) token: u64,
    pub(super) renewals: u64,
    pub(super) until: Instant,
}

/// A read that memory could not serve. Its result may be stored.
#[derive(Debug, Clone, Copy)]
pub(super) struct CacheMiss {
    token: Option<u64>,
    forgettings: u64,
    /// The token of a lease that the caller has to acquire.
    pub(super) acquires: Option<u64>,
}

impl HeldLease {
    /// Returns for how long it stays valid, if it is.
    pub(super) fn remaining(&self, losses: u64) -> Option<Duration> {
        let age = self.renewed.filter(|_| self.losses == losses)?.elapsed();
        LEASE.checked_sub(age).filter(|remaining| !remaining.is_zero())
    }
}

impl RepositoryUse {
    fn new(now: Instant) -> Self {
        Self {
            lease: None,
            listed: None,
            delegated: BTreeMap::new(),
            closed: None,
            not_before: now,
            last_hot: now,
            reads: 0,
            counted_since: now,
        }
    }

    /// Returns its lease if that has this token.
    pub(super) fn lease_with(&mut self, token: u64) -> Option<&mut HeldLease> {
        self.lease.as_mut().filter(|lease| lease.token == token)
    }

    /// Stops using the lease. Its token is never used again.
    pub(super) fn revoke(&mut self) {
        self.lease = None;
        self.not_before = Instant::now() + PAUSE_AFTER_REVOCATION;
    }

    /// Counts a read. Returns whether it shows that the repository is hot.
    fn count_read(&mut self, now: Instant) -> bool {
        if now - self.counted_since > HOT_WITHIN {
            (self.reads, self.counted_since) = (0, now);
        }
        self.reads += 1;
        let is_hot = self.reads >= HOT_READS;
        if is_hot {
            (self.reads, self.counted_since, self.last_hot) = (0, now, now);
        }
        is_hot
    }
}

impl MetadataCacheState {
    pub(super) fn new(options: &MetadataCacheOptions) -> Self {
        Self {
            rows: SizedCache::new(options.bytes_max),
            repositories: BTreeMap::new(),
            forgettings: 0,
            acquires: options.holds_leases,
        }
    }

    /// Returns a row that a valid lease proves to be current.
    pub(super) fn look_up(&mut self, key: &CachedRowKey, losses: u64) -> Result<Row, CacheMiss> {
        let (name, now) = (&key.0, Instant::now());
        let lease = self.repositories.get(name).and_then(|repository| repository.lease);
        // A lease that has expired may still be renewed. That proves the rows in between too.
        let token = lease.filter(|lease| lease.renewed.is_some()).map(|lease| lease.token);
        let mut miss = CacheMiss { token, forgettings: self.forgettings, acquires: None };
        let known = self.rows.get_mut(key).filter(|cached| cached.row.is_some());
        let Some(cached) = known else { return Err(miss) };
        let is_valid = lease.is_some_and(|lease| lease.remaining(losses).is_some());
        let is_current = is_valid && cached.token == token && now - cached.read < ROW_AGE_MAX;
        let found = is_current.then(|| {
            cached.confirmed = LeaseStopwatch::start();
            cached.row.clone()
        });
        if self.count_read(name, now) {
            miss.acquires = self.begin_lease(name, losses, now);
        }
        found.flatten().ok_or(miss)
    }

    fn count_read(&mut self, name: &RepositoryName, now: Instant) -> bool {
        if let Some(repository) = self.repositories.get_mut(name) {
            return repository.count_read(now);
        }
        if self.acquires && self.repositories.len() < COUNTED_REPOSITORIES_MAX {
            self.repositories.insert(name.clone(), RepositoryUse::new(now));
        }
        false
    }

    /// Returns the token for a new lease, if one is due.
    fn begin_lease(&mut self, name: &RepositoryName, losses: u64, now: Instant) -> Option<u64> {
        self.repositories.get(name).filter(|it| it.lease.is_none() && it.not_before <= now)?;
        let leased = self.repositories.values().filter(|it| it.lease.is_some()).count();
        if !self.acquires || leased >= LEASED_REPOSITORIES_MAX {
            return None;
        }
        let token = random();
        let lease = HeldLease { token, losses, renewed: None, renewals: 0 };
        self.repositories.get_mut(name)?.lease = Some(lease);
        Some(token)
    }

    /// Stores the result of a read that began after `miss`.
    pub(super) fn store(&mut self, key: CachedRowKey, miss: CacheMiss, found: Option<&Row>) {
        let Some(row) = found.filter(|row| is_cached(&key.1, &row.value)) else {
            if self.rows.get_mut(&key).is_some() {
                self.insert(key, None, None);
            }
            return;
        };
        let lease = self.repositories.get(&key.0).and_then(|repository| repository.lease);
        let is_leased = lease.is_some_and(|lease| Some(lease.token) == miss.token);
        if is_leased || miss.forgettings == self.forgettings {
            // The value may be a part of a much larger response.
            let row = Row { value: Bytes::copy_from_slice(&row.value), version: row.version };
            self.insert(key, Some(row), miss.token);
        }
    }

    fn insert(&mut self, key: CachedRowKey, row: Option<Row>, token: Option<u64>) {
        let value_bytes = row.as_ref().map_or(0, |row| row.value.len());
        let bytes = value_bytes + key.0.as_str().len() + key.1.encode().len();
        let (read, confirmed) = (Instant::now(), LeaseStopwatch::start());
        self.rows.insert(key, CachedRow { row, token, read, confirmed }, bytes);
    }

    /// Returns a row that was current less than `age_max` ago.
    pub(super) fn stale(&mut self, key: &CachedRowKey, age_max: Duration) -> Option<Row> {
        let cached = self.rows.get_mut(key)?;
        cached.row.clone().filter(|_| cached.confirmed.elapsed() < age_max)
    }

    /// Returns whether the last that this process saw of a row is that it changed or is gone.
    pub(super) fn has_tombstone(&mut self, key: &CachedRowKey) -> bool {
        self.rows.get_mut(key).is_some_and(|cached| cached.row.is_none())
    }

    /// Replaces a row that is no longer true with a tombstone.
    pub(super) fn forget(&mut self, key: &RowKey) {
        if let Some(name) = repository_of(key) {
            self.forgettings += 1;
            self.insert((name.clone(), key.clone()), None, None);
        }
    }

    /// Has the next client read a row from the database. It stays in memory for an outage.
    pub(super) fn expire(&mut self, key: &RowKey) {
        let Some(name) = repository_of(key) else { return };
        if let Some(cached) = self.rows.get_mut(&(name.clone(), key.clone())) {
            cached.token = None;
        }
    }

    /// Drops the repositories that are no longer hot. Returns the tokens that their lease rows may
    /// still have.
    pub(super) fn drop_idle(&mut self) -> Vec<(RepositoryName, u64)> {
        let (now, mut listed) = (Instant::now(), Vec::new());
        self.repositories.retain(|name, repository| {
            repository.delegated.retain(|_, delegated| delegated.until > now);
            let stays = now - repository.last_hot < IDLE_AFTER || !repository.delegated.is_empty();
            listed.extend(repository.listed.filter(|_| !stays).map(|token| (name.clone(), token)));
            stays
        });
        listed
    }
}
