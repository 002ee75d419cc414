//! The changes that are queued for sites and targets. They are event rows, with the same limits:
//! see [`crate::events`].

use std::collections::BTreeMap;

use tokio::sync::watch;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};

use super::{
    SiteClock,
    change::{StampRow, stamp_key},
};
use crate::{
    ContentStore, Error, Result,
    events::{EventPlace, unix_ms_of},
    metadata::{RowKey, RowRange, rows::event::EventRow},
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

impl ContentStore {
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
            let places = self.queue_places(queue, after, FIRST_PAGE).await?;
            let is_full = places.len() == FIRST_PAGE;
            names.extend(places.into_iter().map(|(repository, _)| repository));
            after = names.last().filter(|_| is_full).map(|last| (last.clone(), u64::MAX));
            if after.is_none() {
                names.dedup();
                names.retain(|name| self.is_responsible_for(name));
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
            let places = self.queue_places(queue, after, limit).await?;
            after = places.last().filter(|_| places.len() == limit).cloned();
            for (repository, number) in places {
                let first = WaitingChanges { count: 0, since_unix_ms: unix_ms_of(number) };
                waiting.entry(repository).or_insert(first).count += 1;
            }
            if after.is_none() {
                waiting.retain(|name, _| self.is_responsible_for(name));
                return Ok(waiting);
            }
            limit = COUNTED_AT_A_TIME;
        }
    }

    async fn queue_places(
        &self,
        queue: u64,
        after: Option<EventPlace>,
        limit: usize,
    ) -> Result<Vec<EventPlace>> {
        let keys = self.metadata.keys(&RowRange::Events(queue, after), limit).await?;
        let place = |key| match key {
            RowKey::Event(of, repository, number) if of == queue => Some((repository, number)),
            _ => None,
        };
        Ok(keys.into_iter().map_while(place).collect())
    }

    /// Returns the next changes of a repository in a queue, with their numbers, in order.
    /// [`Self::forget_events`] removes them.
    #[boxed]
    pub async fn waiting_changes(
        &self,
        queue: u64,
        repository: &RepositoryName,
        after: u64,
    ) -> Result<Vec<(u64, ManifestReference)>> {
        let range = RowRange::Events(queue, Some((repository.clone(), after)));
        let is_wanted = |key: &RowKey| matches!(key, RowKey::Event(of, name, _) if *of == queue && name == repository);
        let mut rows = self.metadata.scan(&range, FIRST_PAGE).await?;
        if rows.get(FIRST_PAGE - 1).is_some_and(|(key, _)| is_wanted(key)) {
            rows = self.metadata.scan(&range, PAGE).await?;
        }
        let mut waiting = Vec::new();
        for (key, row) in rows.into_iter().take_while(|(key, _)| is_wanted(key)) {
            let RowKey::Event(_, _, number) = &key else { continue };
            let reference = row.read::<EventRow>(&key)?.reference.parse();
            let damaged = |error| Error::damaged(format!("row of {key:?}"), error);
            waiting.push((*number, reference.map_err(damaged)?));
        }
        Ok(waiting)
    }

    /// Returns some repositories that share the bytes of a blob.
    #[boxed]
    pub async fn some_holders(&self, digest: &Digest) -> Result<Vec<RepositoryName>> {
        let keys = self.metadata.keys(&RowRange::Holders(*digest, None), HOLDERS_MAX).await?;
        let name = |key| if let RowKey::Holder(_, name) = key { Some(name) } else { None };
        Ok(keys.into_iter().filter_map(name).collect())
    }

    /// Whether a site or target has yet to take the last change of a tag or a manifest. Retention
    /// and garbage collection leave it alone until then.
    pub(crate) async fn is_awaited(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<bool> {
        let queues = self.site.as_ref().and_then(|site| (site.queues)(repository));
        let Some(queues) = queues.filter(|queues| !queues.is_empty()) else { return Ok(false) };
        let key = stamp_key(repository, reference);
        let Some(row) = self.metadata.get(&key).await? else { return Ok(false) };
        let number = row.read::<StampRow>(&key)?.queued_as;
        let entry = |queue: &u64| RowKey::Event(*queue, repository.clone(), number);
        let entries: Vec<RowKey> = queues.iter().map(entry).collect();
        Ok(self.metadata.get_many(&entries).await?.iter().any(Option::is_some))
    }
}
