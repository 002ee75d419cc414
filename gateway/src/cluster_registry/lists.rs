//! Cluster-wide lists.

use std::{iter, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_cluster::{MemberStorage, RepositoryPlacement};
use zot_contract::{CallContext, CallEffect, ListPage, PageRequest, RegistryError, Result};

use super::{ClusterRegistry, members::MemberBackend, merge::merge, unavailable};

/// The maximum number of members that are asked at a time.
const ASKED_AT_ONCE_MAX: usize = 16;

impl ClusterRegistry {
    /// Returns a result page of a list of the whole cluster. `list` asks one member for it.
    pub(super) async fn list<T, F>(
        &self,
        cx: &CallContext,
        page: &PageRequest,
        list: impl Fn(Arc<MemberBackend>, CallContext) -> F + Send + Sync,
    ) -> Result<ListPage<T>>
    where
        T: Ord + Clone + Send + 'static,
        F: Future<Output = Result<ListPage<T>>> + Send,
    {
        let placement = self.directory.placement()?;
        let listed = match placement.view().storage {
            MemberStorage::Shared => self.list_of_any(&placement, cx, &list).await,
            MemberStorage::Local => {
                let pages = self.call_all_owners(&placement, cx, &list).await;
                pages.map(|pages| merge(pages, page.entries_max))
            }
        };
        match listed {
            Err(RegistryError::Moved { .. }) => {
                Err(unavailable("repositories are moving to other nodes at the moment"))
            }
            listed => listed,
        }
    }

    /// Returns a result page of a list that every member has. The members take turns.
    async fn list_of_any<T, F>(
        &self,
        placement: &RepositoryPlacement,
        cx: &CallContext,
        list: &(impl Fn(Arc<MemberBackend>, CallContext) -> F + Send + Sync),
    ) -> Result<ListPage<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<ListPage<T>>> + Send,
    {
        let mut owners: Vec<_> = placement.view().owners().collect();
        let first = self.members.turn() % owners.len().max(1);
        owners.rotate_left(first);
        let candidates = self.candidates(placement, owners.into_iter(), CallEffect::Read)?;
        self.call_candidates(placement, cx, candidates, CallEffect::Read, list).await
    }

    /// Returns the responses of all members that own repositories. Each of them must respond.
    pub(super) async fn call_all_owners<T, F>(
        &self,
        placement: &RepositoryPlacement,
        cx: &CallContext,
        read: &(impl Fn(Arc<MemberBackend>, CallContext) -> F + Send + Sync),
    ) -> Result<Vec<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send,
    {
        let mut asked = Vec::new();
        for owner in placement.view().owners() {
            asked.push(self.call_candidates(
                placement,
                cx,
                self.candidates(placement, iter::once(owner), CallEffect::Read)?,
                CallEffect::Read,
                read,
            ));
        }
        let responses: Vec<_> =
            stream::iter(asked).buffer_unordered(ASKED_AT_ONCE_MAX).try_collect().await?;
        if responses.is_empty() {
            return Err(unavailable("no storage node can own repositories at the moment"));
        }
        Ok(responses)
    }
}
