//! Limits the length of event queues and the age of queued events.

use std::{collections::BTreeMap, time::Duration};

use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_timing::milliseconds;

use super::{EventOutbox, at};
use crate::{Result, tables::EventTable};

/// The most events that wait for a sink in one store, for each process that is responsible for its
/// repositories.
pub const EVENTS_MAX: usize = 100_000;

/// The longest time for which an event waits.
pub const EVENT_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Keys read at a time.
const PAGE: usize = 1000;

/// How many events may wait for a sink, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventLimits {
    /// The most events.
    pub events: usize,
    /// The longest time.
    pub age: Duration,
}

/// The events of a sink, after the limits were applied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LimitedEvents {
    /// Events that wait.
    pub waiting: usize,
    /// Events that were dropped.
    pub dropped: usize,
}

impl Default for EventLimits {
    fn default() -> Self {
        Self { events: EVENTS_MAX, age: EVENT_AGE_MAX }
    }
}

impl EventOutbox {
    /// Drops the oldest events of each sink as far as there are too many, and those that are too
    /// old for its `limits`. It counts the events of repositories that this process is responsible
    /// for. Returns the result by the sink's identifier, also for sinks that no longer exist.
    #[boxed]
    pub async fn limit_events(
        &self,
        limits: &(dyn Fn(u64) -> EventLimits + Sync),
    ) -> Result<BTreeMap<u64, LimitedEvents>> {
        let (mut limited, mut from) = (BTreeMap::new(), Some(0));
        while let Some(sink) = from {
            let mut numbers = Vec::new();
            from = self.each_event(sink, |_, number| numbers.push(number)).await?;
            let oldest = self.oldest_kept(&mut numbers, limits(sink));
            let dropped = numbers.iter().filter(|number| **number < oldest).count();
            if dropped > 0 {
                self.drop_events(sink, oldest).await?;
            }
            if !numbers.is_empty() {
                limited.insert(sink, LimitedEvents { waiting: numbers.len() - dropped, dropped });
            }
        }
        Ok(limited)
    }

    /// Returns the smallest number of an event that may stay.
    fn oldest_kept(&self, numbers: &mut [u64], EventLimits { events, age }: EventLimits) -> u64 {
        let age = milliseconds(age);
        let by_age = at(self.content.wall.unix_ms().saturating_sub(age));
        numbers.sort_unstable();
        let by_count = match numbers.len().saturating_sub(events) {
            0 => 0,
            excess => numbers.get(excess).copied().unwrap_or(u64::MAX),
        };
        by_age.max(by_count)
    }

    /// Calls `visit` for the events of a sink that this process is responsible for. Returns the next
    /// sink that has events.
    async fn each_event(
        &self,
        sink: u64,
        mut visit: impl FnMut(&RepositoryName, u64),
    ) -> Result<Option<u64>> {
        let mut events = self.content.metadata.ids(EventTable::after(sink, None), PAGE);
        while let Some((queue, repository, number)) = events.next().await? {
            if queue != sink {
                return Ok(Some(queue));
            }
            if self.content.is_responsible_for(&repository) {
                visit(&repository, number);
            }
        }
        Ok(None)
    }

    async fn drop_events(&self, sink: u64, oldest_kept: u64) -> Result<()> {
        let mut removal = Vec::new();
        self.each_event(sink, |repository, number| {
            if number < oldest_kept {
                removal.push(EventTable::key(&sink, repository, &number).delete());
            }
        })
        .await?;
        self.content.metadata.apply_each(removal).await
    }
}
