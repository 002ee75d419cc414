//! The uploads in the memory of this process.

use std::{
    collections::HashMap,
    hash::{Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, MutexGuard};
use zot_contract::{CallContext, CallSubject, UploadId};
use zot_metrics::GaugeGuard;
use zot_oci::RepositoryName;
use zot_runtime::{
    fairness::{FlowKey, RequestFlow},
    telemetry::chain,
};

use super::{
    content::UploadContent,
    left::{LeftUpload, LeftUploads, UPLOADS_LEFT_MAX},
};
use crate::metrics::OPEN_UPLOADS;

/// The most uploads in memory. Each takes some hundred bytes until it ends or expires, and up to 16
/// KiB of content.
pub(super) const UPLOADS_OPEN_MAX: usize = 65_536;

/// When the memory is full, this fraction of the uploads leaves at once, so that not every new
/// upload has to look for the oldest.
const LEAVING_SHARE: usize = 16;

/// The most uploads that are resumed at the same time.
const RESUMING_MAX: usize = 64;

/// The open uploads, by their id.
#[derive(Debug)]
pub(crate) struct OpenUploads {
    open: Mutex<HashMap<UploadId, Arc<OpenUpload>>>,
    left: Mutex<LeftUploads>,
    open_max: usize,
    /// Locks for resuming uploads, so that each is resumed once. Several uploads share a lock.
    resuming: [AsyncMutex<()>; RESUMING_MAX],
    /// Whether the last request to the sessions store failed.
    sessions_lost: AtomicBool,
}

impl Default for OpenUploads {
    fn default() -> Self {
        Self::limited(UPLOADS_OPEN_MAX, UPLOADS_LEFT_MAX)
    }
}

/// An added upload, and the uploads that have to end to make room for it.
#[derive(Debug)]
pub(super) struct AddedUpload {
    pub(super) upload: Arc<OpenUpload>,
    pub(super) given_up: Vec<LeftUpload>,
}

/// The reason why an upload may leave the memory. The first kind leaves first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum UploadEvictionReason {
    /// It has no bytes. It ends, and its client has to open another one.
    Empty,
    /// Its session is saved, so it can be resumed.
    Saved,
}

/// An open upload.
#[derive(Debug)]
pub(crate) struct OpenUpload {
    pub(crate) id: UploadId,
    pub(super) repository: RepositoryName,
    pub(super) subject: CallSubject,
    tenant: FlowKey,
    /// The number of acknowledged bytes.
    acknowledged: AtomicU64,
    session: Mutex<KnownSession>,
    touched: Mutex<Instant>,
    /// Absent once the upload has ended.
    content: AsyncMutex<Option<UploadContent>>,
    _counted: GaugeGuard,
}

/// The session of an upload in the sessions store, as far as this process knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KnownSession {
    /// The revision that was saved last, if any.
    pub(crate) revision: Option<u64>,
    /// The revision before that. It is stored again if the store loses its latest writes, as Redis
    /// does when a replica takes over.
    pub(super) replaced: Option<u64>,
    /// A later revision whose save failed or got no response. Anything newer than `revision` may be
    /// in the memory of this process alone.
    pub(super) attempted: Option<u64>,
}

impl KnownSession {
    /// Whether this process has something that the sessions store may lack.
    pub(super) fn is_behind(self) -> bool {
        self.revision.is_none() || self.attempted.is_some()
    }
}

impl OpenUpload {
    pub(super) fn new(
        id: UploadId,
        repository: &RepositoryName,
        subject: CallSubject,
        content: UploadContent,
        revision: Option<u64>,
    ) -> Self {
        Self {
            id,
            repository: repository.clone(),
            subject,
            tenant: RequestFlow::current().tenant,
            acknowledged: AtomicU64::new(content.offset()),
            session: Mutex::new(KnownSession { revision, replaced: None, attempted: None }),
            touched: Mutex::new(Instant::now()),
            content: AsyncMutex::new(Some(content)),
            _counted: OPEN_UPLOADS.count([]),
        }
    }

    pub(super) fn belongs_to(&self, cx: &CallContext, repository: &RepositoryName) -> bool {
        self.repository == *repository && self.subject == cx.subject
    }

    pub(crate) fn known_session(&self) -> KnownSession {
        *self.session.lock()
    }

    pub(super) fn set_known_session(&self, stored: KnownSession) {
        *self.session.lock() = stored;
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Acquire)
    }

    /// Acknowledges the bytes up to an offset. This counts as activity.
    pub(super) fn acknowledge(&self, offset: u64) {
        self.acknowledged.store(offset, Ordering::Release);
        *self.touched.lock() = Instant::now();
    }

    fn idle(&self) -> Duration {
        self.touched.lock().elapsed()
    }

    /// Whether the upload can leave the memory without losing acknowledged bytes.
    fn leaving(&self) -> Option<UploadEvictionReason> {
        let content = self.content()?;
        match content.as_ref() {
            Some(content) if content.is_empty() => Some(UploadEvictionReason::Empty),
            // No session says where its bytes are.
            Some(content) if content.is_placed() => None,
            _ => (!self.known_session().is_behind()).then_some(UploadEvictionReason::Saved),
        }
    }

    /// Locks the content, unless another request is using it.
    pub(crate) fn content(&self) -> Option<MutexGuard<'_, Option<UploadContent>>> {
        self.content.try_lock().ok()
    }
}

impl OpenUploads {
    /// Creates the list, with limits for the uploads in memory and for those that left it.
    pub(in crate::engine) fn limited(open_max: usize, left_max: usize) -> Self {
        Self {
            open: Mutex::default(),
            left: Mutex::new(LeftUploads::limited(left_max)),
            open_max,
            resuming: std::array::from_fn(|_| AsyncMutex::default()),
            sessions_lost: AtomicBool::default(),
        }
    }

    /// Adds an upload. If there are too many, some that no request is using leave the memory.
    /// Returns nothing if all must stay.
    pub(super) fn add(&self, upload: OpenUpload) -> Option<AddedUpload> {
        let mut open = self.open.lock();
        let given_up = if open.len() < self.open_max {
            Vec::new()
        } else {
            self.leave(make_room(&mut open, self.open_max)?)
        };
        let upload = Arc::new(upload);
        open.insert(upload.id, upload.clone());
        Some(AddedUpload { upload, given_up })
    }

    /// Remembers uploads that left the memory. Returns those that have to end and have sessions:
    /// all without bytes, and the oldest of the others beyond the limit.
    fn leave(&self, leaving: Vec<(UploadEvictionReason, LeftUpload)>) -> Vec<LeftUpload> {
        let mut left = self.left.lock();
        let over = |(kind, upload)| match kind {
            UploadEvictionReason::Empty => Some(upload),
            UploadEvictionReason::Saved => left.add(upload),
        };
        leaving.into_iter().filter_map(over).collect()
    }

    /// Waits until no other request is resuming this upload.
    pub(super) async fn resuming(&self, id: UploadId) -> MutexGuard<'_, ()> {
        let mut hasher = std::hash::DefaultHasher::new();
        id.hash(&mut hasher);
        let [first, ..] = &self.resuming;
        self.resuming.get(hasher.finish() as usize % RESUMING_MAX).unwrap_or(first).lock().await
    }

    /// Remembers whether the sessions store responded, and logs it when that changes.
    pub(crate) fn sessions_reached(&self, failure: Option<&crate::Error>) {
        match (self.sessions_lost.swap(failure.is_some(), Ordering::AcqRel), failure) {
            (false, Some(error)) => {
                let error = chain(error).to_string();
                tracing::warn!(
                    error,
                    "the upload session store is unreachable; uploads continue in the memory of this process"
                );
            }
            (true, None) => tracing::info!("the upload session store is reachable again"),
            _ => {}
        }
    }

    pub(crate) fn get(&self, id: UploadId) -> Option<Arc<OpenUpload>> {
        self.open.lock().get(&id).cloned()
    }

    /// Removes an upload, unless it was resumed since.
    pub(crate) fn remove(&self, upload: &OpenUpload) {
        let mut open = self.open.lock();
        if open.get(&upload.id).is_some_and(|open| std::ptr::eq(open.as_ref(), upload)) {
            open.remove(&upload.id);
        }
    }

    pub(crate) fn all(&self) -> Vec<Arc<OpenUpload>> {
        self.open.lock().values().cloned().collect()
    }

    /// The uploads that no client has written to for `idle`.
    pub(crate) fn idle(&self, idle: Duration) -> Vec<Arc<OpenUpload>> {
        self.open.lock().values().filter(|upload| upload.idle() >= idle).cloned().collect()
    }
}

/// Removes some uploads that no request is using: first those of tenants that have many, then those
/// without bytes, then those that have been idle longest. Returns those with sessions; nothing if
/// all must stay.
fn make_room(
    open: &mut HashMap<UploadId, Arc<OpenUpload>>,
    open_max: usize,
) -> Option<Vec<(UploadEvictionReason, LeftUpload)>> {
    // A request that uses an upload holds a reference, which it got under the lock that is held
    // here.
    let unused = open.values().filter(|upload| Arc::strong_count(upload) == 1);
    let mut leaving: Vec<(UploadEvictionReason, Instant, UploadId)> = unused
        .filter_map(|upload| Some((upload.leaving()?, *upload.touched.lock(), upload.id)))
        .collect();
    if leaving.is_empty() {
        return None;
    }
    let (leaving_max, mut counts) = (open_max.div_ceil(LEAVING_SHARE), HashMap::new());
    open.values().for_each(|upload| *counts.entry(upload.tenant).or_insert(0) += 1);
    leaving.sort_by_cached_key(|(kind, touched, id)| {
        let count = open.get(id).and_then(|upload| counts.get(&upload.tenant));
        (count <= Some(&leaving_max), *kind, *touched)
    });
    leaving.truncate(leaving_max);
    let empty = leaving.iter().filter(|(kind, ..)| *kind == UploadEvictionReason::Empty).count();
    let saved = leaving.len() - empty;
    tracing::warn!(
        empty,
        saved,
        "too many uploads are open: ended the oldest empty ones and moved others out of memory"
    );
    let left = leaving.into_iter().filter_map(|(kind, _, id)| {
        let revision = open.remove(&id)?.known_session().revision?;
        Some((kind, LeftUpload { id, revision }))
    });
    Some(left.collect())
}
