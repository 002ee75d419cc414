//! Downloads a blob segment by segment, from the nodes that cache them. `docs/design/blob-cache.md`
//! explains the design.

mod load;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, join_all},
};
use parking_lot::Mutex;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use zot_cluster::{Member, NodeId, RepositoryPlacement};
use zot_contract::{
    BlobBody, BlobRequest, BlobStream, CallContext, CallEffect, CallRouting, DigestCheck,
    DigestCheckError, FetchedBlob, OpenedSegment, RegistryError, Result, SEGMENT_BYTES,
    SegmentRole, first_segment_of, read_segments, segment_number,
};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_runtime::{fairness::RequestFlow, telemetry::chain};
use zot_timing::ExpiringCache;

use self::load::SegmentLoad;
use super::{
    ClusterRegistry,
    failover_download::{DownloadRequest, continued},
    members::{MemberBackend, MemberHealth},
    unavailable,
};

/// The most nodes that hold one segment.
const REPLICAS_MAX: usize = 16;
/// How long a download makes a call for each segment. After that, it reads the rest in one call,
/// because its signed claim expires.
const SEGMENTED_FOR: Duration = Duration::from_secs(20 * 60);
/// How long a node may take to discard the segments of a blob.
const DISCARDED_WITHIN: Duration = Duration::from_secs(5);

/// The state that all segmented downloads of a gateway share.
pub(super) struct SegmentedDownloads {
    load: Arc<SegmentLoad>,
    checks: Mutex<ExpiringCache<(RepositoryName, Digest), Arc<DigestCheck>>>,
    background_checks: Arc<Semaphore>,
}

/// A download of a blob that its owner has found.
struct SegmentedDownload {
    registry: ClusterRegistry,
    wanted: DownloadRequest,
    size: u64,
    begun: Instant,
    /// Whether its next call uses the rows that nodes remember, instead of the database.
    allows_stale: AtomicBool,
}

impl SegmentedDownloads {
    pub(super) fn new() -> Self {
        let checks = Mutex::new(ExpiringCache::new(DigestCheck::REMEMBERED_MAX));
        let background_checks = Arc::new(Semaphore::new(DigestCheck::BACKGROUND_MAX));
        Self { load: Arc::default(), checks, background_checks }
    }

    /// Returns the check that the downloads of a blob share.
    fn check_of(&self, wanted: &DownloadRequest, size: u64) -> Arc<DigestCheck> {
        let (key, mut checks) = ((wanted.repository.clone(), wanted.digest), self.checks.lock());
        let known = checks.get(&key).filter(|check| !check.has_failed()).cloned();
        known.unwrap_or_else(|| {
            let check = DigestCheck::new(wanted.digest, size);
            checks.insert(key, Arc::clone(&check), DigestCheck::VALID_FOR);
            check
        })
    }
}

/// Reads the wanted bytes of a blob of `size` bytes. The first segment is open when this returns.
pub(super) async fn read(
    registry: &ClusterRegistry,
    wanted: DownloadRequest,
    size: u64,
) -> Result<BlobBody> {
    let range = wanted.range.or_else(|| ByteRange::full(size));
    let range = range.ok_or_else(|| RegistryError::internal("an empty blob has no segments"))?;
    let (registry, begun) = (registry.clone(), Instant::now());
    let allows_stale = AtomicBool::new(wanted.cx.allows_stale);
    let download = Arc::new(SegmentedDownload { registry, wanted, size, begun, allows_stale });
    let opening = Arc::clone(&download);
    let flow = RequestFlow::current();
    let open = move |rest| flow.scope(Arc::clone(&opening).open(rest));
    let stream = read_segments(range, open, RegistryError::internal).await?;
    // A node checks the digest of a blob with one segment.
    let stream = if size <= SEGMENT_BYTES {
        stream
    } else if range.length() == size {
        download.checked(stream)
    } else {
        download.counted(stream)
    };
    Ok(BlobBody::of_pieces(size, stream))
}

/// Reads all of the blob that a download reads a range of.
fn read_all(download: &SegmentedDownload) -> BoxFuture<'static, Result<BlobStream>> {
    let (registry, size) = (download.registry.clone(), download.size);
    let wanted = DownloadRequest { range: None, ..download.wanted.clone() };
    async move { Ok(read(&registry, wanted, size).await?.stream) }.boxed()
}

impl SegmentedDownload {
    /// Opens the first segment of the bytes that are missing. A download that has begun outlives a
    /// database outage with the rows that nodes remember.
    async fn open(self: Arc<Self>, rest: ByteRange) -> Result<OpenedSegment<RegistryError>> {
        let has_begun = rest.first() > self.wanted.range.map_or(0, ByteRange::first);
        let allows_stale = self.allows_stale.load(Ordering::Relaxed);
        match self.open_with(allows_stale, rest).await {
            // If stale rows did not help, the database may be back.
            Err(error) if has_begun && error.is_database_outage() => {
                self.allows_stale.store(!allows_stale, Ordering::Relaxed);
                self.open_with(!allows_stale, rest).await
            }
            opened => opened,
        }
    }

    /// If the holders of the segment fail, the owner sends all missing bytes: it may have rows in
    /// memory that they cannot read, or an upstream.
    async fn open_with(
        &self,
        allows_stale: bool,
        rest: ByteRange,
    ) -> Result<OpenedSegment<RegistryError>> {
        let DownloadRequest { cx, repository, digest, .. } = &self.wanted;
        let cx = &CallContext { allows_stale, ..cx.clone() };
        let range =
            if self.begun.elapsed() < SEGMENTED_FOR { first_segment_of(rest) } else { rest };
        match self.open_at_holder(cx, range).await {
            Ok(pieces) => return Ok(OpenedSegment { range, pieces }),
            Err(error) => {
                tracing::debug!(error = %chain(&error), "could not read a segment: asking the owner of the repository");
            }
        }
        let (body, node) = self.registry.read_of(cx, repository, digest, Some(rest)).await?;
        Ok(OpenedSegment { range: rest, pieces: self.with_failover(cx, rest, body, node)? })
    }

    async fn open_at_holder(&self, cx: &CallContext, range: ByteRange) -> Result<BlobStream> {
        let DownloadRequest { repository, digest, .. } = &self.wanted;
        let placement = self.registry.directory.placement()?;
        let ring = self.ring(&placement, range);
        let responsive = ring.iter().filter(|(_, node)| !node.is_lost());
        let holders: Vec<&Member> = responsive.map(|(member, _)| *member).collect();
        let ids: Vec<NodeId> = holders.iter().map(|member| member.id).collect();
        let chosen = self.registry.segments.load.choose((*digest, segment_number(range)), &ids);
        let (position, counted) = chosen.ok_or_else(|| unavailable("no storage node responds"))?;
        let others = holders[..position].iter().chain(&holders[position + 1..]);
        let order: Vec<&Member> = [&holders[position]].into_iter().chain(others).copied().collect();
        let candidates =
            self.registry.candidates(&placement, order.into_iter(), CallEffect::Read)?;
        let view = placement.view().number;
        let fetch = |node: Arc<MemberBackend>, cx: CallContext| {
            // An earlier node that is only slow still saves a read of the bucket.
            let earlier = ring.iter().take_while(|(_, other)| other.address != node.address);
            // The ring is that of one segment. For others, it could make two nodes wait for each other.
            let is_one_segment = range == first_segment_of(range);
            let sources = earlier
                .filter(|_| is_one_segment)
                .filter(|(_, other)| other.prospect(false) != MemberHealth::NoStore)
                .map(|(member, _)| member.id.0)
                .collect();
            let role = SegmentRole::Holder { sources };
            let request = BlobRequest { range: Some(range), accepts_url: false, role };
            let cx = cx.routed(CallRouting { view, failover: true });
            async move { Ok((node.fetch_blob(&cx, repository, digest, &request).await?, node)) }
        };
        let fetched =
            self.registry.call_candidates(&placement, cx, candidates, CallEffect::Read, &fetch);
        let (FetchedBlob::Here(body), node) = fetched.await? else {
            return Err(RegistryError::internal("a node did not send the bytes of a segment"));
        };
        let pieces = self.with_failover(cx, range, body, node)?;
        Ok(pieces
            .inspect(move |_| {
                let _until_the_end = &counted;
            })
            .boxed())
    }

    /// Returns the members that may hold the segment in which `range` begins, in order.
    fn ring<'a>(
        &self,
        placement: &'a RepositoryPlacement,
        range: ByteRange,
    ) -> Vec<(&'a Member, Arc<MemberBackend>)> {
        let all = placement.holders_of_segment(&self.wanted.digest, segment_number(range));
        let reachable = all.into_iter().filter_map(|member| {
            Some((member, self.registry.members.backend(member, placement.view()).ok()?))
        });
        reachable.take(REPLICAS_MAX).collect()
    }

    /// Returns the bytes of `range`, which continue on another member if `node` fails.
    fn with_failover(
        &self,
        cx: &CallContext,
        range: ByteRange,
        body: BlobBody,
        node: Arc<MemberBackend>,
    ) -> Result<BlobStream> {
        if body.size != self.size {
            return Err(RegistryError::internal(format!(
                "blob has {} bytes on one node and {} on another",
                self.size, body.size
            )));
        }
        let wanted = DownloadRequest { cx: cx.clone(), range: Some(range), ..self.wanted.clone() };
        Ok(continued(self.registry.clone(), wanted, body, node).stream)
    }

    /// Compares all pieces of the blob with its digest.
    fn checked(self: Arc<Self>, pieces: BlobStream) -> BlobStream {
        let check = self.registry.segments.check_of(&self.wanted, self.size);
        check.apply(pieces, move |error| async move {
            if matches!(error, DigestCheckError::Mismatch) {
                let DownloadRequest { repository, digest, .. } = &self.wanted;
                tracing::warn!(%repository, %digest, "the bytes of a blob do not match its digest: discarding its cached segments");
                self.discard().await;
            }
            RegistryError::internal(format!(
                "blob {} is damaged: {}",
                self.wanted.digest,
                chain(&error)
            ))
        })
    }

    /// Counts the pieces of a range, so that the blob is checked in the background.
    fn counted(self: Arc<Self>, pieces: BlobStream) -> BlobStream {
        let segments = &self.registry.segments;
        let check = segments.check_of(&self.wanted, self.size);
        let tasks = Arc::clone(&segments.background_checks);
        check.count_range(pieces, tasks, move || read_all(&self))
    }

    /// Has every member discard its segments of the blob, so that a corrupt one is fetched again.
    async fn discard(&self) {
        let Ok(placement) = self.registry.directory.placement() else { return };
        let (view, DownloadRequest { cx, repository, digest, .. }) =
            (placement.view(), &self.wanted);
        let cx = &cx.clone().routed(CallRouting { view: view.number, failover: true });
        // An older node sends this range instead.
        let range = ByteRange::new(0, 0);
        let request = &BlobRequest { range, accepts_url: false, role: SegmentRole::Discard };
        let mut calls = Vec::new();
        for member in view.owners() {
            let Ok(node) = self.registry.members.backend(member, view) else { continue };
            // If this fails, the next download finds the mismatch again.
            calls.push(timeout(DISCARDED_WITHIN, async move {
                node.fetch_blob(cx, repository, digest, request).await.is_ok()
            }));
        }
        join_all(calls).await;
    }
}
