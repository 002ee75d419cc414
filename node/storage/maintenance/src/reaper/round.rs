//! Compares all bytes in a remote store with the rows, and removes those that no row refers to.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use zot_ports::{Error, Result, drivers::ListedBytes};
use zot_storage::Engine;

use super::BytesReaper;

/// Locations of bytes held at a time, once as listed and once to look for them in the rows:
/// 26 MB at some 130 bytes each.
const LOCATIONS_PAGE: usize = 100_000;

/// The bytes in a remote store that no row refers to.
///
/// Remembers how far the store has been compared with the rows, so that a run continues where the
/// one before had to stop.
#[derive(Debug, Default)]
pub struct UnreferencedBytes(Mutex<UnreferencedBytesRound>);

#[derive(Debug, Default)]
struct UnreferencedBytesRound {
    /// The name after which the next result page begins; the first page if there is none.
    after: Option<String>,
    /// When the last complete round ended.
    ended: Option<Instant>,
}

impl UnreferencedBytes {
    /// Whether another round may begin.
    pub fn is_due(&self, age: Duration) -> bool {
        self.0.lock().ended.is_none_or(|last| last.elapsed() >= age)
    }

    /// Removes bytes that no row refers to. Completes at most one round per `age`, because each
    /// result page of bytes reads all rows. Returns how many locations it emptied.
    ///
    /// `engine` knows the uploads in progress, whose bytes stay. `list` returns at most so many
    /// bytes that are old enough, after a name, and the name after which there may be more.
    pub async fn remove<F>(
        &self,
        engine: &Engine,

        age: Duration,
        list: impl Fn(Option<String>, usize) -> F + Send + Sync,
    ) -> Result<usize>
    where
        F: Future<Output = Result<(Vec<ListedBytes>, Option<String>)>> + Send,
    {
        if !self.is_due(age) {
            return Ok(0);
        }
        let open: HashSet<_> =
            engine.sessions.list().await?.into_iter().map(|(upload, _)| upload).collect();
        let mut removed = 0;
        let mut refused = None;
        loop {
            let after = self.0.lock().after.clone();
            let (listed, next) = list(after, LOCATIONS_PAGE).await?;
            let is_open =
                |upload| open.contains(&upload) || engine.upload_manager().has_open_upload(upload);
            let left = listed.into_iter().filter(|bytes| !bytes.upload.is_some_and(is_open));
            match BytesReaper::new(engine).reap(left.map(|bytes| bytes.place)).await {
                Ok(reaped) => removed += reaped,
                // One implausible page says nothing about the next.
                Err(error @ Error::Damaged { .. }) => refused = refused.or(Some(error)),
                Err(error) => return Err(error),
            }
            let is_last = next.is_none();
            self.0.lock().after = next;
            if is_last {
                break;
            }
        }
        if let Some(error) = refused {
            return Err(error);
        }
        self.0.lock().ended = Some(Instant::now());
        Ok(removed)
    }
}
