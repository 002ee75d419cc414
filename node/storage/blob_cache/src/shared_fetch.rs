//! Fetches in progress (*flights*), and requests that read along with them.

use std::{collections::HashMap, sync::Arc};

use futures::{StreamExt, stream};
use zot_contract::{BlobPiece, GrowingFile, GrowingFileError, GrowingFileReader};
use zot_oci::ByteRange;
use zot_ports::{Error, Result, blobs::Opened};

use super::segment::SegmentKey;

/// The fetches in progress, by the segment's key and with their numbers. They are not
/// `DeduplicatedTasks`, because the state of the cache decides about each under the same lock.
#[derive(Debug, Default)]
pub(super) struct SharedFetches {
    under_way: HashMap<SegmentKey, (u64, SharedFetch)>,
    departed: u64,
}

/// A fetch in progress, as requests that read along see it. If the remote store fails, its file
/// stops with the error. If the cache fails, its writer is dropped.
#[derive(Debug, Clone)]
pub(super) struct SharedFetch(GrowingFileReader<Arc<Error>>);

impl SharedFetches {
    /// Returns the fetch of a segment, if there is one to read along with.
    pub(super) fn get(&self, name: &SegmentKey) -> Option<SharedFetch> {
        self.under_way.get(name).map(|(_, flight)| flight.clone())
    }

    /// Adds a fetch that writes `file`. Returns its number, and the handle to read along with.
    pub(super) fn depart(
        &mut self,
        name: SegmentKey,
        file: &GrowingFile<Arc<Error>>,
    ) -> (u64, SharedFetch) {
        self.departed += 1;
        let flight = SharedFetch(file.reader());
        self.under_way.insert(name, (self.departed, flight.clone()));
        (self.departed, flight)
    }

    /// Returns the number of fetches.
    pub(super) fn count(&self) -> usize {
        self.under_way.len()
    }

    /// Stops further requests from reading along with the fetches of a blob. Their segments will
    /// not be kept.
    pub(super) fn cancel(&mut self, blob: SegmentKey) {
        let keys = blob.of_same_blob();
        self.under_way.retain(|name, _| !keys.contains(name));
    }

    /// Removes a finished fetch. Returns whether its segment may be kept.
    pub(super) fn land(&mut self, name: &SegmentKey, number: u64) -> bool {
        self.is_wanted(name, number) && self.under_way.remove(name).is_some()
    }

    /// Returns whether a fetch was not cancelled.
    pub(super) fn is_wanted(&self, name: &SegmentKey, number: u64) -> bool {
        self.under_way.get(name).is_some_and(|(known, _)| *known == number)
    }
}

impl SharedFetch {
    /// Reads along with the fetch, in a range of its file. Returns nothing if the cache failed, or
    /// if the segment does not have `size` bytes: the remote store knows which size is wrong.
    pub(super) async fn follow(mut self, size: u64, range: ByteRange) -> Result<Option<Opened>> {
        match self.0.size().await {
            Ok(found) => Ok((found == size).then(|| self.pieces(range.first(), range.last() + 1))),
            Err(GrowingFileError::Stopped(failure)) => Err(failure.duplicate()),
            Err(GrowingFileError::Read(_)) => Ok(None),
        }
    }

    fn pieces(self, first: u64, end: u64) -> Opened {
        stream::try_unfold((self, first), move |(mut fetch, at)| async move {
            if at == end {
                return Ok(None);
            }
            let piece = fetch.piece(at, end).await?;
            let next = at + piece.length();
            Ok(Some((piece, (fetch, next))))
        })
        .boxed()
    }

    async fn piece(&mut self, at: u64, end: u64) -> Result<BlobPiece> {
        self.0.piece(at, end).await.map_err(|error| match error {
            GrowingFileError::Stopped(failure) => failure.duplicate(),
            GrowingFileError::Read(error) => Error::file("read", "a blob in the cache")(error),
        })
    }
}

/// Whether an error comes from the cache and not from the remote store.
pub(super) fn is_own(error: &Error) -> bool {
    matches!(error, Error::File { .. })
}
