//! Delivers the events of a store to a sink.
//!
//! A round goes through all queued events. Several repositories are sent at a time, each in the
//! order of its events. If one event fails, the later ones of its repository wait for the next
//! round. If several repositories fail in a row, the sink does not work, and the round ends. The
//! next one begins after them, and ends with them: the sink may only refuse what these have. A
//! round also ends if the sink asks for a pause.
//!
//! Events are removed after the sink has accepted them, several in one transaction: pushes wait for
//! the disk too. If this process dies in between, or another one takes over the repository, these
//! events are sent again.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use zot_events::{SendError, count_events};
use zot_oci::RepositoryName;
use zot_runtime::{schedule::BoxError, telemetry::chain};
use zot_storage::{Engine, Event, EventPosition};
use zot_timing::ExponentialBackoff;

use super::{pause::wait_until_ready, receiver::EventReceiver};

/// The pauses after failed rounds.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The pause after a round that sent something, in which further events accumulate.
const PAUSE_TO_GATHER: Duration = Duration::from_millis(200);

/// How long events may stay after the sink has taken them.
const FORGET_WITHIN: Duration = Duration::from_secs(1);

/// How often to poll for events that other processes have written.
pub(super) const POLL_EVERY: Duration = Duration::from_secs(10);

/// Repositories whose events are sent at a time to a sink of the file. If as many fail in a row, the
/// round ends. The webhook of a project gets one at a time.
const REPOSITORIES_AT_A_TIME: usize = 8;

/// Sends the events of a store to a sink.
pub(super) struct EventDelivery {
    engine: Engine,
    receiver: Arc<EventReceiver>,
    /// The last repository that failed in a round that ended early. The next round begins after it.
    ended_at: Mutex<Option<RepositoryName>>,
}

/// A round in progress.
#[derive(Default)]
struct EventDeliveryRound {
    sent: AtomicUsize,
    /// Repositories that failed since the last event was sent.
    failed_in_a_row: AtomicUsize,
}

/// A repository with events that this round does not send.
struct UndeliveredRepository {
    repository: RepositoryName,
    /// Why, unless the round is over or another process sends them.
    error: Option<BoxError>,
}

/// The outcome for some of the repositories.
#[derive(Default)]
struct SentRange {
    /// Whether the round went through all of them.
    is_complete: bool,
    /// The last error, if there was one.
    error: Option<BoxError>,
}

impl EventDelivery {
    pub(super) fn new(engine: Engine, receiver: Arc<EventReceiver>) -> Self {
        Self { engine, receiver, ended_at: Mutex::default() }
    }

    /// Sends events until the future is dropped.
    pub(super) async fn run(self) {
        if let Some(written) = self.engine.events.new_event_signal() {
            self.run_on(written).await;
        }
    }

    /// The same, where `written` signals new events.
    pub(super) async fn run_on(self, mut written: watch::Receiver<()>) {
        // One poll serves the webhooks of all projects.
        let poll = if self.receiver.project.is_some() { Duration::MAX } else { POLL_EVERY };
        let mut backoff = BACKOFF;
        loop {
            wait_until_ready(&self.receiver, &self.engine, &mut written).await;
            written.mark_unchanged();
            let (sent, outcome) = self.round().await;
            if sent > 0 {
                backoff.reset();
            }
            match outcome {
                Ok(()) => {
                    if sent > 0 && self.receiver.is_failing.swap(false, Relaxed) {
                        tracing::info!(sink = self.receiver.place, "the sink works again");
                    }
                    if sent > 0 {
                        sleep(PAUSE_TO_GATHER).await;
                    }
                    // Another process may have written events for a repository of this one. A
                    // closed signal means that this process ends.
                    timeout(poll, written.changed()).await.ok();
                }
                Err(_) if self.receiver.is_gone() => {}
                Err(error) => {
                    let pause = backoff.next_pause();
                    if !self.receiver.is_failing.swap(true, Relaxed) {
                        let (sink, error) = (&self.receiver.place, chain(error.as_ref()));
                        let retry_in = pause.max(self.receiver.pause());
                        tracing::warn!(sink, %error, ?retry_in, "could not send events; they wait for the next attempt");
                    }
                    let least = pause.min(POLL_EVERY);
                    sleep(least).await;
                    let rest = pause.saturating_sub(least);
                    if self.ended_at.lock().is_some() {
                        sleep(rest).await;
                    } else {
                        // The sink may take those of other repositories.
                        timeout(rest, written.changed()).await.ok();
                    }
                }
            }
        }
    }

    /// Sends what waits. Returns how many events the sink has taken, and an error if there was one.
    pub(super) async fn round(&self) -> (usize, Result<(), BoxError>) {
        let round = EventDeliveryRound::default();
        let outcome = self.send_all(&round).await;
        (round.sent.into_inner(), outcome)
    }

    /// Begins after the repository at which the last round ended early, and ends with that one.
    async fn send_all(&self, round: &EventDeliveryRound) -> Result<(), BoxError> {
        let begun_after = self.ended_at.lock().take();
        let first = begun_after.clone().map(after_all_of);
        let mut sent = self.send_range(first, None, round).await?;
        if let Some(last) = begun_after.filter(|_| sent.is_complete) {
            let others = self.send_range(None, Some(&last), round).await?;
            sent.error = others.error.or(sent.error);
        }
        sent.error.map_or(Ok(()), Err)
    }

    /// Sends what waits after a place, up to the events of the repository `last`.
    async fn send_range(
        &self,
        mut after: Option<EventPosition>,
        last: Option<&RepositoryName>,
        round: &EventDeliveryRound,
    ) -> Result<SentRange, BoxError> {
        let mut sent = SentRange::default();
        let mut last_failed = None;
        while !sent.is_complete {
            let (mut events, mut next) =
                self.engine.events.waiting_events(self.receiver.id, after.take()).await?;
            if let Some(last) = last {
                events.retain(|event| event.repository <= *last);
                next = next.filter(|(repository, _)| repository <= last);
            }
            let undelivered = self.send_page(&events, round).await;
            // Later events of such a repository wait for the next round.
            after = next.map(|(repository, number)| {
                if undelivered.iter().any(|left| left.repository == repository) {
                    after_all_of(repository)
                } else {
                    (repository, number)
                }
            });
            for UndeliveredRepository { repository, error } in undelivered {
                if error.is_some() {
                    last_failed = last_failed.max(Some(repository));
                    sent.error = error;
                }
            }
            if self.is_over(round) {
                *self.ended_at.lock() = last_failed;
                return Ok(sent);
            }
            sent.is_complete = after.is_none();
        }
        Ok(sent)
    }

    /// Sends events of several repositories at a time. Returns those with events that are left.
    async fn send_page(
        &self,
        events: &[Event],
        round: &EventDeliveryRound,
    ) -> Vec<UndeliveredRepository> {
        let repositories: Vec<_> = events
            .chunk_by(|one, other| one.repository == other.repository)
            .map(<[Event]>::to_vec)
            .collect();
        let sending = stream::iter(repositories).map(|events| self.send_in_order(events, round));
        let outcomes: Vec<_> = sending.buffer_unordered(self.at_a_time()).collect().await;
        outcomes.into_iter().flatten().collect()
    }

    /// Sends events of one repository, as long as that works, and removes those that arrived.
    async fn send_in_order(
        &self,
        events: Vec<Event>,
        round: &EventDeliveryRound,
    ) -> Option<UndeliveredRepository> {
        let (repository, mut taken) = (events.first()?.repository.clone(), Vec::new());
        let sent = self.send_each(&events, round, &mut taken).await;
        let forgotten = self.forget(&repository, &mut taken).await;
        let error = sent.and(forgotten.map_err(Some)).err()?;
        Some(UndeliveredRepository { repository, error })
    }

    /// Sends events, and adds the numbers of those that arrived to `taken`. Stops without an error
    /// if the rest is not for this round.
    async fn send_each(
        &self,
        events: &[Event],
        round: &EventDeliveryRound,
        taken: &mut Vec<u64>,
    ) -> Result<(), Option<BoxError>> {
        let mut forgotten = Instant::now();
        for event in events {
            if self.is_over(round) || !self.engine.content.is_responsible_for(&event.repository) {
                return Err(None);
            }
            let outcome = self.send(event).await;
            round.count(outcome.is_ok());
            outcome.map_err(Some)?;
            taken.push(event.number);
            if forgotten.elapsed() >= FORGET_WITHIN {
                self.forget(&event.repository, taken).await.map_err(Some)?;
                forgotten = Instant::now();
            }
        }
        Ok(())
    }

    /// Whether the sink gets no more events in this round.
    fn is_over(&self, round: &EventDeliveryRound) -> bool {
        round.failed_in_a_row.load(Relaxed) >= self.at_a_time() || !self.receiver.is_ready()
    }

    fn at_a_time(&self) -> usize {
        if self.receiver.project.is_some() { 1 } else { REPOSITORIES_AT_A_TIME }
    }

    /// Removes events that the sink has taken.
    async fn forget(
        &self,
        repository: &RepositoryName,
        taken: &mut Vec<u64>,
    ) -> Result<(), BoxError> {
        Ok(self
            .engine
            .events
            .forget_events(self.receiver.id, repository, &std::mem::take(taken))
            .await?)
    }

    async fn send(&self, event: &Event) -> Result<(), BoxError> {
        let EventReceiver { kind, place, format, project, .. } = self.receiver.as_ref();
        let repository = event.repository.as_str();
        if let Some(project) = project
            && !project.filter.admits(event).await?
        {
            return Ok(());
        }
        let manifest = match format.manifest(event) {
            Some(digest) => self.engine.content.restorable_bytes(&event.repository, digest).await?,
            None => None,
        };
        let Some(message) = format.message(event, manifest)? else { return Ok(()) };
        let result = match self.receiver.send(event, &message).await {
            Ok(()) => {
                tracing::debug!(
                    sink = place,
                    eventType = message.kind,
                    id = message.id,
                    "event published successfully"
                );
                "delivered"
            }
            Err(SendError::Refused(reason)) => {
                tracing::warn!(sink = place, eventType = message.kind, id = message.id, %repository, reason, "dropped an event that the sink refuses");
                "refused"
            }
            Err(error) => {
                tracing::debug!(sink = place, eventType = message.kind, id = message.id, error = %chain(&error), "event publish failed");
                count_events(kind, "failed", 1);
                return Err(error.into());
            }
        };
        count_events(kind, result, 1);
        Ok(())
    }
}

/// The place after all events of a repository.
fn after_all_of(repository: RepositoryName) -> EventPosition {
    (repository, u64::MAX)
}

impl EventDeliveryRound {
    /// Counts an attempt to send an event.
    fn count(&self, is_sent: bool) {
        if is_sent {
            self.sent.fetch_add(1, Relaxed);
            self.failed_in_a_row.store(0, Relaxed);
        } else {
            self.failed_in_a_row.fetch_add(1, Relaxed);
        }
    }
}
