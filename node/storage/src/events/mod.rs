//! Events for webhooks and NATS (`extensions.events`).
//!
//! The transaction of a change also writes a row for each sink. So no crash loses an event, and no
//! event reports a change that was not made. Each sink has rows of its own, so that an unresponsive
//! sink delays no other. The process that is responsible for a repository sends its events, and
//! removes the row of each event that arrived.
//!
//! # Order
//!
//! The numbers of events decide their order within a repository. A number begins with the time of
//! the change. Before a process writes an event, it looks for events of the repository that wait
//! with a greater number, and takes one after these. So a change that a client makes after another
//! one was acknowledged has the greater number, even if the clocks of two processes differ. Events
//! that no longer wait do not matter.

mod audit;
mod deliveries;
mod limits;
mod waiting;
mod write;

use std::{
    collections::HashMap,
    fmt::Debug,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;
use zot_contract::{BoxError, ClientRequest};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use crate::content::ContentStore;

pub use crate::tables::rows::EventType;
pub use limits::{EVENT_AGE_MAX, EVENTS_MAX, EventLimits, LimitedEvents};
pub use waiting::EventPosition;
pub(crate) use write::NewEvents;

/// The low bits of an event's number, which are random. The others are the time in milliseconds.
const RANDOM_BITS: u32 = 20;

/// A change, as it is reported to sinks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// A UUID, the same for all sinks and in each attempt.
    pub id: String,
    /// When the change was made, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The repository.
    pub repository: RepositoryName,
    /// Its position among the events of the repository.
    pub number: u64,
    /// The kind of change.
    pub kind: EventKind,
    /// The user who made the change; empty if unknown.
    pub actor: String,
    /// The client's request, if a client made the change.
    pub client: Option<ClientRequest>,
}

/// The kind of a change, with its image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventKind {
    /// A repository got its first image.
    RepositoryCreated,
    /// A tag points to another manifest, or a manifest without a tag is new.
    ImageUpdated(EventImage),
    /// A tag or a manifest was removed.
    ImageDeleted(EventImage),
    /// An image was refused, because it lacks annotations that every image must have. Its manifest
    /// is not stored, so the event has it, unless it is large.
    ImageRefused(EventImage, Bytes),
    /// An image was scanned for vulnerabilities.
    ImageScanned(EventImage, ScanSummary),
    /// A new upstream image begins to wait: until a time in milliseconds since the Unix epoch, or
    /// until it is accepted or trusted. Its media type is unknown.
    ImageWaits(EventImage, Option<u64>),
    /// The robot account with this login name expires soon, at a time in milliseconds since the Unix
    /// epoch. The event's repository is the name of its project.
    RobotExpiring(String, u64),
    /// A quota is nearly full or full. The event's repository is the name of its project, or else the
    /// one that changed last.
    Quota {
        /// The name of the quota.
        name: String,
        /// Whether it is full, instead of nearly full.
        is_full: bool,
        /// Its usage.
        used_bytes: u64,
        /// Its size.
        limit_bytes: u64,
    },
    /// A user tests the sink. No store has such an event.
    Test,
}

/// Decides which sinks get the events of a repository.
#[boxed]
pub trait EventRouter: Debug + Send + Sync {
    /// Returns the queues for a change that is about to be made. An error stops the change.
    async fn queues(&self, repository: &RepositoryName) -> Result<Vec<EventQueue>, BoxError>;

    /// Returns the audit log that gets the repository's pushes and deletions, as of the last call of
    /// [`Self::queues`].
    fn audit_log(&self, _: &RepositoryName) -> Option<String> {
        None
    }
}

/// The queue of a sink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventQueue {
    /// The identifier of the sink.
    pub id: u64,
    /// The types of events that it gets; all if absent.
    pub types: Option<Vec<EventType>>,
}

/// The sinks with these identifiers get all events.
#[boxed]
impl EventRouter for Vec<u64> {
    async fn queues(&self, _: &RepositoryName) -> Result<Vec<EventQueue>, BoxError> {
        Ok(self.iter().map(|id| EventQueue { id: *id, types: None }).collect())
    }
}

/// The numbers of an image's vulnerabilities.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScanSummary {
    /// By severity: unknown, low, medium, high, critical.
    pub counts: [u64; 5],
    /// Those that a newer version of a package fixes.
    pub fixable: u64,
}

/// The image of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventImage {
    /// The tag or digest by which the change named it.
    pub reference: String,
    /// The digest of its manifest.
    pub digest: Digest,
    /// The media type of its manifest.
    pub media_type: String,
}

/// The event queues of a store. Clones share the sinks.
#[derive(Debug, Clone)]
pub struct EventOutbox {
    pub(crate) content: ContentStore,
    /// Changes write no events without them.
    sinks: Arc<ArcSwapOption<EventSinks>>,
    /// The entries that this process has added to each audit log since it last trimmed it.
    untrimmed: Arc<Mutex<HashMap<String, u64>>>,
}

impl EventOutbox {
    pub(crate) fn new(content: ContentStore) -> Self {
        Self { content, sinks: Arc::default(), untrimmed: Arc::default() }
    }

    /// Signals that there may be new events.
    pub fn wake(&self) {
        if let Some(sinks) = &*self.sinks.load() {
            sinks.wake();
        }
    }
}

/// The sinks for which changes write events.
#[derive(Debug)]
pub(crate) struct EventSinks {
    router: Arc<dyn EventRouter>,
    /// The greatest number that this process has given to an event, or has seen.
    newest: AtomicU64,
    written: watch::Sender<()>,
}

impl EventSinks {
    pub(crate) fn new(router: Arc<dyn EventRouter>) -> Self {
        Self { router, newest: AtomicU64::default(), written: watch::Sender::default() }
    }

    /// Signals that there may be new events.
    pub(crate) fn wake(&self) {
        self.written.send_replace(());
    }

    /// Returns a receiver that changes when there may be new events.
    pub(crate) fn signal(&self) -> watch::Receiver<()> {
        self.written.subscribe()
    }

    /// Returns the number for an event of this time. It is greater than all numbers before.
    pub(crate) fn number(&self, unix_ms: u64, id: Uuid) -> u64 {
        let random = id.as_u128() as u64 & ((1 << RANDOM_BITS) - 1);
        let next = |newest: u64| newest.saturating_add(1).max(at(unix_ms) | random);
        // The function always returns a number.
        self.newest
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |newest| Some(next(newest)))
            .map_or(0, next)
    }

    /// Returns a number that is at least as great as those of all events that this process knows,
    /// and of all earlier times.
    fn newest(&self, unix_ms: u64) -> u64 {
        self.newest.fetch_max(at(unix_ms), Ordering::Relaxed).max(at(unix_ms))
    }

    /// Makes later numbers greater than `number`.
    fn pass(&self, number: u64) {
        self.newest.fetch_max(number, Ordering::Relaxed);
    }
}

/// The smallest number of an event of this time.
fn at(unix_ms: u64) -> u64 {
    unix_ms.saturating_mul(1 << RANDOM_BITS)
}

/// The time of an event with this number, in milliseconds since the Unix epoch.
pub(crate) fn unix_ms_of(number: u64) -> u64 {
    number >> RANDOM_BITS
}
