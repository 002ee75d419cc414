//! Processes the queue of changes for a site or a target.
//!
//! Repositories are replicated concurrently, each in the order of its changes, so that a large blob
//! holds up only its own repository. A change leaves the queue when the peer has stored it. One
//! that fails stays, and does not hold up changes of other tags.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep, sleep_until};
use zot_macros::boxed;
use zot_oci::{ManifestReference, RepositoryName};
use zot_registry_client::PeerError;
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};
use zot_storage::Engine;
use zot_timing::ExponentialBackoff;

use super::{Replicator, message::FailedChange, metrics, peer::ReplicationPeer, spawn};

/// The most repositories whose changes are sent at a time.
const REPOSITORIES_AT_A_TIME: usize = 32;
/// The shortest time between two polls of the queue, in which changes accumulate.
const POLL_AT_MOST_EVERY: Duration = Duration::from_millis(50);
/// How often to poll for changes that other processes have queued.
const POLL_EVERY: Duration = Duration::from_secs(3);
/// The pauses after a repository failed.
pub(super) const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// A site or a target that gets changes.
#[boxed]
pub(super) trait ChangeRecipient: Send + Sync {
    fn peer(&self) -> &ReplicationPeer;

    /// The pause after which all repositories are offered again, if they are.
    fn offer_interval(&self) -> Option<Duration>;

    /// Replicates some tags and manifests of a repository, or all. Returns those that failed.
    /// `number` differs for later changes.
    async fn deliver(
        &self,
        replicator: &Replicator,
        repository: &RepositoryName,
        references: Option<&[ManifestReference]>,
        number: u64,
    ) -> Result<Vec<FailedChange>, PeerError>;
}

/// The queue of one store for one recipient.
struct QueueSender<'a> {
    replicator: &'a Replicator,
    recipient: &'a dyn ChangeRecipient,
    engine: &'a Engine,
}

/// The repositories with changes, and when each may be sent.
#[derive(Default)]
struct SendingPlan {
    due: VecDeque<RepositoryName>,
    running: HashSet<RepositoryName>,
    resting: HashMap<RepositoryName, RestingRepository>,
    /// The time of the next attempt, while the recipient cannot be reached.
    unreachable_until: Option<Instant>,
}

/// A repository whose changes failed.
struct RestingRepository {
    pause: Duration,
    until: Instant,
    /// The number of its last change that was tried. A later one ends the pause.
    tried: u64,
}

/// The result of going through the changes of a repository.
enum SendingOutcome {
    Done,
    /// Some of the changes up to this number failed.
    Failed(u64),
    /// The recipient cannot be reached, and may be tried again after this time.
    Unreachable(Duration),
}

impl Replicator {
    pub(super) fn start_sending(
        self: &Arc<Self>,
        recipient: Arc<dyn ChangeRecipient>,
        tasks: &BackgroundTasks,
    ) {
        for engine in self.stores.all.clone() {
            let (this, recipient) = (Arc::clone(self), Arc::clone(&recipient));
            spawn(tasks, "send-changes", async move {
                QueueSender { replicator: &this, recipient: &*recipient, engine: &engine }
                    .run()
                    .await;
            });
        }
        let this = Arc::clone(self);
        spawn(tasks, "offer-repositories", async move { this.keep_offering(&*recipient).await });
    }
}

impl QueueSender<'_> {
    /// Sends changes until the future is dropped.
    async fn run(&self) {
        let Some(mut queued) = self.engine.replication.queued_change_signal() else { return };
        let (mut plan, mut sending) = (SendingPlan::default(), FuturesUnordered::new());
        let (mut polled, mut poll_at) = (Instant::now(), Instant::now());
        loop {
            // One repository may stay unreachable while others get changes.
            if (if plan.due.is_empty() { poll_at } else { polled + POLL_EVERY }) <= Instant::now() {
                queued.mark_unchanged();
                self.poll_queue(&mut plan).await;
                polled = Instant::now();
                let rests = plan.resting.values().map(|resting| resting.until);
                poll_at =
                    rests.filter(|until| *until > polled).fold(polled + POLL_EVERY, Instant::min);
            }
            while let Some(repository) = plan.next() {
                sending.push(self.send(repository));
            }
            let wake_at = match plan.unreachable_until {
                _ if plan.due.is_empty() => poll_at,
                Some(until) if plan.running.is_empty() => until,
                _ => Instant::now() + POLL_EVERY,
            };
            tokio::select! {
                biased;
                Some(sent) = sending.next() => plan.note(sent),
                changed = queued.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = sleep_until(wake_at) => continue,
            }
            poll_at = poll_at.min(polled + POLL_AT_MOST_EVERY);
        }
    }

    /// Finds the repositories whose changes are due.
    async fn poll_queue(&self, plan: &mut SendingPlan) {
        let peer = self.recipient.peer();
        let waiting = match self.engine.replication.waiting_repositories(peer.queue).await {
            Ok(waiting) => waiting,
            Err(error) => {
                tracing::debug!(site = peer.name, error = %chain(&error), "could not read the queue of changes; trying again");
                return sleep(BACKOFF.pause(0)).await;
            }
        };
        // Another process may have sent them, or they were dropped.
        for (repository, _) in plan.resting.extract_if(|name, _| !waiting.contains(name)) {
            peer.progress.forget_sending(&repository);
        }
        let now = Instant::now();
        let due = HashSet::<_>::from_iter(plan.due.clone());
        for repository in waiting {
            if plan.running.contains(&repository) || due.contains(&repository) {
                continue;
            }
            if let Some(resting) = plan.resting.get(&repository).filter(|it| it.until > now) {
                let later = self
                    .engine
                    .replication
                    .waiting_changes(peer.queue, &repository, resting.tried)
                    .await;
                if later.unwrap_or_default().is_empty() {
                    continue;
                }
            }
            plan.due.push_back(repository);
        }
    }

    async fn send(&self, repository: RepositoryName) -> (RepositoryName, SendingOutcome) {
        let mut failed = Vec::new();
        let sent = self.send_all(&repository, &mut failed).await;
        let outcome = match &sent {
            Ok(_) if failed.is_empty() => SendingOutcome::Done,
            Ok(tried) => SendingOutcome::Failed(*tried),
            Err(PeerError::Unreachable { pause, .. }) => SendingOutcome::Unreachable(*pause),
            // New changes would fail too.
            Err(_) => SendingOutcome::Failed(u64::MAX),
        };
        let progress = &self.recipient.peer().progress;
        progress.sent(&repository, &sent.map(|_| failed), self.replicator.now_unix_ms());
        (repository, outcome)
    }

    /// Goes through the changes of a repository once. Adds each that fails to `failed`, and returns the
    /// number of the last one.
    async fn send_all(
        &self,
        repository: &RepositoryName,
        failed: &mut Vec<FailedChange>,
    ) -> Result<u64, PeerError> {
        let (peer, mut after) = (self.recipient.peer(), 0);
        while self.engine.content.is_responsible_for(repository) {
            let waiting =
                self.engine.replication.waiting_changes(peer.queue, repository, after).await;
            let waiting = waiting.map_err(PeerError::failed)?;
            let Some((last, _)) = waiting.last() else { break };
            after = *last;
            let mut seen = HashSet::new();
            let mut references: Vec<_> = waiting.iter().map(|(_, it)| it.clone()).collect();
            references.retain(|it| peer.selection.may_have(it) && seen.insert(it.clone()));
            let failures = if references.is_empty() {
                Vec::new()
            } else {
                self.recipient
                    .deliver(self.replicator, repository, Some(&references), after)
                    .await?
            };
            let mut done = Vec::new();
            for (number, reference) in &waiting {
                match failures.iter().find(|failure| failure.reference == *reference) {
                    Some(failure) => failed.push(failure.clone()),
                    None => done.push(*number),
                }
            }
            let forgotten = self.engine.events.forget_events(peer.queue, repository, &done).await;
            forgotten.map_err(PeerError::failed)?;
            metrics::sent(&peer.name, done.len());
        }
        Ok(after)
    }
}

impl SendingPlan {
    /// Returns a repository that may be sent now. While the recipient cannot be reached, one at a
    /// time finds out whether it is back.
    fn next(&mut self) -> Option<RepositoryName> {
        let has_room = match self.unreachable_until {
            Some(until) => self.running.is_empty() && until <= Instant::now(),
            None => self.running.len() < REPOSITORIES_AT_A_TIME,
        };
        let repository = if has_room { self.due.pop_front()? } else { return None };
        self.running.insert(repository.clone());
        Some(repository)
    }

    fn note(&mut self, (repository, sent): (RepositoryName, SendingOutcome)) {
        self.running.remove(&repository);
        let before = self.resting.remove(&repository);
        self.unreachable_until = None;
        match sent {
            SendingOutcome::Done => {}
            SendingOutcome::Unreachable(pause) => {
                self.unreachable_until = Some(Instant::now() + pause);
                self.due.push_back(repository);
            }
            SendingOutcome::Failed(tried) => {
                let pause = BACKOFF.after(before.map_or(Duration::ZERO, |before| before.pause));
                let until = Instant::now() + pause;
                self.resting.insert(repository, RestingRepository { pause, until, tried });
            }
        }
    }
}
