//! Commits a transaction only when no process serves the rows that it changes from memory.

use std::{sync::atomic::Ordering, time::Duration};

use futures::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep_until, timeout_at};
use zot_contract::LeaseRevocation;
use zot_oci::RepositoryName;
use zot_ports::metadata::{
    CommitOutcome, ConflictRetries, MetadataStore, Row, RowChange, RowCondition, RowKey, RowValue,
    Transaction,
};

use super::{EXPIRED_AFTER, MetadataCache, holder::is_fence, invalidation::CacheInvalidation};
use crate::{
    Result, metrics,
    tables::{
        ReadLeaseTable,
        rows::{LeaseHolder, LeaseRow},
    },
};

/// How long holders may take to confirm a revocation before their leases are left to expire.
const CONFIRMED_WITHIN: Duration = Duration::from_millis(150);

/// The leases on a repository, as a writer deals with them.
#[derive(Clone, Copy)]
struct RevokedRepository<'a> {
    name: &'a RepositoryName,
    /// The rows that the holders have to forget.
    rows: &'a [RowKey],
}

impl MetadataCache {
    pub(super) async fn commit_revoking(&self, transaction: Transaction) -> Result<CommitOutcome> {
        let CacheInvalidation { revoked, rewritten, creates } = CacheInvalidation::of(&transaction);
        let repositories: Vec<RevokedRepository<'_>> =
            revoked.iter().map(|(name, rows)| RevokedRepository { name, rows }).collect();
        let outcome = if repositories.is_empty() {
            let outcome = self.observed(self.database.commit(transaction).await);
            if creates && matches!(outcome, Ok(CommitOutcome::Committed)) {
                self.wait_for_lost_leases().await;
            }
            outcome
        } else {
            self.commit_without_leases(&transaction, &repositories).await
        };
        let mut state = self.state.lock();
        rewritten.iter().for_each(|key| state.expire(key));
        // After an error it may have been applied all the same.
        if !matches!(outcome, Ok(CommitOutcome::Conflict)) {
            revoked.values().flatten().for_each(|key| state.forget(key));
        }
        outcome
    }

    async fn commit_without_leases(
        &self,
        transaction: &Transaction,
        repositories: &[RevokedRepository<'_>],
    ) -> Result<CommitOutcome> {
        self.wait_for_lost_leases().await;
        let keys: Vec<RowKey> =
            repositories.iter().map(|it| ReadLeaseTable::key(it.name).raw).collect();
        let mut rows = match self.holds_any(repositories) {
            true => self.get_many(&keys).await?,
            false => vec![None; keys.len()],
        };
        let (mut attempts, mut is_contended) = (ConflictRetries::default(), false);
        loop {
            let mut revocations = Vec::new();
            for (repository, row) in repositories.iter().zip(&rows) {
                revocations.push(self.end_leases(*repository, row.clone(), is_contended));
            }
            let mut guarded = transaction.clone();
            for (key, expect) in keys.iter().zip(try_join_all(revocations).await?) {
                guarded.delete(key.clone(), expect);
            }
            if transaction.is_outdated().await? {
                return Ok(CommitOutcome::Conflict);
            }
            if self.observed(self.database.commit(guarded).await)? == CommitOutcome::Committed {
                // The commit itself may be the first call to reach a new primary.
                self.wait_for_lost_leases().await;
                return Ok(CommitOutcome::Committed);
            }
            // Callers whose changes have no conditions do not expect a conflict.
            let Some(found) = self.lease_rows_unless_conflict(transaction, &keys).await? else {
                return Ok(CommitOutcome::Conflict);
            };
            is_contended |= rows.iter().any(Option::is_some);
            rows = found;
            attempts.again().await?;
        }
    }

    fn holds_any(&self, repositories: &[RevokedRepository<'_>]) -> bool {
        let state = self.state.lock();
        let mut known = repositories.iter().filter_map(|it| state.repositories.get(it.name));
        known.any(|repository| repository.lease.is_some())
    }

    /// Reads the lease rows. Returns nothing if a condition of the transaction itself does not hold.
    async fn lease_rows_unless_conflict(
        &self,
        transaction: &Transaction,
        leases: &[RowKey],
    ) -> Result<Option<Vec<Option<Row>>>> {
        let conditional: Vec<&RowChange> =
            transaction.changes.iter().filter(|it| it.expect != RowCondition::Anything).collect();
        let mut keys = leases.to_vec();
        keys.extend(conditional.iter().map(|change| change.key.clone()));
        let mut rows = self.get_many(&keys).await?;
        let mut own = conditional.into_iter().zip(rows.split_off(leases.len()));
        let all_hold = own.all(|(change, row)| change.expect.holds(row.map(|row| row.version)));
        Ok(all_hold.then_some(rows))
    }

    /// Ends all leases that a lease row lists. Returns the condition under which there are no others.
    /// With `must_close`, no new holder can get in the writer's way.
    async fn end_leases(
        &self,
        repository: RevokedRepository<'_>,
        mut row: Option<Row>,
        mut must_close: bool,
    ) -> Result<RowCondition> {
        let (key, mut attempts) =
            (ReadLeaseTable::key(repository.name).raw, ConflictRetries::default());
        while let Some(found) = row {
            let (lease, expect) =
                (found.read::<LeaseRow>(&key)?, RowCondition::Version(found.version));
            if lease.is_closed {
                self.revoke_or_wait(repository, &lease).await;
                return Ok(expect);
            }
            let deadline = Instant::now() + CONFIRMED_WITHIN;
            if !must_close && self.revoke_all(repository, &lease, deadline).await {
                metrics::LEASE_REVOCATIONS.add(["confirmed"], 1);
                return Ok(expect);
            }
            must_close = true;
            let mut closing = Transaction::new();
            closing.put(key.clone(), expect, LeaseRow { is_closed: true, ..lease }.to_row());
            if self.observed(self.database.commit(closing).await)? == CommitOutcome::Conflict {
                attempts.again().await?;
            }
            row = self.get(&key).await?;
        }
        // The database may have lost the row.
        self.end_lease(repository.name).await;
        Ok(RowCondition::Absent)
    }

    /// Ends the leases of a closed row, which nobody can renew.
    async fn revoke_or_wait(&self, repository: RevokedRepository<'_>, lease: &LeaseRow) {
        let expired = Instant::now() + EXPIRED_AFTER;
        if self.revoke_all(repository, lease, expired).await {
            return metrics::LEASE_REVOCATIONS.add(["confirmed"], 1);
        }
        metrics::LEASE_REVOCATIONS.add(["expired"], 1);
        tracing::info!(repository = %repository.name, "the holder of a read lease did not confirm its revocation; the write waits until the lease has expired");
        sleep_until(expired).await;
    }

    /// Returns whether all holders have confirmed the revocation before the `deadline`.
    async fn revoke_all(
        &self,
        repository: RevokedRepository<'_>,
        lease: &LeaseRow,
        deadline: Instant,
    ) -> bool {
        let mut calls = Vec::new();
        for holder in &lease.holders {
            calls.push(self.revoke_one(repository, holder));
        }
        timeout_at(deadline, join_all(calls)).await.is_ok_and(|all| !all.contains(&false))
    }

    async fn revoke_one(&self, repository: RevokedRepository<'_>, holder: &LeaseHolder) -> bool {
        if holder.process == self.process {
            self.end_lease(repository.name).await;
            return true;
        }
        let revoker = self.revoker.lock().clone();
        let Some(revoker) = revoker.filter(|_| !holder.address.is_empty()) else { return false };
        let rows = repository.rows.iter().map(|key| key.encode().into()).collect();
        let revocation = LeaseRevocation { holder: holder.process, rows };
        revoker.revoke(&holder.address, repository.name, revocation).await
    }

    /// Waits until the leases have expired whose rows the database may have lost.
    async fn wait_for_lost_leases(&self) {
        let expired = self.last_loss() + EXPIRED_AFTER;
        if expired <= Instant::now() {
            return;
        }
        let has_no_leases = !self.is_fenced.load(Ordering::Relaxed)
            && self.get(&RowKey::Schema).await.is_ok_and(|schema| !is_fence(schema.as_ref()));
        if !has_no_leases {
            sleep_until(expired).await;
        }
    }
}
