//! Changes rows. Every transaction is applied once or not at all, also when DynamoDB does not
//! respond.
//!
//! An attempt without a response may be lost, applied, or applied later. So an attempt is repeated
//! only if its change cannot happen twice, and cannot undo what other writers did in the meantime:
//!
//! - A single write of a row in a known version is an `UpdateItem`, the cheapest call. At most one
//!   of its attempts is applied, because a version never returns. If an attempt fails its condition
//!   after another one got no response, the row is read. If it has the new version, the write
//!   succeeded. Otherwise the outcome is unknown, and the caller gets an error that says so.
//! - All other changes are a `TransactWriteItems` with a token. DynamoDB applies attempts with the
//!   same token once, for ten minutes after the first one that it finishes. Attempts are made for a
//!   much shorter time, and a signature is valid for five minutes. Single deletes need this too: a
//!   delete that finds no row could not know which attempt, or which writer, deleted it. So do
//!   single writes that expect no version: applied late, they would undo newer changes.
//! - An unmet condition means a conflict if all earlier attempts got responses. After an attempt
//!   without a response, only an unmet condition on a version means a conflict. Any other condition
//!   may hold again, and the earlier attempt could still be applied.

use aws_sdk_dynamodb::{
    error::SdkError,
    operation::{
        transact_write_items::builders::TransactWriteItemsFluentBuilder,
        update_item::{UpdateItemError, builders::UpdateItemFluentBuilder},
    },
};
use zot_ports::{
    Error, Result,
    metadata::{CommitOutcome, RowCondition, Transaction},
};

use crate::{
    CHANGES_MAX, DynamoMetadata,
    attempts::unavailable,
    calls::DynamoOperation,
    failure::{DynamoFailure, DynamoFailureKind, unmet},
    random::{random, token},
    statement::{DynamoStatement, UPDATE, merged},
};

impl DynamoMetadata {
    pub(crate) async fn apply(&self, transaction: Transaction) -> Result<CommitOutcome> {
        if transaction.len() > CHANGES_MAX {
            let reason =
                format!("it has {} changes, the limit is {CHANGES_MAX}", transaction.len());
            return Err(Error::remote("commit a transaction", reason));
        }
        let Some(changes) = merged(transaction.changes) else { return Ok(CommitOutcome::Conflict) };
        let version = random();
        let statements = changes
            .into_iter()
            .map(|change| DynamoStatement::new(&self.tables, change, version))
            .collect::<Result<Vec<_>>>()?;
        match statements.as_slice() {
            [] => Ok(CommitOutcome::Committed),
            [one] if one.fences_itself() => self.update(one, version).await,
            _ => self.transact(statements).await,
        }
    }

    /// Writes a row whose old version is known, and gives it `version`.
    async fn update(&self, statement: &DynamoStatement, version: u64) -> Result<CommitOutcome> {
        let request = self.update_request(statement);
        let mut attempts = self.connection.attempts(DynamoOperation::UpdateItem);
        loop {
            match attempts.make(request.clone().send()).await? {
                Ok(_) => return Ok(CommitOutcome::Committed),
                Err(error) if !is_unmet(&error) => attempts.failed(error).await?,
                Err(_) if !attempts.unsure() => return Ok(CommitOutcome::Conflict),
                Err(_) => return self.was_written(statement, version).await,
            }
        }
    }

    /// Finds out whether a write was applied, after one attempt had no response and another found
    /// the row changed.
    async fn was_written(
        &self,
        statement: &DynamoStatement,
        version: u64,
    ) -> Result<CommitOutcome> {
        match self.row(&statement.key).await? {
            Some(row) if row.version == version => Ok(CommitOutcome::Committed),
            _ => Err(unavailable(DynamoFailure::Undecided)),
        }
    }

    fn update_request(&self, statement: &DynamoStatement) -> UpdateItemFluentBuilder {
        let request = self
            .connection
            .client
            .update_item()
            .table_name(&statement.table)
            .set_key(Some(statement.item_key.clone()));
        request
            .update_expression(UPDATE)
            .set_condition_expression(statement.condition.clone())
            .set_expression_attribute_names(Some(statement.names.clone()))
            .set_expression_attribute_values(Some(statement.values.clone()))
    }

    /// Applies statements in one transaction.
    async fn transact(&self, statements: Vec<DynamoStatement>) -> Result<CommitOutcome> {
        let expected: Vec<RowCondition> =
            statements.iter().map(|statement| statement.expect).collect();
        let request = self.transact_request(statements)?;
        let mut attempts = self.connection.attempts(DynamoOperation::TransactWriteItems);
        loop {
            let Err(error) = attempts.make(request.clone().send()).await? else {
                return Ok(CommitOutcome::Committed);
            };
            let unmet = unmet(&error);
            if unmet.is_empty() {
                attempts.failed_as(DynamoFailureKind::of_transaction(&error), error).await?;
            } else if attempts.unsure() && !unmet.into_iter().any(|at| is_final(expected.get(at))) {
                return Err(unavailable(DynamoFailure::Undecided));
            } else {
                return Ok(CommitOutcome::Conflict);
            }
        }
    }

    fn transact_request(
        &self,
        statements: Vec<DynamoStatement>,
    ) -> Result<TransactWriteItemsFluentBuilder> {
        let items =
            statements.into_iter().map(DynamoStatement::into_item).collect::<Result<_>>()?;
        Ok(self
            .connection
            .client
            .transact_write_items()
            .client_request_token(token())
            .set_transact_items(Some(items)))
    }
}

fn is_unmet(error: &SdkError<UpdateItemError>) -> bool {
    matches!(error.as_service_error(), Some(UpdateItemError::ConditionalCheckFailedException(_)))
}

/// Returns whether a condition that failed can never hold again.
fn is_final(expect: Option<&RowCondition>) -> bool {
    matches!(expect, Some(RowCondition::Version(_)))
}
