//! Lets concurrent reads of one row share a call of the database.
//!
//! A read never takes the row from a call that began before it: a write may have been acknowledged in
//! between. So those that arrive during a call share the next one.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::watch;
use zot_ports::metadata::{MetadataStore, Row, RowKey};
use zot_runtime::{tasks::spawn, telemetry::chain};

use super::{MetadataCache, is_out_of_reach};
use crate::{Error, Result};

type SharedResult = Option<std::result::Result<Option<Row>, Arc<Error>>>;

/// The rows that are being read. There are no more than requests in progress.
#[derive(Debug, Default)]
pub(super) struct RunningReads(Mutex<HashMap<RowKey, ReadsOfRow>>);

#[derive(Debug, Default)]
struct ReadsOfRow {
    /// Whether a caller reads the row by itself. Nobody waits for it, because it may not be polled.
    is_direct: bool,
    /// Whether a task reads the row for others.
    has_task: bool,
    /// The result for those that wait for the task's next call.
    next: Option<watch::Sender<SharedResult>>,
}

/// Ends a direct read, however the caller ends.
struct DirectRead<'a>(&'a RunningReads, &'a RowKey);

impl Drop for DirectRead<'_> {
    fn drop(&mut self) {
        self.0.update(self.1, |reads| reads.is_direct = false);
    }
}

impl RunningReads {
    fn update<T>(&self, key: &RowKey, change: impl FnOnce(&mut ReadsOfRow) -> T) -> T {
        let mut rows = self.0.lock();
        let reads = rows.entry(key.clone()).or_default();
        let changed = change(reads);
        if !reads.is_direct && !reads.has_task {
            rows.remove(key);
        }
        changed
    }
}

impl MetadataCache {
    /// Reads a row from the database, together with others that want it.
    pub(super) async fn get_coalesced(self: &Arc<Self>, key: &RowKey) -> Result<Option<Row>> {
        let joined = self.reads.update(key, |reads| {
            if !reads.is_direct && !reads.has_task {
                reads.is_direct = true;
                return None;
            }
            let result = reads.next.get_or_insert_with(|| watch::Sender::new(None)).subscribe();
            Some((result, std::mem::replace(&mut reads.has_task, true)))
        });
        let Some((mut result, has_task)) = joined else {
            let _direct = DirectRead(&self.reads, key);
            return self.get(key).await;
        };
        if !has_task {
            spawn(Arc::clone(self).read_for_others(key.clone()));
        }
        let shared = result.wait_for(Option::is_some).await.ok().and_then(|it| (*it).clone());
        match shared {
            Some(shared) => shared.map_err(|error| copy(&error)),
            None => Err(Error::Interrupted("the process is stopping".into())),
        }
    }

    async fn read_for_others(self: Arc<Self>, key: RowKey) {
        let take_or_end = |reads: &mut ReadsOfRow| {
            reads.has_task = reads.next.is_some();
            reads.next.take()
        };
        while let Some(waiting) = self.reads.update(&key, take_or_end) {
            let result = self.get(&key).await.map_err(Arc::new);
            // An error is never outdated, and another attempt would double their wait.
            if result.is_err()
                && let Some(next) = self.reads.update(&key, |reads| reads.next.take())
            {
                next.send_replace(Some(result.clone()));
            }
            waiting.send_replace(Some(result));
        }
    }
}

/// Returns an error that makes callers act like `error`.
fn copy(error: &Error) -> Error {
    match error {
        Error::Unavailable { what, retry_after, source } if is_out_of_reach(error) => {
            Error::out_of_reach(what, *retry_after, chain(&**source).to_string())
        }
        Error::Unavailable { what, retry_after, source } => {
            Error::unavailable(what, *retry_after, chain(&**source).to_string())
        }
        Error::Damaged { what, source } => {
            Error::damaged(what.clone(), chain(&**source).to_string())
        }
        _ => Error::remote("read metadata", chain(error).to_string()),
    }
}
