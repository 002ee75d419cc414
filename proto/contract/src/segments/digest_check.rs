//! Compares a blob with its digest while it is downloaded, once for all concurrent downloads.

use std::{
    cell::Cell,
    fmt, io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use zot_oci::{Digest, DigestHasher};

use super::PieceStream;
use crate::{BlobPiece, KernelBytes};

tokio::task_local! {
    /// The check that was applied within [`DigestCheck::observe`].
    static APPLIED: Cell<Option<Arc<DigestCheck>>>;
}

/// The check of one blob. The download that is furthest ahead hashes the next piece. The others
/// pass their pieces on as they are, and none gets the last piece unless the digest matches.
pub struct DigestCheck {
    digest: Digest,
    size: u64,
    /// The number of bytes that are hashed. It reaches `size` only after `matches` is set.
    hashed: AtomicU64,
    hasher: Mutex<Option<DigestHasher>>,
    matches: OnceLock<bool>,
    /// The bytes that were served in ranges, since the last check in the background began.
    ranged: AtomicU64,
}

/// The reason why a checked download ends early.
#[derive(Debug, thiserror::Error)]
pub enum DigestCheckError {
    /// This download found the mismatch. Cached copies of the blob should be discarded.
    #[error("its bytes do not match its digest")]
    Mismatch,
    /// A concurrent download found the mismatch.
    #[error("another download found that its bytes do not match its digest")]
    FoundByAnother,
    /// A piece cannot be read into memory.
    #[error("it cannot be read")]
    Unreadable(#[source] io::Error),
}

/// A download of the whole blob.
struct CheckedDownload<E> {
    check: Arc<DigestCheck>,
    pieces: PieceStream<E>,
    /// The rest of a piece that is being read into memory.
    held: Option<KernelBytes>,
    offset: u64,
}

impl DigestCheck {
    /// How long a process relies on a check before it hashes the blob again.
    pub const VALID_FOR: Duration = Duration::from_secs(60 * 60);
    /// The most checks that a process remembers.
    pub const REMEMBERED_MAX: usize = 16 * 1024;
    /// The most blobs that a process reads in the background at a time, to check them.
    pub const BACKGROUND_MAX: usize = 2;

    /// Creates the check of a blob of `size` bytes, which are at least one.
    pub fn new(digest: Digest, size: u64) -> Arc<Self> {
        let hasher = Mutex::new(Some(DigestHasher::new(digest.algorithm())));
        let (hashed, matches, ranged) = Default::default();
        Arc::new(Self { digest, size, hashed, hasher, matches, ranged })
    }

    /// Returns whether the bytes did not match. Later downloads need a new check.
    pub fn has_failed(&self) -> bool {
        self.matches.get() == Some(&false)
    }

    /// Runs a future that opens the blob with `digest`, and also returns the check that it applied
    /// in this process. A caller that replaces the stream by ranges needs that very check: a later
    /// one does not know whether the earlier bytes were right.
    pub async fn observe<T>(
        digest: &Digest,
        open: impl Future<Output = T>,
    ) -> (T, Option<Arc<Self>>) {
        let observed = async { (open.await, APPLIED.with(Cell::take)) };
        let (opened, check) = APPLIED.scope(Cell::new(None), observed).await;
        (opened, check.filter(|check| check.digest == *digest))
    }

    /// Checks the pieces of the whole blob. If the check fails, the stream ends with the error that
    /// `failed` returns.
    pub fn apply<E, F>(
        self: Arc<Self>,
        pieces: PieceStream<E>,
        failed: impl FnOnce(DigestCheckError) -> F + Send + 'static,
    ) -> PieceStream<E>
    where
        E: Send + 'static,
        F: Future<Output = E> + Send + 'static,
    {
        APPLIED.try_with(|applied| applied.set(Some(Arc::clone(&self)))).ok();
        self.apply_from(0, pieces, failed)
    }

    /// Like [`Self::apply`], for a download whose first `offset` bytes have passed this check.
    pub fn apply_from<E, F>(
        self: Arc<Self>,
        offset: u64,
        pieces: PieceStream<E>,
        failed: impl FnOnce(DigestCheckError) -> F + Send + 'static,
    ) -> PieceStream<E>
    where
        E: Send + 'static,
        F: Future<Output = E> + Send + 'static,
    {
        if self.matches.get() == Some(&true) {
            return pieces;
        }
        let download = CheckedDownload { check: self, pieces, held: None, offset };
        stream::try_unfold((download, failed), |(mut download, failed)| async move {
            let piece = match download.held.take() {
                Some(held) => BlobPiece::Held(held),
                None => match download.pieces.next().await {
                    Some(piece) => piece?,
                    None => return Ok(None),
                },
            };
            match download.pass(piece) {
                Ok(piece) => Ok(Some((piece, (download, failed)))),
                Err(error) => Err(failed(error).await),
            }
        })
        .boxed()
    }

    /// Counts the pieces of a range, which cannot be compared with the digest. Once ranges add up to
    /// more than the blob, a task reads the stream that `checked` opens: all of the blob, with this
    /// check applied. So that costs less than was served. The task needs a permit of `tasks`.
    pub fn count_range<E, F>(
        self: Arc<Self>,
        pieces: PieceStream<E>,
        tasks: Arc<Semaphore>,
        checked: impl Fn() -> F + Send + 'static,
    ) -> PieceStream<E>
    where
        E: Send + 'static,
        F: Future<Output = Result<PieceStream<E>, E>> + Send + 'static,
    {
        if self.matches.get().is_some() {
            return pieces;
        }
        let count = move |piece: &BlobPiece| {
            let served = self.ranged.fetch_add(piece.length(), Ordering::Relaxed) + piece.length();
            if served > self.size
                && self.matches.get().is_none()
                && let Ok(permit) = Arc::clone(&tasks).try_acquire_owned()
            {
                self.ranged.store(0, Ordering::Relaxed);
                let opening = checked();
                // If the blob cannot be read, further ranges start another task.
                tokio::spawn(async move {
                    let Ok(mut all) = opening.await else { return };
                    while all.next().await.is_some_and(|piece| piece.is_ok()) {}
                    drop(permit);
                });
            }
        };
        pieces.inspect_ok(count).boxed()
    }

    /// Hashes those of the bytes at `offset` that no other download has hashed.
    fn update(&self, offset: u64, bytes: &[u8]) -> Result<(), DigestCheckError> {
        let mut state = self.hasher.lock();
        let (known, end) = (self.hashed.load(Ordering::Acquire), offset + bytes.len() as u64);
        // A download never passes a byte that is not hashed, so `offset` is at most `known`.
        let Some(hasher) = state.as_mut().filter(|_| (offset..end).contains(&known)) else {
            return Ok(());
        };
        hasher.update(&bytes[(known - offset) as usize..]);
        if end >= self.size {
            self.matches
                .get_or_init(|| state.take().map(DigestHasher::finish) == Some(self.digest));
        }
        self.hashed.store(end, Ordering::Release);
        if self.has_failed() { Err(DigestCheckError::Mismatch) } else { Ok(()) }
    }
}

impl<E> CheckedDownload<E> {
    /// Returns the piece, or its beginning if it has to be read into memory.
    fn pass(&mut self, mut piece: BlobPiece) -> Result<BlobPiece, DigestCheckError> {
        if self.offset + piece.length() > self.check.hashed.load(Ordering::Acquire) {
            let bytes = match piece {
                BlobPiece::Bytes(bytes) => bytes,
                BlobPiece::Held(mut held) => {
                    let bytes = held.take().map_err(DigestCheckError::Unreadable)?;
                    self.held = Some(held).filter(|held| held.length() > 0);
                    bytes
                }
            };
            self.check.update(self.offset, &bytes)?;
            piece = bytes.into();
        }
        if self.check.has_failed() {
            return Err(DigestCheckError::FoundByAnother);
        }
        self.offset += piece.length();
        Ok(piece)
    }
}

impl fmt::Debug for DigestCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestCheck").field("digest", &self.digest).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt as _;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn interleaved_downloads_end_only_if_the_bytes_match(
            is_intact: bool,
            piece_bytes in prop::collection::vec(1_usize..40, 3),
            turns in prop::collection::vec(0_usize..3, 0..60),
        ) {
            let mut bytes: Vec<u8> = (0..100).collect();
            let check = DigestCheck::new(Digest::sha256(&bytes), 100);
            bytes[50] ^= u8::from(!is_intact);
            let mut downloads: Vec<_> = piece_bytes.iter().map(|length| {
                let pieces: Vec<_> = bytes.chunks(*length).map(|piece| Ok(Bytes::copy_from_slice(piece).into())).collect();
                Arc::clone(&check).apply(stream::iter(pieces).boxed(), |error| async { error }).fuse()
            }).collect();
            let (mut received, mut mismatches) = ([0; 3], 0);
            for turn in turns.into_iter().chain((0..303).map(|turn| turn % 3)) {
                match downloads[turn].next().now_or_never().unwrap() {
                    Some(Ok(piece)) => received[turn] += piece.length(),
                    Some(Err(DigestCheckError::Mismatch)) => mismatches += 1,
                    Some(Err(_)) | None => {}
                }
            }
            prop_assert_eq!(received.map(|bytes| bytes == 100), [is_intact; 3]);
            prop_assert_eq!(mismatches, usize::from(!is_intact));
        }
    }
}
