//! Counts DynamoDB calls, which Amazon bills.

use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering},
};

/// A DynamoDB operation that this crate uses. The permission that it needs has the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DynamoOperation {
    /// Reads several rows.
    BatchGetItem,
    /// Creates a table.
    CreateTable,
    /// Removes a row.
    DeleteItem,
    /// Returns the state and the keys of a table.
    DescribeTable,
    /// Reads a row.
    GetItem,
    /// Reads rows of a partition in order.
    Query,
    /// Reads all rows of a table.
    Scan,
    /// Changes several rows together.
    TransactWriteItems,
    /// Changes a row.
    UpdateItem,
}

impl DynamoOperation {
    /// Every operation.
    pub const ALL: [Self; 9] = [
        Self::BatchGetItem,
        Self::CreateTable,
        Self::DeleteItem,
        Self::DescribeTable,
        Self::GetItem,
        Self::Query,
        Self::Scan,
        Self::TransactWriteItems,
        Self::UpdateItem,
    ];

    /// Returns Amazon's name of the operation.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::BatchGetItem => "BatchGetItem",
            Self::CreateTable => "CreateTable",
            Self::DeleteItem => "DeleteItem",
            Self::DescribeTable => "DescribeTable",
            Self::GetItem => "GetItem",
            Self::Query => "Query",
            Self::Scan => "Scan",
            Self::TransactWriteItems => "TransactWriteItems",
            Self::UpdateItem => "UpdateItem",
        }
    }
}

/// Calls by operation, including each retry.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct DynamoCallCounts([u64; DynamoOperation::ALL.len()]);

impl DynamoCallCounts {
    /// Returns the number of calls of one operation.
    pub fn of(&self, operation: DynamoOperation) -> u64 {
        self.0[operation as usize]
    }

    /// Returns the number of all calls.
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Returns the calls that were made after `earlier` was read.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at].saturating_sub(earlier.0[at])))
    }
}

impl fmt::Debug for DynamoCallCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let made = DynamoOperation::ALL.into_iter().filter(|operation| self.of(*operation) > 0);
        f.debug_map().entries(made.map(|operation| (operation, self.of(operation)))).finish()
    }
}

/// Counts calls when they are made.
#[derive(Debug, Default)]
pub(crate) struct DynamoCallCounters([AtomicU64; DynamoOperation::ALL.len()]);

impl DynamoCallCounters {
    pub(crate) fn count(&self, operation: DynamoOperation) {
        self.0[operation as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn calls(&self) -> DynamoCallCounts {
        DynamoCallCounts(std::array::from_fn(|at| self.0[at].load(Ordering::Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_by_operation() {
        let counters = DynamoCallCounters::default();
        counters.count(DynamoOperation::Query);
        let before = counters.calls();
        DynamoOperation::ALL.into_iter().for_each(|operation| counters.count(operation));
        let after = counters.calls();
        assert_eq!(
            (
                before.of(DynamoOperation::Query),
                after.of(DynamoOperation::Query),
                after.of(DynamoOperation::UpdateItem)
            ),
            (1, 2, 1)
        );
        assert_eq!((before.total(), after.since(&before).total()), (1, 9));
        assert_eq!(format!("{before:?}"), "{Query: 1}");
    }
}
