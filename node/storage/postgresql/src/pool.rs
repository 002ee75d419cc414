//! The connection pool. It is small, because PostgreSQL runs a process for each connection.
//!
//! Changes use at most three quarters of them. A change may wait for a standby that is down, and
//! must not keep reads waiting.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, sleep},
};
use tokio_postgres::Row;
use zot_runtime::{
    fairness::{FairLimits, FairPermit, FairSemaphore, QueueFull},
    tasks::spawn,
};

use crate::{
    dialer::PostgresDialer,
    failure::PostgresFailure,
    history::PostgresHistory,
    link::{PostgresCall, PostgresLink, PostgresSql},
};

/// The time after which an idle connection is closed.
const IDLE_MAX: Duration = Duration::from_secs(5 * 60);
/// How long the pool stays smaller by one connection after the server has rejected it.
const SHRUNK_FOR: Duration = Duration::from_secs(5);
/// How often the log repeats that the server rejects connections.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// While several tenants are active, one in so many connections is kept for those that have none.
const RESERVED_ONE_IN: usize = 12;

/// The connections to the primary.
#[derive(Debug)]
pub(crate) struct PostgresPool {
    pub(crate) dialer: PostgresDialer,
    all: FairSemaphore,
    changes: FairSemaphore,
    idle: Mutex<Vec<PostgresLink>>,
    /// Each open connection has a clone.
    open: Arc<()>,
    history: watch::Sender<PostgresHistory>,
    /// The server of the newest connection, in words.
    server: Mutex<Option<String>>,
    warned: Mutex<Option<Instant>>,
}

/// A connection that one call uses. It returns to the pool when it is dropped, unless the server
/// still has to respond.
#[derive(Debug)]
pub(crate) struct PostgresLease {
    pool: Arc<PostgresPool>,
    link: Option<PostgresLink>,
    is_busy: bool,
    /// Whether the call changes rows.
    is_change: bool,
    permits: Vec<FairPermit>,
}

impl PostgresPool {
    pub(crate) fn new(dialer: PostgresDialer, connections_max: usize) -> Self {
        let changes = (connections_max - connections_max / 4).max(1);
        let limits =
            |units| FairLimits::new(units).reserving(units / RESERVED_ONE_IN).lending_reserve();
        Self {
            dialer,
            all: FairSemaphore::new("database", limits(connections_max)),
            changes: FairSemaphore::new("database_changes", limits(changes)),
            idle: Mutex::default(),
            open: Arc::default(),
            history: watch::Sender::default(),
            server: Mutex::default(),
            warned: Mutex::default(),
        }
    }

    /// Returns how often another server has become the primary since the first connection.
    pub(crate) fn takeovers(&self) -> u64 {
        self.history.borrow().takeovers
    }

    /// Describes the server of the newest connection.
    pub(crate) fn server(&self) -> Option<String> {
        self.server.lock().clone()
    }

    /// Waits for a free connection, and connects if none is open. If the server rejects one more,
    /// waits for one of those that are open.
    pub(crate) async fn lease(
        self: &Arc<Self>,
        is_change: bool,
    ) -> Result<PostgresLease, PostgresFailure> {
        let crowded = |_: QueueFull| PostgresFailure::Crowded;
        let mut permits = Vec::with_capacity(2);
        if is_change {
            permits.push(self.changes.acquire().await.map_err(crowded)?);
        }
        loop {
            let permit = self.all.acquire().await.map_err(crowded)?;
            let linked = match self.take_idle() {
                Some(link) => Ok(link),
                // Boxed, because each call would have to allocate the large future.
                None => Box::pin(self.dial()).await,
            };
            match linked {
                Ok(link) => {
                    permits.push(permit);
                    let (pool, link) = (self.clone(), Some(link));
                    return Ok(PostgresLease { pool, link, is_busy: false, is_change, permits });
                }
                Err(failure) if failure.is_rejected_connection() && self.open() > 0 => {
                    self.shrink(permit, &failure);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Closes the idle connections, after a failure of a server.
    pub(crate) fn forget_idle(&self) {
        self.idle.lock().clear();
    }

    fn open(&self) -> usize {
        Arc::strong_count(&self.open) - 1
    }

    /// Opens a connection. Its timeline is noted before it is used, so that a takeover counts
    /// before any response of the new primary.
    async fn dial(&self) -> Result<PostgresLink, PostgresFailure> {
        let history = self.history.borrow().clone();
        let mut link = self.dialer.dial(&history).await?;
        self.history.send_if_modified(|history| history.note(link.timeline));
        *self.server.lock() = Some(link.server.clone());
        link.counted = self.open.clone();
        Ok(link)
    }

    /// Withholds the permit of a rejected connection for a while.
    fn shrink(&self, permit: FairPermit, failure: &PostgresFailure) {
        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned = Some(Instant::now());
            tracing::warn!(
                error = %failure,
                open = self.open(),
                "PostgreSQL rejects a new connection; calls wait for the open ones"
            );
        }
        spawn(async move {
            sleep(SHRUNK_FOR).await;
            drop(permit);
        });
    }

    fn is_usable(&self, link: &PostgresLink) -> bool {
        !link.is_closed() && self.history.borrow().is_current(link.timeline)
    }

    fn take_idle(&self) -> Option<PostgresLink> {
        let mut idle = self.idle.lock();
        idle.retain(|link| self.is_usable(link) && link.used.elapsed() < IDLE_MAX);
        idle.pop()
    }

    fn keep(&self, mut link: PostgresLink) {
        if self.is_usable(&link) {
            link.used = Instant::now();
            self.idle.lock().push(link);
        }
    }

    /// Waits until the server has responded to an abandoned change, which may still be in progress
    /// there. Until then, the connection counts as used: otherwise each attempt would occupy
    /// another one of the server's processes. Nor is the change cancelled: if it waits for
    /// standbys, the server would show it to everybody although they do not have it.
    async fn settle(self: Arc<Self>, link: PostgresLink, permits: Vec<FairPermit>) {
        let mut history = self.history.subscribe();
        let is_idle = tokio::select! {
            is_idle = link.wait_until_idle() => is_idle,
            // The server is not the primary any more.
            _ = history.wait_for(|history| !history.is_current(link.timeline)) => false,
        };
        if is_idle {
            self.keep(link);
        }
        drop(permits);
    }
}

impl PostgresLease {
    /// Makes a call. If the future is dropped before it ends, the connection is not used again
    /// until the server has responded.
    pub(crate) async fn make(&mut self, call: &PostgresCall) -> Result<Vec<Row>, PostgresFailure> {
        let Some(link) = &self.link else { return Err(PostgresFailure::Crowded) };
        self.is_busy = true;
        let response = match &call.sql {
            PostgresSql::Query(sql) => link.query(sql, &[]).await,
            PostgresSql::Script(sql) => link.script(sql).await.map(|()| Vec::new()),
            PostgresSql::Function { schema, parameters } => {
                let places: String = (1..=parameters.len()).map(|at| format!(", ${at}")).collect();
                let timeline = self.pool.history.borrow().current().unwrap_or_default().number;
                let sql = format!("SELECT * FROM {schema}.{}({timeline}{places})", call.name);
                link.query(&sql, parameters).await
            }
        };
        self.is_busy = false;
        response
    }
}

impl Drop for PostgresLease {
    fn drop(&mut self) {
        let Some(link) = self.link.take() else { return };
        if !self.is_busy {
            self.pool.keep(link);
        } else if let Ok(runtime) = Handle::try_current()
            && self.is_change
        {
            let permits = std::mem::take(&mut self.permits);
            runtime.spawn(self.pool.clone().settle(link, permits));
        }
        // The connection of an abandoned read is closed.
    }
}
