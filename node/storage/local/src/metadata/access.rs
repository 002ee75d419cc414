//! Access to the open database. After an I/O error or a panic, redb refuses all requests until the
//! database is closed and opened again.

use std::{sync::Arc, time::Duration};

use ::redb::Database;
use tokio::{sync::watch, time::timeout};
use zot_ports::{Error, Result};

/// The longest that a read waits while the database is being opened.
const OPENING_MAX: Duration = Duration::from_secs(2);

/// The state of the database.
#[derive(Debug)]
enum DatabaseState {
    Open(Arc<Database>),
    /// The database is being opened.
    Opening,
    /// The database cannot be opened, or the store is closed.
    Closed,
}

/// The database, shared by its readers and the writer.
#[derive(Debug)]
pub(super) struct SharedDatabase(watch::Sender<DatabaseState>);

impl SharedDatabase {
    pub(super) fn new(database: Database) -> Self {
        Self(watch::Sender::new(DatabaseState::Open(Arc::new(database))))
    }

    /// Returns the database if it is open.
    pub(super) fn get(&self) -> Result<Arc<Database>> {
        match &*self.0.borrow() {
            DatabaseState::Open(database) => Ok(database.clone()),
            DatabaseState::Opening | DatabaseState::Closed => Err(Error::MetadataClosed),
        }
    }

    /// Returns the database. Waits for a moment if it is being opened.
    pub(super) async fn opened(&self) -> Result<Arc<Database>> {
        if let Ok(database) = self.get() {
            return Ok(database);
        }
        let mut changes = self.0.subscribe();
        let settled = changes.wait_for(|access| !matches!(access, DatabaseState::Opening));
        // After a timeout too, the state decides.
        timeout(OPENING_MAX, settled).await.map(drop).ok();
        self.get()
    }

    /// Makes an open database available.
    pub(super) fn open(&self, database: Database) {
        self.0.send_replace(DatabaseState::Open(Arc::new(database)));
    }

    /// Closes the database after its current readers have finished. With `reopens`, new reads wait
    /// until it is open again.
    pub(super) fn close(&self, reopens: bool) {
        let DatabaseState::Open(mut database) = self.0.send_replace(if reopens {
            DatabaseState::Opening
        } else {
            DatabaseState::Closed
        }) else {
            return;
        };
        while let Err(used) = Arc::try_unwrap(database).map(drop) {
            database = used;
            std::thread::yield_now();
        }
    }
}
