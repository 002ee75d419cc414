//! Applies each change that a client requests once, even if several members of a cluster work on
//! it.
//!
//! If a member does not respond for some seconds, the gateway sends the same request to another
//! one. The first may only have paused, right before its transaction. It may continue after the
//! other member made the change, acknowledged it, and later changes followed: then it would undo
//! these. So the transaction that completes a change also writes a row with the id of the
//! operation, and needs that row to be absent. Only one attempt succeeds. A later one finds the row
//! and has nothing left to do.
//!
//! - *A refusal is an outcome too.* Before a member refuses a change that another one may have
//!   attempted, it writes the row. So no earlier attempt can succeed after the client has seen the
//!   change fail.
//! - *Changes that are safe to repeat*, such as a mount or the end of an upload, cost no row as
//!   long as every member responds: the first attempt only needs the row to be absent. A later
//!   attempt writes it, even if the change is made already. So no blob that was deleted meanwhile
//!   comes back.
//! - *If a change takes several transactions*, the last one writes the row, and earlier ones that
//!   move tags need it to be absent. A push with more tags than one transaction can hold may write
//!   a tag twice before it is acknowledged.
//! - *The row is kept* for as long as an attempt may be in progress. Members reject calls whose
//!   signed claim is older than an hour and a half.

use std::time::Duration;

use zot_contract::{CallContext, OperationId, RegistryError, Result};
use zot_ports::metadata::{CommitOutcome, RowChange, RowWrite, Transaction, retry_for_value};

use crate::{
    content::ContentStore,
    tables::{OperationTable, rows::OperationRow},
};

/// When a client should retry a change that another member has refused.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The outcomes of the operations of a store.
#[derive(Debug, Clone)]
pub(crate) struct OperationRecords {
    pub(crate) content: ContentStore,
}

impl OperationRecords {
    /// The row that completes the operation of a call. It belongs into the last transaction of the
    /// change.
    pub(crate) fn ending(&self, cx: &CallContext) -> Option<RowChange> {
        cx.operation.map(|operation| self.ended(operation.id, false))
    }

    /// The same for a change that is safe to repeat: the first attempt only needs the row to be
    /// absent.
    pub(crate) fn ending_if_again(&self, cx: &CallContext) -> Option<RowChange> {
        let ending = self.ending(cx)?;
        Some(if cx.operation.is_some_and(|operation| operation.again) {
            ending
        } else {
            unended(&ending)
        })
    }

    /// Completes the operation of a change that is safe to repeat and was made already. Conflicts
    /// if another attempt has completed it.
    pub(crate) async fn end_if_again(&self, cx: &CallContext) -> crate::Result<CommitOutcome> {
        match self.ending(cx).filter(|_| cx.operation.is_some_and(|operation| operation.again)) {
            Some(ending) => self.content.metadata.commit(Transaction::of(vec![ending])).await,
            None => Ok(CommitOutcome::Committed),
        }
    }

    fn ended(&self, operation: OperationId, refused: bool) -> RowChange {
        let row = OperationRow { ended_unix_ms: self.content.wall.unix_ms(), refused };
        OperationTable::key(&operation).create(&row)
    }

    /// Repeats `attempt` until the change of a call is complete. Fails if the change is refused.
    pub(crate) async fn complete<F: Future<Output = Result<CommitOutcome>>>(
        &self,
        cx: &CallContext,
        attempt: impl Fn() -> F,
    ) -> Result<()> {
        retry_for_value(|| async {
            let tried = attempt().await;
            Ok(self.is_made(cx, tried).await?.then_some(()))
        })
        .await
    }

    /// Whether the change of a call is complete after an attempt. If not, another attempt is due.
    /// Fails if the change is refused.
    pub(crate) async fn is_made(
        &self,
        cx: &CallContext,
        tried: Result<CommitOutcome>,
    ) -> Result<bool> {
        match tried {
            Ok(CommitOutcome::Committed) => Ok(true),
            Ok(CommitOutcome::Conflict) => Ok(self.was_made(cx).await?),
            Err(error) => self.refuse(cx, error).await.map(|()| true),
        }
    }

    /// Whether another attempt has made the change of a call. Fails if that attempt refused it.
    pub(crate) async fn was_made(&self, cx: &CallContext) -> crate::Result<bool> {
        let Some(operation) = cx.operation else { return Ok(false) };
        match self.outcome(operation.id).await? {
            Some(OperationRow { refused: true, .. }) => Err(refused_before()),
            ended => Ok(ended.is_some()),
        }
    }

    /// Fails with `error`, unless another attempt has made the change. If the error is final, makes
    /// sure first that no attempt can succeed later.
    pub(crate) async fn refuse(&self, cx: &CallContext, error: RegistryError) -> Result<()> {
        if matches!(
            error,
            RegistryError::Unavailable { .. }
                | RegistryError::Internal(_)
                | RegistryError::UploadBusy { .. }
        ) || self.withdraw(cx).await?
        {
            return Err(error);
        }
        Ok(())
    }

    /// Makes sure that no attempt at the change of a call can succeed any more. Returns whether
    /// none has.
    pub(crate) async fn withdraw(&self, cx: &CallContext) -> crate::Result<bool> {
        let Some(operation) = cx.operation.filter(|operation| operation.again) else {
            return Ok(true);
        };
        if self.content.metadata.apply([self.ended(operation.id, true)]).await? {
            return Ok(true);
        }
        Ok(self.outcome(operation.id).await?.is_none_or(|ended| ended.refused))
    }

    /// The outcome of an operation, if it has ended.
    async fn outcome(&self, operation: OperationId) -> crate::Result<Option<OperationRow>> {
        self.content.metadata.value(OperationTable::key(&operation)).await
    }
}

/// The condition that the operation of `ending` has not ended. It does not end the operation.
pub(crate) fn unended(ending: &RowChange) -> RowChange {
    RowChange { write: RowWrite::Delete, ..ending.clone() }
}

fn refused_before() -> crate::Error {
    crate::Error::unavailable(
        "the result of this change",
        AGAIN_AFTER,
        "another member of the cluster has refused it; try again",
    )
}
