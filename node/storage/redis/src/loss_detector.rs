//! Notices that Redis may have lost the last changes of metadata: a replica took over, or the
//! server restarted, perhaps from a snapshot.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::{sync::Mutex, time::Instant};
use zot_redis::{RedisConnection, RedisKey, Result};

use crate::scripts::SERVER;

/// How often to check which server has the rows, if the connection did not break. A connection to a
/// cluster changes its servers unnoticed.
const POLL_EVERY: Duration = Duration::from_secs(10);

/// Counts how often another server had the rows than before.
#[derive(Debug)]
pub(crate) struct RedisLossDetector {
    count: AtomicU64,
    /// The links of the connection for which the server is known.
    links: AtomicU64,
    server: Mutex<KnownServer>,
    /// The id of `server`, whose lock is held during a check.
    id: parking_lot::Mutex<String>,
}

#[derive(Debug)]
struct KnownServer {
    /// Empty if the server does not report it.
    id: String,
    seen: Instant,
}

impl RedisLossDetector {
    /// Begins with the server that has the rows now.
    pub(crate) async fn begin(connection: &RedisConnection, rows: &RedisKey) -> Result<Self> {
        let links = connection.links();
        let server = KnownServer { id: server(connection, rows).await?, seen: Instant::now() };
        Ok(Self {
            count: AtomicU64::new(0),
            links: AtomicU64::new(links),
            id: parking_lot::Mutex::new(server.id.clone()),
            server: Mutex::new(server),
        })
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Returns the `run_id` of the server that has the rows, if it reports one.
    pub(crate) fn run_id(&self) -> Option<String> {
        self.id.lock().split_whitespace().next().map(str::to_owned)
    }

    /// Checks which server has the rows, if it may be another one. Call it before a response is
    /// used: then the loss counts that the response shows.
    pub(crate) async fn check_server(
        &self,
        connection: &RedisConnection,
        rows: &RedisKey,
    ) -> Result<()> {
        let links = connection.links();
        let is_new = self.links.load(Ordering::Acquire) != links;
        let mut known = if is_new {
            self.server.lock().await
        } else {
            // One caller checks, the others need not wait.
            let Ok(known) = self.server.try_lock() else { return Ok(()) };
            if known.seen.elapsed() < POLL_EVERY {
                return Ok(());
            }
            known
        };
        let is_new = self.links.load(Ordering::Acquire) != links;
        if !is_new && known.seen.elapsed() < POLL_EVERY {
            return Ok(());
        }
        let id = server(connection, rows).await?;
        // If the server does not report its id, it may be another one after each interruption.
        if id != known.id || id.is_empty() && is_new {
            self.count.fetch_add(1, Ordering::AcqRel);
            tracing::info!(
                "another Redis server has the metadata, or it has restarted: looking for changes that it may have lost"
            );
        }
        self.id.lock().clone_from(&id);
        *known = KnownServer { id, seen: Instant::now() };
        self.links.store(links, Ordering::Release);
        Ok(())
    }
}

async fn server(connection: &RedisConnection, rows: &RedisKey) -> Result<String> {
    let found =
        connection.run("identify the server", &SERVER, std::slice::from_ref(rows), &[]).await?;
    let id = found.into_iter().flatten().flatten().next().unwrap_or_default();
    Ok(String::from_utf8_lossy(&id).into_owned())
}
