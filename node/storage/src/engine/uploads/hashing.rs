//! Hashes uploads while their bytes are written.
//!
//! Some CPUs hash several streams in little more time than one. There, threads hash what several
//! uploads have gathered, together. No upload waits for others to have data: the busier the threads
//! are, the more they find for the next run.

use std::{
    collections::VecDeque,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, LazyLock},
    thread,
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;
use zot_oci::{DigestHasher, STREAMS_TOGETHER};

use crate::{Error, Result};

/// Smaller pieces are hashed at once: for about 0.2 ms of work, waking a thread is not worth it.
const HANDED_OVER_BYTES_MIN: usize = 64 << 10;

/// The most bytes gathered for the threads: a millisecond of work. Each upload holds up to two such
/// batches.
const HANDED_OVER_BYTES_ENOUGH: usize = 256 << 10;

/// The hash of an upload in progress.
pub(super) struct UploadHasher {
    /// The hasher after all finished batches.
    hasher: DigestHasher,
    /// The threads that hash it, unless it is hashed at once.
    threads: Option<&'static HashingThreads>,
    stream: Arc<UploadBatches>,
    /// Receives the hasher after each batch that the threads have: the one they are hashing, and
    /// the next.
    ahead: VecDeque<oneshot::Receiver<DigestHasher>>,
}

impl UploadHasher {
    /// Continues with a hasher.
    pub(super) fn new(hasher: DigestHasher) -> Self {
        static THREADS: LazyLock<Option<HashingThreads>> = LazyLock::new(|| {
            // Half are enough: the other work of a push takes longer than hashing.
            let half_of_processors =
                thread::available_parallelism().map_or(1, usize::from).div_ceil(2);
            HashingThreads::start(half_of_processors, hash)
        });
        let threads = if hasher.goes_together() { THREADS.as_ref() } else { None };
        Self { hasher, threads, stream: Arc::default(), ahead: VecDeque::new() }
    }

    /// How many bytes to gather, at most `wanted`.
    pub(super) fn gathered_bytes(&self, wanted: usize) -> usize {
        if self.threads.is_some() { wanted.min(HANDED_OVER_BYTES_ENOUGH) } else { wanted }
    }

    /// Hashes a piece that has arrived, unless it is hashed when more are gathered.
    pub(super) fn arrived(&mut self, piece: &[u8]) {
        if self.threads.is_none() {
            self.hasher.update(piece);
        }
    }

    /// Hashes gathered pieces that were not hashed on arrival, or passes them to the threads and
    /// waits for the batch before.
    pub(super) async fn gathered(&mut self, pieces: &[Bytes], length: usize) -> Result<()> {
        let Some(threads) = self.threads else { return Ok(()) };
        if length < HANDED_OVER_BYTES_MIN {
            self.settle().await?;
            pieces.iter().for_each(|piece| self.hasher.update(piece));
            return Ok(());
        }
        let (done, hashed) = oneshot::channel();
        let begin = self.ahead.is_empty().then(|| self.hasher.clone());
        threads.hand_over(&self.stream, begin, HashingBatch { pieces: pieces.to_vec(), done });
        self.ahead.push_back(hashed);
        self.settle_but(1).await
    }

    /// Waits for all batches.
    pub(super) async fn settle(&mut self) -> Result<()> {
        self.settle_but(0).await
    }

    /// Waits until at most `count` batches are left.
    async fn settle_but(&mut self, count: usize) -> Result<()> {
        while self.ahead.len() > count
            && let Some(first) = self.ahead.front_mut()
        {
            let hashed = first.await;
            self.ahead.pop_front();
            self.hasher = hashed.map_err(|error| Error::Interrupted(error.into()))?;
        }
        Ok(())
    }

    /// The hasher after all finished batches.
    pub(super) fn hasher(&self) -> &DigestHasher {
        &self.hasher
    }
}

impl std::fmt::Debug for UploadHasher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "UploadHasher({})", self.hasher.algorithm())
    }
}

/// The batches of one upload. The next batch waits here while the threads hash the one before, so
/// that it is ready when that is done: uploads that were hashed together stay together.
#[derive(Default)]
struct UploadBatches(Mutex<UploadBatchesState>);

#[derive(Default)]
struct UploadBatchesState {
    /// The hasher after the last finished batch. Absent while a batch is being hashed, and for good
    /// after a panic.
    hasher: Option<DigestHasher>,
    batches: VecDeque<HashingBatch>,
    /// Whether the stream is in the queue of the threads, or being hashed.
    queued: bool,
}

/// Pieces to hash.
struct HashingBatch {
    pieces: Vec<Bytes>,
    done: oneshot::Sender<DigestHasher>,
}

/// A batch that is being hashed.
struct HashingTask {
    stream: Arc<UploadBatches>,
    hasher: DigestHasher,
    batch: HashingBatch,
}

impl UploadBatches {
    /// Adds a batch. `begin` is the hasher for the first batch. Returns whether the stream has to
    /// be queued.
    fn add(&self, begin: Option<DigestHasher>, batch: HashingBatch) -> bool {
        let mut waiting = self.0.lock();
        if begin.is_some() {
            waiting.hasher = begin;
        }
        waiting.batches.push_back(batch);
        !std::mem::replace(&mut waiting.queued, true)
    }

    /// Takes the next batch. After a panic, drops all batches, which notifies the uploads that wait
    /// for them.
    fn take(self: Arc<Self>) -> Option<HashingTask> {
        let mut waiting = self.0.lock();
        let (Some(hasher), Some(batch)) = (waiting.hasher.take(), waiting.batches.pop_front())
        else {
            *waiting = UploadBatchesState::default();
            return None;
        };
        drop(waiting);
        Some(HashingTask { stream: self, hasher, batch })
    }
}

impl HashingTask {
    /// Sends the hasher to the upload that waits for it. Returns the stream if it has another
    /// batch.
    fn finish(self) -> Option<Arc<UploadBatches>> {
        let mut waiting = self.stream.0.lock();
        waiting.hasher = Some(self.hasher.clone());
        waiting.queued = !waiting.batches.is_empty();
        let more = waiting.queued;
        drop(waiting);
        // The upload may have ended.
        self.batch.done.send(self.hasher).ok();
        more.then_some(self.stream)
    }
}

/// The threads that hash for all uploads of the process. They end with it.
struct HashingThreads(Arc<HashingQueue>);

/// The streams with a waiting batch and none being hashed.
#[derive(Default)]
struct HashingQueue {
    streams: Mutex<VecDeque<Arc<UploadBatches>>>,
    came: Condvar,
}

impl HashingThreads {
    /// Starts `count` threads that run `hash` on each group of batches. Returns nothing if none can
    /// be started.
    fn start(count: usize, hash: fn(&mut [HashingTask])) -> Option<Self> {
        let queue = Arc::<HashingQueue>::default();
        let mut started = 0;
        for _ in 0..count {
            let queue = Arc::clone(&queue);
            match thread::Builder::new().name("hashing".to_owned()).spawn(move || queue.work(hash))
            {
                Ok(_) => started += 1,
                Err(error) => {
                    tracing::warn!(%error, "could not start a thread to hash uploads; pushes may be slower")
                }
            }
        }
        (started > 0).then_some(Self(queue))
    }

    /// Queues a batch. `begin` is the hasher for the first one of its stream.
    fn hand_over(
        &self,
        stream: &Arc<UploadBatches>,
        begin: Option<DigestHasher>,
        batch: HashingBatch,
    ) {
        if stream.add(begin, batch) {
            self.0.push([Arc::clone(stream)]);
        }
    }
}

impl HashingQueue {
    fn push(&self, streams: impl IntoIterator<Item = Arc<UploadBatches>>) {
        let mut waiting = self.streams.lock();
        for stream in streams {
            waiting.push_back(stream);
            self.came.notify_one();
        }
    }

    /// Waits for a stream, and takes all that are there by then, up to the number that can be
    /// hashed together.
    fn next(&self) -> Vec<Arc<UploadBatches>> {
        let mut streams = self.streams.lock();
        self.came.wait_while(&mut streams, |streams| streams.is_empty());
        let count = streams.len().min(STREAMS_TOGETHER);
        streams.drain(..count).collect()
    }

    fn work(&self, hash: fn(&mut [HashingTask])) -> ! {
        loop {
            let mut works: Vec<_> =
                self.next().into_iter().filter_map(UploadBatches::take).collect();
            if catch_unwind(AssertUnwindSafe(|| hash(&mut works))).is_ok() {
                self.push(works.into_iter().filter_map(HashingTask::finish));
            } else {
                // Dropping the batches notifies the uploads that wait for them.
                for work in works {
                    *work.stream.0.lock() = UploadBatchesState::default();
                }
            }
        }
    }
}

fn hash(works: &mut [HashingTask]) {
    DigestHasher::update_all(
        works.iter_mut().map(|work| (&mut work.hasher, work.batch.pieces.as_slice())),
    );
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, future::join_all};

    use super::*;

    /// A batch that is large enough for the threads.
    const BATCH: &[u8] = &[7; HANDED_OVER_BYTES_MIN];

    fn hashing(threads: &'static HashingThreads) -> UploadHasher {
        UploadHasher { threads: Some(threads), ..UploadHasher::new(DigestHasher::in_lanes()) }
    }

    fn threads(count: usize, hash: fn(&mut [HashingTask])) -> &'static HashingThreads {
        Box::leak(Box::new(HashingThreads::start(count, hash).unwrap()))
    }

    async fn hash_once(hashing: &mut UploadHasher) -> Result<()> {
        hashing.gathered(&[Bytes::from_static(BATCH)], BATCH.len()).await
    }

    async fn hash_twice(hashing: &mut UploadHasher) -> Result<zot_oci::Digest> {
        hash_once(hashing).await?;
        hash_once(hashing).await?;
        hashing.settle().await?;
        Ok(hashing.hasher().clone().finish())
    }

    #[tokio::test]
    async fn whoever_goes_away_while_it_is_hashed_holds_up_nobody() {
        let expected = zot_oci::Digest::sha256(&BATCH.repeat(2));
        for count in [1, 3] {
            let threads = threads(count, hash);
            let mut all: Vec<UploadHasher> = (0..40).map(|_| hashing(threads)).collect();
            for hashing in &mut all {
                hash_once(hashing).await.unwrap();
            }
            drop(all);
            let mut others: Vec<UploadHasher> = (0..10).map(|_| hashing(threads)).collect();
            let digests = join_all(others.iter_mut().map(hash_twice)).await;
            assert!(digests.into_iter().all(|digest| digest.unwrap() == expected));
        }
    }

    #[tokio::test]
    async fn batches_of_all_lengths_are_hashed_in_their_order() {
        let threads = threads(2, hash);
        let content: Vec<u8> = (0..HANDED_OVER_BYTES_MIN * 9)
            .map(|number| number as u8 ^ (number >> 8) as u8)
            .collect();
        let mut hashing = hashing(threads);
        let mut rest = Bytes::from(content.clone());
        for length in [1, 5, 2, 3, 6].map(|parts| HANDED_OVER_BYTES_MIN * parts / 2 + parts) {
            let piece = rest.split_to(length.min(rest.len()));
            hashing.gathered(std::slice::from_ref(&piece), piece.len()).await.unwrap();
        }
        hashing.gathered(&[rest.clone()], rest.len()).await.unwrap();
        hashing.settle().await.unwrap();
        assert_eq!(hashing.hasher().clone().finish(), zot_oci::Digest::sha256(&content));
    }

    #[tokio::test]
    async fn uploads_that_waited_for_the_same_thread_go_together() {
        static LENGTHS: Mutex<Vec<usize>> = Mutex::new(Vec::new());
        let threads = threads(1, |works| {
            LENGTHS.lock().push(works.len());
            hash(works);
        });
        let held = LENGTHS.lock();
        let mut uploads: Vec<UploadHasher> = (0..4).map(|_| hashing(threads)).collect();
        for (number, upload) in uploads.iter_mut().enumerate() {
            assert!(matches!(hash_once(upload).now_or_never(), Some(Ok(()))));
            // The first batch is taken alone.
            while number == 0 && !threads.0.streams.lock().is_empty() {
                thread::yield_now();
            }
        }
        let mut second = Box::pin(join_all(uploads.iter_mut().map(hash_once)));
        assert!((&mut second).now_or_never().is_none());
        drop(held);
        assert!(second.await.into_iter().all(|hashed| hashed.is_ok()));
        assert!(
            join_all(uploads.iter_mut().map(UploadHasher::settle))
                .await
                .into_iter()
                .all(|settled| settled.is_ok())
        );
        assert_eq!(*LENGTHS.lock(), [1, 4, 3]);
    }

    #[tokio::test]
    async fn a_panic_fails_its_batch_and_the_hashing_thread_continues() {
        let threads = threads(1, |works| {
            assert!(
                works.iter().all(|work| work.batch.pieces[0].len() == BATCH.len()),
                "a piece of another length"
            );
            hash(works);
        });
        let mut panics = hashing(threads);
        panics
            .gathered(
                &[Bytes::from_static(BATCH).slice(1..), Bytes::from_static(b"1")],
                BATCH.len(),
            )
            .await
            .unwrap();
        assert!(matches!(hash_once(&mut panics).await, Err(Error::Interrupted(_))));
        assert!(matches!(panics.settle().await, Err(Error::Interrupted(_))));
        assert!(hash_twice(&mut hashing(threads)).await.is_ok());
    }
}
