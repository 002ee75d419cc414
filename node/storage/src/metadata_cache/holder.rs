//! Acquires, renews and gives up the leases of this process.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use futures::future::join_all;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};
use zot_contract::LeaseRevocation;
use zot_oci::RepositoryName;
use zot_ports::metadata::{
    CommitOutcome, ConflictRetries, MetadataStore, Row, RowCondition, RowKey, TableRow,
    Transaction, retry_conflicts,
};
use zot_runtime::{fairness::RequestFlow, tasks::spawn, telemetry::chain};
use zot_timing::LeaseStopwatch;

use super::{EXPIRED_AFTER, LEASE, MetadataCache};
use crate::{
    Result,
    format::{FormatNeed, SCHEMA_WITH_LEASES, raise_format},
    tables::{
        ReadLeaseTable,
        rows::{LeaseHolder, LeaseRow, SchemaRow},
    },
};

/// The pause between the beginnings of two renewals. The rest of a lease is the time that one may take.
const RENEWED_EVERY: Duration = Duration::from_secs(1);

/// The pause after an acquisition that failed, or that found a writer waiting.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// The most holders of a lease row. The next one closes it, which removes those that have died.
const HOLDERS_MAX: usize = 256;

/// Renews the leases of a cache for as long as it exists.
pub(super) async fn keep_renewing(cache: Weak<MetadataCache>) {
    let mut ticks = interval(RENEWED_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(cache) = cache.upgrade() else { return };
        let idle = cache.state.lock().drop_idle();
        for (name, token) in idle {
            let cache = Arc::clone(&cache);
            // If this fails, the next write finds out that the lease has ended.
            spawn(async move { cache.unlist(&name, token).await.ok() });
        }
        // If this fails, clients read the database until the next one succeeds.
        timeout(LEASE, RequestFlow::EXEMPT.scope(cache.renew_all())).await.ok();
    }
}

/// Whether a store with this schema row keeps out releases that know no leases.
pub(super) fn is_fence(schema: Option<&Row>) -> bool {
    let schema = schema.and_then(|row| row.read::<SchemaRow>(&RowKey::Schema).ok());
    schema.is_some_and(|schema| schema.version >= SCHEMA_WITH_LEASES && schema.filler.is_empty())
}

impl MetadataCache {
    /// Acquires the lease that the state has begun with `token`.
    pub(super) async fn acquire(self: Arc<Self>, name: RepositoryName, token: u64) {
        let renewed = self.list(&name, token).await.unwrap_or_else(|error| {
            tracing::debug!(repository = %name, error = %chain(&error), "could not acquire a read lease; reading the database instead");
            None
        });
        let mut state = self.state.lock();
        let Some(repository) = state.repositories.get_mut(&name) else { return };
        // Otherwise, a writer has revoked it meanwhile.
        if let Some(lease) = repository.lease_with(token) {
            lease.renewed = renewed;
            if renewed.is_none() {
                repository.lease = None;
                repository.not_before = Instant::now() + PAUSE_AFTER_FAILURE;
            }
        }
    }

    /// Adds a token to the lease row. Returns the age of the lease, if there is one now.
    async fn list(&self, name: &RepositoryName, token: u64) -> Result<Option<LeaseStopwatch>> {
        self.check_members()?;
        let mut attempts = ConflictRetries::default();
        loop {
            let key = ReadLeaseTable::key(name);
            let mut found = self.get_many(&[RowKey::Schema, key.raw.clone()]).await?.into_iter();
            let (schema, row) = (found.next().flatten(), found.next().flatten());
            if !is_fence(schema.as_ref()) {
                let check = self.options.format_check.as_ref();
                if !raise_format(self, check, FormatNeed::Leases).await? {
                    return Ok(None);
                }
            }
            self.is_fenced.store(true, Ordering::Relaxed);
            let row = row.map(|row| key.clone().decode(row)).transpose()?;
            let expect = RowCondition::unchanged(row.as_ref().map(|row| row.version));
            let Some(lease) = self.with_token(name, token, row.as_ref()) else { return Ok(None) };
            let listing = Transaction::of(vec![key.put_if(expect, &lease)]);
            let begun = LeaseStopwatch::start();
            if self.commit(listing).await? == CommitOutcome::Committed {
                return Ok(lease.renews(token).then_some(begun));
            }
            attempts.again().await?;
        }
    }

    /// Returns the lease row that replaces `row`; nothing if a writer goes first.
    fn with_token(
        &self,
        name: &RepositoryName,
        token: u64,
        row: Option<&TableRow<ReadLeaseTable>>,
    ) -> Option<LeaseRow> {
        let mut lease = row.map(|row| row.value.clone()).unwrap_or_default();
        let address = self.address.lock().clone();
        let mut state = self.state.lock();
        let repository = state.repositories.get_mut(name)?;
        repository.lease_with(token)?;
        if let Some(row) = row.filter(|_| lease.is_closed) {
            let seen = repository.closed.filter(|(version, _)| *version == row.version);
            let (_, since) =
                *repository.closed.insert(seen.unwrap_or((row.version, Instant::now())));
            // Twice the wait of its writer, which has died by then.
            if since.elapsed() < EXPIRED_AFTER * 2 {
                return None;
            }
            lease = LeaseRow::default();
        }
        lease.holders.retain(|holder| holder.process != self.process);
        if lease.holders.len() >= HOLDERS_MAX {
            lease.is_closed = true;
        }
        lease.holders.push(LeaseHolder { process: self.process, token, address });
        repository.listed = Some(token);
        Some(lease)
    }

    fn check_members(&self) -> Result<()> {
        self.options.format_check.as_ref().map_or(Ok(()), |check| check(SCHEMA_WITH_LEASES))
    }

    /// Renews all leases with one read.
    async fn renew_all(&self) -> Result<()> {
        let held: Vec<(RepositoryName, u64)> = {
            let state = self.state.lock();
            let leases = state.repositories.iter().filter_map(|(name, repository)| {
                let lease = repository.lease.filter(|lease| lease.renewed.is_some())?;
                Some((name.clone(), lease.token))
            });
            leases.collect()
        };
        if held.is_empty() {
            return Ok(());
        }
        self.check_members()?;
        let keys: Vec<RowKey> =
            held.iter().map(|(name, _)| ReadLeaseTable::key(name).raw).collect();
        let begun = LeaseStopwatch::start();
        let rows = self.get_many(&keys).await?;
        let losses = self.losses();
        for (((name, token), key), row) in held.iter().zip(&keys).zip(rows) {
            let row = row.and_then(|row| row.read::<LeaseRow>(key).ok());
            let mut state = self.state.lock();
            let Some(repository) = state.repositories.get_mut(name) else { continue };
            let Some(lease) = repository.lease_with(*token) else { continue };
            if lease.losses == losses && row.is_some_and(|row| row.renews(*token)) {
                (lease.renewed, lease.renewals) = (Some(begun), lease.renewals + 1);
            } else {
                repository.revoke();
            }
        }
        self.changed.send_replace(());
        Ok(())
    }

    /// Ends the lease of this process for another one. Returns `false` if that means another holder,
    /// such as an earlier run at the same address.
    pub(crate) async fn revoke(&self, name: &RepositoryName, revocation: LeaseRevocation) -> bool {
        if revocation.holder != self.process {
            return false;
        }
        self.end_lease(name).await;
        let mut state = self.state.lock();
        let rows = revocation.rows.iter().filter_map(|key| RowKey::decode(key).ok());
        rows.for_each(|key| state.forget(&key));
        true
    }

    /// Stops using the lease on a repository, and waits until the gateways have too.
    pub(super) async fn end_lease(&self, name: &RepositoryName) {
        let mut changed = self.changed.subscribe();
        if self.stop_using(name) {
            self.changed.send_replace(());
        }
        while let Some(until) = self.end_of_revoked(name) {
            timeout_at(until, changed.changed()).await.ok();
        }
    }

    /// Returns whether there was a lease.
    fn stop_using(&self, name: &RepositoryName) -> bool {
        let mut state = self.state.lock();
        let leased = state.repositories.get_mut(name).filter(|it| it.lease.is_some());
        leased.map(|repository| repository.revoke()).is_some()
    }

    /// Returns when the last lease of a gateway expires that came from a revoked one.
    fn end_of_revoked(&self, name: &RepositoryName) -> Option<Instant> {
        let state = self.state.lock();
        let repository = state.repositories.get(name)?;
        let current = repository.lease.map(|lease| lease.token);
        let revoked = repository.delegated.values().filter(|it| Some(it.token) != current);
        revoked.map(|delegated| delegated.until).max().filter(|until| *until > Instant::now())
    }

    /// Removes a token that is no longer in use from the lease row.
    async fn unlist(&self, name: &RepositoryName, token: u64) -> Result<()> {
        let metadata: &dyn MetadataStore = self;
        retry_conflicts(|| async {
            let row = metadata.read(ReadLeaseTable::key(name)).await?;
            let Some(mut row) = row.filter(|row| row.renews(token)) else { return Ok(true) };
            row.value.holders.retain(|holder| holder.token != token);
            metadata
                .apply([if row.holders.is_empty() { row.delete() } else { row.replace(&row) }])
                .await
        })
        .await
    }

    /// Gives up all leases for good, as far as possible `within` a time, so that no writer has to wait
    /// for this process after it has stopped.
    pub async fn release_all(&self, within: Duration) {
        let listed: Vec<(RepositoryName, u64)> = {
            let mut state = self.state.lock();
            state.acquires = false;
            let listed = state.repositories.iter_mut();
            listed.filter_map(|(name, it)| Some((name.clone(), it.listed.take()?))).collect()
        };
        let releases = listed.into_iter().map(|(name, token)| async move {
            self.end_lease(&name).await;
            self.unlist(&name, token).await.ok();
        });
        timeout(within, join_all(releases)).await.ok();
    }
}
