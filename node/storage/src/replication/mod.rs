//! The order of changes between sites (`extensions.replication`).
//!
//! Each tag and each manifest has a *stamp*: a row that describes its last change, written in the
//! transaction of that change. The row stays after a deletion. A site applies a change of another
//! one only if it is later than the stamp here, so all sites end with the same tags in whatever
//! order they learn of changes. `docs/design/replication.md` has the reasons.
//!
//! | file | has |
//! |---|---|
//! | `change.rs` | a change, and the order of changes |
//! | `clock.rs` | the time that sites agree on |
//! | `read.rs` | the last changes of a repository |
//! | `write.rs` | the rows that a change writes |
//! | `waiting.rs` | the changes that are queued for sites and targets |

mod change;
mod clock;
mod read;

mod waiting;
mod write;

use std::{fmt, sync::Arc};

use zot_oci::RepositoryName;

use crate::{content::ContentStore, events::EventSinks};

pub use change::{KnownChange, StampedChange};
pub use clock::SiteClock;
pub use read::{ChangeCursor, InvalidChangeCursor};

pub use waiting::WaitingChanges;
pub(crate) use write::{OwnChange, StampTime};

/// Returns the identifiers of the queues that get the changes of a repository, or `None` if the
/// repository is not replicated.
pub type ReplicationQueues = Box<dyn Fn(&RepositoryName) -> Option<Vec<u64>> + Send + Sync>;

/// This registry as one of several sites.
pub struct OwnSite {
    name: String,
    clock: SiteClock,
    queues: ReplicationQueues,
    /// Numbers the rows of the queues, which are those of events.
    events: EventSinks,
}

impl OwnSite {
    /// Creates the site `name`.
    pub fn new(name: String, clock: SiteClock, queues: ReplicationQueues) -> Self {
        Self { name, clock, queues, events: EventSinks::new(Arc::<Vec<u64>>::default()) }
    }
}

impl fmt::Debug for OwnSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnSite").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The stamps and the queued changes of a store.
#[derive(Debug, Clone)]
pub struct ReplicationLog {
    pub(crate) content: ContentStore,
    /// Changes get no stamps without it.
    pub(crate) site: Option<Arc<OwnSite>>,
}

impl ReplicationLog {
    /// Signals that changes may be queued.
    pub(crate) fn wake(&self) {
        if let Some(site) = &self.site {
            site.events.wake();
        }
    }
}
