//! Wrappers of a store that only add something to its commits.

use std::fmt::Debug;

use zot_macros::boxed;

use super::{CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, Transaction};
use crate::Result;

/// A wrapper that forwards everything but commits. A type that implements it is a whole
/// [`MetadataStore`].
pub trait CommitHook: Debug + Send + Sync {
    /// Returns the store inside.
    fn wrapped(&self) -> &dyn MetadataStore;

    /// Serves [`MetadataStore::commit`].
    fn on_commit(
        &self,
        transaction: Transaction,
    ) -> impl Future<Output = Result<CommitOutcome>> + Send;
}

#[deny(clippy::missing_trait_methods)]
#[boxed]
impl<H: CommitHook> MetadataStore for H {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        self.wrapped().get(key).await
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        self.wrapped().get_many(keys).await
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.wrapped().scan(scan, limit).await
    }

    async fn keys(&self, scan: &RowRange, limit: usize) -> Result<Vec<RowKey>> {
        self.wrapped().keys(scan, limit).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.wrapped().walk(kind, after).await
    }

    async fn snapshot(&self) -> Result<Option<Box<dyn MetadataStore>>> {
        self.wrapped().snapshot().await
    }

    fn changes_max(&self) -> usize {
        self.wrapped().changes_max()
    }

    fn losses(&self) -> u64 {
        self.wrapped().losses()
    }

    fn server(&self) -> Option<String> {
        self.wrapped().server()
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        self.on_commit(transaction).await
    }

    async fn close(&self) -> Result<()> {
        self.wrapped().close().await
    }
}
