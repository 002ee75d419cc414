//! Changes rows. Every transaction is applied once or not at all, also when PostgreSQL does not
//! respond.
//!
//! A transaction is one call of the function `change_rows`, which the server commits before it
//! responds. An attempt without a response may have been committed, or may still be. So each
//! transaction has an id, and the function stores the outcome with the rows. Another attempt waits
//! for the earlier one and returns its outcome, also if that was a conflict. It returns only when
//! the synchronous standbys have the outcome too: a server that restarts shows changes that only it
//! has.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;
use tokio_postgres::types::Type;
use uuid::Uuid;
use zot_ports::{
    Error, Result,
    metadata::{CommitOutcome, RowChange, RowCondition, RowWrite, Transaction},
};

use crate::{
    PostgresMetadata,
    link::{PostgresCall, PostgresSql, parameter},
    rows::unreadable,
};

/// The most changes of one transaction. Others that need the same rows wait meanwhile.
pub(crate) const CHANGES_MAX: usize = 1000;

/// The time for which outcomes are kept. It is much longer than a call is repeated, and than a
/// request can be on its way.
const OUTCOMES_KEPT: &str = "30 minutes";
/// How often a process removes older ones.
const FORGET_EVERY: Duration = Duration::from_secs(60);

/// Values of `expected` that are no versions. Versions are positive.
const ABSENT: i64 = -1;
const PRESENT: i64 = -2;
const NEVER: i64 = -3;

impl PostgresMetadata {
    pub(crate) async fn apply(&self, transaction: Transaction) -> Result<CommitOutcome> {
        if transaction.len() > CHANGES_MAX {
            let reason = format!("it has {} changes, of {CHANGES_MAX} at most", transaction.len());
            return Err(Error::remote("commit a transaction", reason));
        }
        let Some(changes) = merged(transaction.changes) else { return Ok(CommitOutcome::Conflict) };
        if changes.is_empty() {
            return Ok(CommitOutcome::Committed);
        }
        let id = Uuid::new_v4();
        // These 62 bits are random, so a version never returns, even if a standby that takes over
        // lacks the last changes.
        let version = (id.as_u64_pair().1 & (u64::MAX >> 2)).cast_signed();
        let expected: Vec<Option<i64>> =
            changes.values().map(|change| expected(change.expect)).collect();
        let contents: Vec<Option<Vec<u8>>> =
            changes.values().map(|change| content(&change.write)).collect();
        let keys: Vec<Vec<u8>> = changes.into_keys().collect();
        let parameters = vec![
            parameter(id, Type::UUID),
            parameter(keys, Type::BYTEA_ARRAY),
            parameter(expected, Type::INT8_ARRAY),
            parameter(contents, Type::BYTEA_ARRAY),
            parameter(version, Type::INT8),
        ];
        let sql = PostgresSql::Function { schema: self.schema.clone(), parameters };
        let call = PostgresCall { name: "change_rows", sql, is_change: true };
        let rows = self.database.call(call).await?;
        let is_committed = rows.first().map_or(Ok(false), |row| row.try_get(0));
        self.forget_outcomes().await;
        Ok(if is_committed.map_err(unreadable)? {
            CommitOutcome::Committed
        } else {
            CommitOutcome::Conflict
        })
    }

    /// Removes old outcomes, if this process has not done so for a while.
    async fn forget_outcomes(&self) {
        {
            let mut last = self.forgot_outcomes.lock();
            if last.elapsed() < FORGET_EVERY {
                return;
            }
            *last = Instant::now();
        }
        let sql = format!(
            "DELETE FROM {}.outcomes WHERE at < now() - interval '{OUTCOMES_KEPT}'",
            self.schema
        );
        let sql = PostgresSql::Query(sql);
        let call = PostgresCall { name: "forget_outcomes", sql, is_change: true };
        if let Err(error) = self.database.call(call).await {
            tracing::debug!(%error, "could not remove outcomes of old changes, trying again later");
        }
    }
}

/// Merges changes to the same row: the merged change has the conditions of all and the last write.
/// Returns them in the order of their keys, or `None` if conditions contradict each other.
fn merged(changes: Vec<RowChange>) -> Option<BTreeMap<Vec<u8>, RowChange>> {
    let mut merged: BTreeMap<Vec<u8>, RowChange> = BTreeMap::new();
    for change in changes {
        let key = change.key.encode();
        let expect = match merged.get(&key) {
            Some(earlier) => earlier.expect.and(change.expect)?,
            None => change.expect,
        };
        merged.insert(key, RowChange { expect, ..change });
    }
    Some(merged)
}

fn expected(condition: RowCondition) -> Option<i64> {
    match condition {
        RowCondition::Anything => None,
        RowCondition::Absent => Some(ABSENT),
        RowCondition::Present => Some(PRESENT),
        RowCondition::Version(version) => Some(i64::try_from(version).unwrap_or(NEVER)),
    }
}

fn content(write: &RowWrite) -> Option<Vec<u8>> {
    match write {
        RowWrite::Put(value) => Some(value.to_vec()),
        RowWrite::Delete => None,
    }
}
