//! The changes that are queued for sites and targets. They are event rows, with the same limits:
//! see [`crate::events`].

use std::collections::BTreeMap;

use tokio::sync::watch;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};

use super::{ReplicationLog, SiteClock, change::stamp_key};
use crate::{
    Error, Result,
    events::{EventPosition, unix_ms_of},
    tables::{EventTable, HolderTable},
};

/// The most entries of a queue that are sent at a time, and that are counted at a time.
const PAGE: usize = 100;
const COUNTED_AT_A_TIME: usize = 1000;

/// The entries that are read first. A scan goes on into other queues, which may be long.
const FIRST_PAGE: usize = 8;

/// The most repositories with a blob that are examined.
const HOLDERS_MAX: usize = 100;

/// The changes of a repository that wait in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitingChanges {
    /// Their number.
    pub count: u64,
    /// When the first one was made, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
}

impl ReplicationLog {
    /// Returns a receiver that changes when this process may have queued changes; nothing without
    /// replication.
    pub fn queued_change_signal(&self) -> Option<watch::Receiver<()>> {
        self.site.as_ref().map(|site| site.events.signal())
    }

    /// Returns the clock by which changes are stamped; nothing without replication.
    pub fn site_clock(&self) -> Option<&SiteClock> {
        self.site.as_ref().map(|site| &site.clock)
    }

    /// Returns the repositories with changes in a queue that this process is responsible for. It
    /// reads few rows of each.
    #[boxed]
    pub async fn waiting_repositories(&self, queue: u64) -> Result<Vec<RepositoryName>> {
        let (mut names, mut after) = (Vec::<RepositoryName>::new(), None);
        loop {
            let positions = self.queue_positions(queue, after, FIRST_PAGE).await?;
            let is_full = positions.len() == FIRST_PAGE;
            names.extend(positions.into_iter().map(|(repository, _)| repository));
            after = names.last().filter(|_| is_full).map(|last| (last.clone(), u64::MAX));
            if after.is_none() {
                names.dedup();
                names.retain(|name| self.content.is_responsible_for(name));
                return Ok(names);
            }
        }
    }

    /// Counts the changes in a queue, for the repositories that this process is responsible for.
    #[boxed]
    pub async fn count_waiting(
        &self,
        queue: u64,
    ) -> Result<BTreeMap<RepositoryName, WaitingChanges>> {
        let (mut waiting, mut after, mut limit) = (BTreeMap::new(), None, FIRST_PAGE);
        loop {
            let positions = self.queue_positions(queue, after, limit).await?;
            after = positions.last().filter(|_| positions.len() == limit).cloned();
            for (repository, number) in positions {
                let first = WaitingChanges { count: 0, since_unix_ms: unix_ms_of(number) };
                waiting.entry(repository).or_insert(first).count += 1;
            }
            if after.is_none() {
                waiting.retain(|name, _| self.content.is_responsible_for(name));
                return Ok(waiting);
            }
            limit = COUNTED_AT_A_TIME;
        }
    }

    async fn queue_positions(
        &self,
        queue: u64,
        after: Option<EventPosition>,
        limit: usize,
    ) -> Result<Vec<EventPosition>> {
        let entries =
            self.content.metadata.ids(EventTable::after(queue, after), limit).page().await?;
        Ok(entries
            .into_iter()
            .map_while(|(of, repository, number)| (of == queue).then_some((repository, number)))
            .collect())
    }

    /// Returns the next changes of a repository in a queue, with their numbers, in order.
    /// [`EventOutbox::forget_events`](crate::EventOutbox::forget_events) removes them.
    #[boxed]
    pub async fn waiting_changes(
        &self,
        queue: u64,
        repository: &RepositoryName,
        after: u64,
    ) -> Result<Vec<(u64, ManifestReference)>> {
        let read = |limit| {
            self.content
                .metadata
                .rows(EventTable::after(queue, Some((repository.clone(), after))), limit)
        };
        let is_wanted = |((of, name, _), _): &((u64, RepositoryName, u64), _)| {
            *of == queue && name == repository
        };
        let mut rows = read(FIRST_PAGE).page().await?;
        if rows.get(FIRST_PAGE - 1).is_some_and(is_wanted) {
            rows = read(PAGE).page().await?;
        }
        let waiting = rows.into_iter().take_while(is_wanted).map(|((.., number), row)| {
            let damaged = |error| Error::damaged(format!("row of {:?}", row.key), error);
            Ok((number, row.reference.parse().map_err(damaged)?))
        });
        waiting.collect()
    }

    /// Returns some repositories that share the bytes of a blob.
    #[boxed]
    pub async fn some_holders(&self, digest: &Digest) -> Result<Vec<RepositoryName>> {
        let holders =
            self.content.metadata.ids(HolderTable::of_blob(digest), HOLDERS_MAX).page().await?;
        Ok(holders.into_iter().map(|(_, name)| name).collect())
    }

    /// Whether a site or target has yet to take the last change of a tag or a manifest. Retention
    /// and garbage collection leave it alone until then.
    pub async fn is_awaited(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<bool> {
        let queues = self.site.as_ref().and_then(|site| (site.queues)(repository));
        let Some(queues) = queues.filter(|queues| !queues.is_empty()) else { return Ok(false) };
        let Some(stamp) = self.content.metadata.value(stamp_key(repository, reference)).await?
        else {
            return Ok(false);
        };
        let entries =
            queues.iter().map(|queue| EventTable::key(queue, repository, &stamp.queued_as));
        Ok(self.content.metadata.read_many(entries).await?.iter().any(Option::is_some))
    }
}
