//! Downloads that take turns, and uploads that stall, on a paused clock.

use std::{future::poll_fn, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, future::join_all, stream,
};
use tokio::time::{sleep, timeout};
use zot_contract::{
    BlobBody, BlobStream, CallContext, DigestCheck, MemoryRegistry, Registry, RegistryCall,
    RegistryError, RegistryGate, Result, suite::body,
};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_runtime::fairness::{FlowKey, RequestFlow};

use super::{
    BlobDownload, BlobSource, SMALL_BYTES_MAX, TransferLimits, UploadPace, must_share,
    unverified_frames,
};

const SIZE: u64 = 3_000_001;
const MINUTE: Duration = Duration::from_secs(60);

/// A registry that takes its time to open a blob, and then for the first piece.
#[derive(Debug)]
struct SlowRegistry(Arc<dyn Registry>, [Duration; 2]);

impl RegistryGate for SlowRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.0)
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let [opening, first_piece] = self.1;
        sleep(opening).await;
        let BlobBody { size, stream, .. } = self.0.read_blob(cx, repository, digest, range).await?;
        Ok(BlobBody::of_pieces(size, sleep(first_piece).map(|()| stream).flatten_stream().boxed()))
    }
}

#[derive(Clone)]
struct StoredBlob {
    registry: Arc<dyn Registry>,
    limits: Arc<TransferLimits>,
    bytes: Bytes,
    digest: Digest,
}

impl StoredBlob {
    async fn with_slots(slots: usize) -> Self {
        let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        let bytes: Bytes = (0..SIZE).map(|at| (at % 251) as u8).collect();
        let (cx, name, digest) =
            (CallContext::internal(), "a".parse().unwrap(), Digest::sha256(&bytes));
        let upload = registry.open_upload(&cx, &name, digest.algorithm()).await.unwrap();
        let chunk = body::in_pieces(vec![bytes.clone()]);
        registry.finish_upload(&cx, &name, upload, chunk, &digest).await.unwrap();
        Self { registry, limits: Arc::new(TransferLimits::new(1, slots, 1)), bytes, digest }
    }

    /// Starts a download like a handler, with a check. Its first stream has the bytes `first`.
    async fn download_of(&self, tenant: &str, first: Bytes) -> BlobDownload {
        let open = async {
            let failed = |error| async { RegistryError::internal(error) };
            DigestCheck::new(self.digest, SIZE).apply(in_pieces(first), failed)
        };
        let (opened, check) = DigestCheck::observe(&self.digest, open).await;
        self.start(tenant, Some(opened), check)
    }

    fn start(
        &self,
        tenant: &str,
        opened: Option<BlobStream>,
        check: Option<Arc<DigestCheck>>,
    ) -> BlobDownload {
        BlobDownload::new(self.source(tenant, check), ByteRange::full(SIZE).unwrap(), opened, None)
    }

    fn source(&self, tenant: &str, check: Option<Arc<DigestCheck>>) -> Arc<BlobSource> {
        Arc::new(BlobSource {
            limits: Arc::clone(&self.limits),
            flow: RequestFlow::of_tenant(FlowKey::of_identity(tenant)),
            registry: Arc::clone(&self.registry),
            cx: CallContext::internal(),
            claims: None,
            repository: "a".parse().unwrap(),
            digest: self.digest,
            check,
            outage_wait: Duration::ZERO,
            allows_stale: false.into(),
        })
    }

    async fn download(&self, tenant: &str) -> BlobDownload {
        self.download_of(tenant, self.bytes.clone()).await
    }
}

fn in_pieces(bytes: Bytes) -> BlobStream {
    let starts = (0..bytes.len()).step_by(100_000);
    let pieces = starts.map(move |at| Ok(bytes.slice(at..bytes.len().min(at + 100_000)).into()));
    stream::iter(pieces).boxed()
}

async fn read(
    mut download: impl Stream<Item = Result<Bytes>> + Unpin,
    pause: Duration,
) -> Result<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(frame) = timeout(MINUTE, download.next()).await.unwrap() {
        all.extend_from_slice(&frame?);
        sleep(pause).await;
    }
    Ok(all)
}

#[tokio::test(start_paused = true)]
async fn slow_and_fast_downloads_take_turns_and_get_all_bytes() {
    let blob = StoredBlob::with_slots(2).await;
    let _never_polled = [blob.download("a").await, blob.download("a").await];
    join_all([0, 0, 10, 700, 900, 3000].map(async |pause| {
        let read = read(blob.download("a").await, Duration::from_millis(pause)).await;
        assert!(read.unwrap() == blob.bytes);
    }))
    .await;
    assert_eq!((blob.limits.downloads.used(), blob.limits.buffers.used()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_reads_nothing_gets_small_frames_and_delays_nobody() {
    let (blob, mut stalled) = (StoredBlob::with_slots(8).await, Vec::new());
    for number in 0..14 {
        let mut download = blob.download("noisy").await;
        let unsent = download.next().await.unwrap().unwrap();
        assert_eq!(unsent.len() > SMALL_BYTES_MAX, number < 7);
        assert_eq!(download.next().now_or_never().is_some(), number < 7);
        stalled.push((download, unsent));
    }
    let first = blob.download("quiet").await.next().now_or_never();
    assert_eq!(first.unwrap().unwrap().unwrap().len(), 100_000);
}

#[tokio::test(start_paused = true)]
async fn downloads_from_a_slow_source_complete_and_leave_slots_for_others() {
    for delays in [[2 * MINUTE, Duration::ZERO], [Duration::ZERO, 2 * MINUTE]] {
        let blob = StoredBlob::with_slots(4).await;
        let registry = Arc::new(SlowRegistry(Arc::clone(&blob.registry), delays));
        let slow = StoredBlob { registry, ..blob.clone() };
        let count = |bytes, frame: Bytes| async move { Ok(bytes + frame.len() as u64) };
        let waiting =
            [(); 12].map(|()| tokio::spawn(slow.start("a", None, None).try_fold(0, count)));
        sleep(MINUTE / 2).await;
        let other = timeout(MINUTE / 3, read(blob.download("a").await, Duration::ZERO)).await;
        assert!(other.unwrap().unwrap() == blob.bytes);
        for bytes in timeout(100 * MINUTE, join_all(waiting)).await.unwrap() {
            assert_eq!(bytes.unwrap().unwrap(), SIZE);
        }
        assert_eq!((blob.limits.downloads.used(), blob.limits.slow_downloads.used()), (0, 0));
    }
}

#[tokio::test]
async fn a_small_tenant_keeps_its_slot_while_a_large_one_waits() {
    let slots = TransferLimits::new(1, 1, 32).uploads;
    let [noisy, quiet] = ["a", "b"].map(|name| RequestFlow::of_tenant(FlowKey::of_identity(name)));
    let _held =
        [(noisy, 28), (quiet, 1)].map(|(flow, units)| slots.try_acquire_for(flow, units).unwrap());
    let mut waiting = Box::pin(slots.acquire_for(noisy, 1));
    assert!((&mut waiting).now_or_never().is_none());
    assert!(must_share(&slots, noisy) && !must_share(&slots, quiet));
}

#[tokio::test(start_paused = true)]
async fn a_paused_download_ends_only_if_its_earlier_bytes_were_right() {
    let blob = StoredBlob::with_slots(1).await;
    for (first, is_right) in [(blob.bytes.clone(), true), (blob.bytes.slice(1..), false)] {
        let mut paused = blob.download_of("a", first).await;
        paused.next().await.unwrap().unwrap();
        read(blob.download("b").await, Duration::ZERO).await.unwrap();
        let rest = read(paused, Duration::ZERO).await.ok();
        assert!(rest.as_deref() == is_right.then(|| &blob.bytes[100_000..]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unverified_download_keeps_its_stream_or_is_hashed() {
    let blob = StoredBlob::with_slots(1).await;
    let start = |first| {
        let all = ByteRange::full(SIZE).unwrap();
        unverified_frames(blob.source("a", None), all, in_pieces(first), None)
    };
    let unpaused = start(blob.bytes.clone());
    for (first, is_right) in [(blob.bytes.clone(), true), (blob.bytes.slice(1..), false)] {
        let mut hashed = start(first);
        hashed.next().await.unwrap().unwrap();
        read(blob.download("b").await, Duration::ZERO).await.unwrap();
        let rest = read(hashed, Duration::ZERO).await.ok();
        assert!(rest.as_deref() == is_right.then(|| &blob.bytes[100_000..]));
    }
    assert_eq!((blob.limits.unpaused_downloads.used(), blob.limits.downloads.used()), (1, 0));
    assert!(read(unpaused, Duration::ZERO).await.unwrap() == blob.bytes);
    assert_eq!(blob.limits.unpaused_downloads.used(), 0);
}

#[tokio::test]
async fn a_blob_of_another_length_breaks() {
    for (length, is_right) in [(2, false), (3, true), (4, false)] {
        let pieces = ["a", "", "bc"].map(|piece| Ok(Bytes::from(piece).into()));
        let download = BlobDownload::small(stream::iter(pieces).boxed(), length, None);
        assert_eq!(read(download, Duration::ZERO).await.ok(), is_right.then(|| b"abc".to_vec()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_is_ended_only_if_it_trickles_while_another_one_waits() {
    let slots = TransferLimits::new(1, 1, 1).uploads;
    let _slot = slots.acquire().await.unwrap();
    let is_ended = async |bytes_per_second| {
        let mut pace = UploadPace::new(slots.clone());
        for _ in 0..60 {
            pace.received(bytes_per_second);
            if timeout(MINUTE / 60, poll_fn(|cx| pace.poll_too_slow(cx))).await.is_ok() {
                return true;
            }
        }
        false
    };
    assert!(!is_ended(0).await);
    let mut waiting = Box::pin(slots.acquire());
    assert!((&mut waiting).now_or_never().is_none());
    assert!(!is_ended(40_000).await && is_ended(1000).await);
}
