//! Uploads blobs to a target (distribution-spec, "Pushing Blobs").
//!
//! A blob is mounted if another repository at the target has it. Otherwise it goes in one request,
//! because ECR and Artifact Registry mishandle chunks. Chunks are the fallback for a target or a
//! proxy that limits the size or the duration of requests, and for a network link that breaks.

use std::{
    num::NonZeroUsize,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{TryStreamExt as _, future::BoxFuture};
use http::{
    Method, StatusCode,
    header::{CONNECTION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE},
};
use lru::LruCache;
use parking_lot::Mutex;
use reqwest::{Body, RequestBuilder, Response};
use tokio::{sync::Semaphore, time::timeout};
use url::Url;
use zot_contract::BlobBody;
use zot_oci::{ByteRange, Digest, DigestAlgorithm, RepositoryName};

use super::{PUSH_ACTIONS, TargetClient};
use crate::{error::PeerError, host::redirect_target};

/// How long an upload may take no bytes. Registries check a large blob before they respond.
const STALLED_MAX: Duration = Duration::from_secs(5 * 60);
/// The most concurrent uploads to a target.
const UPLOADS_MAX: usize = 8;
/// The largest and the smallest chunk. ACR refuses about 20 MB, GHCR more than 4 MiB, and nginx by
/// default more than 1 MiB.
const CHUNK_BYTES_MAX: u64 = 16 << 20;
const CHUNK_BYTES_MIN: u64 = 256 << 10;
/// The most requests of an upload that may fail without progress. Each halves the chunk size.
const FAILURES_MAX: u32 = 8;
/// Distribution's status for a request whose body ended early.
const CLIENT_CLOSED_REQUEST: u16 = 499;
/// The most blobs whose repository is remembered for mounts, and the most interrupted uploads.
const MOUNTABLE_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();
const INTERRUPTED_MAX: NonZeroUsize = NonZeroUsize::new(64).unwrap();

/// A blob that can be read more than once.
pub struct OutgoingBlob<'a> {
    /// Its digest.
    pub digest: Digest,
    /// Its size in bytes.
    pub size: u64,
    /// Reads a range of it, or all.
    pub read: &'a (dyn Fn(Option<ByteRange>) -> BoxFuture<'a, Result<BlobBody, PeerError>> + Sync),
}

/// The state that the uploads to one target share.
#[derive(Debug)]
pub(super) struct TargetUploads {
    running: Semaphore,
    /// The largest request body. It shrinks when the target responds with 413.
    request_bytes_max: AtomicU64,
    /// For each blob, a repository at the target that has it.
    pub(super) mountable: Mutex<LruCache<Digest, RepositoryName>>,
    /// The sessions that wait for the target to come back.
    interrupted: Mutex<LruCache<(RepositoryName, Digest), TargetUploadSession>>,
}

/// An open upload at the target.
#[derive(Debug, Clone)]
struct TargetUploadSession {
    url: Url,
    /// The bytes that the target has.
    offset: u64,
    /// The smallest chunk that the target accepts.
    chunk_bytes_min: u64,
}

impl Default for TargetUploads {
    fn default() -> Self {
        Self {
            running: Semaphore::new(UPLOADS_MAX),
            request_bytes_max: AtomicU64::new(u64::MAX),
            mountable: Mutex::new(LruCache::new(MOUNTABLE_MAX)),
            interrupted: Mutex::new(LruCache::new(INTERRUPTED_MAX)),
        }
    }
}

impl TargetClient {
    /// Mounts or uploads a blob. Resumes an upload that an outage of the target interrupted.
    pub async fn put_blob(
        &self,
        repository: &RepositoryName,
        blob: &OutgoingBlob<'_>,
    ) -> Result<(), PeerError> {
        let _permit = self.uploads.running.acquire().await.map_err(PeerError::failed)?;
        let key = (repository.clone(), blob.digest);
        let mut session = self.uploads.interrupted.lock().pop(&key);
        let uploaded = self.upload(repository, blob, &mut session).await;
        match (&uploaded, session) {
            (Ok(()), _) => drop(self.uploads.mountable.lock().put(key.1, key.0)),
            (Err(PeerError::Unreachable { .. }), Some(session)) => {
                self.uploads.interrupted.lock().put(key, session);
            }
            (Err(_), _) => {}
        }
        uploaded
    }

    /// Uploads what the target lacks of a blob. Keeps `chunked` at the session of a chunked upload.
    async fn upload(
        &self,
        repository: &RepositoryName,
        blob: &OutgoingBlob<'_>,
        chunked: &mut Option<TargetUploadSession>,
    ) -> Result<(), PeerError> {
        let mut length_max = self.uploads.request_bytes_max.load(Ordering::Relaxed);
        let mut failures = 0;
        let mut furthest = 0;
        loop {
            let mut session = match self.resume(repository, blob, chunked.as_ref()).await? {
                Some(session) => session,
                // A proxy may have given up while the target stored the blob.
                None if failures > 0
                    && self.has_blob(repository, &blob.digest).await? == Some(true) =>
                {
                    return Ok(());
                }
                None => match self.open(repository, &blob.digest).await? {
                    Some(session) => session,
                    None => return Ok(()),
                },
            };
            let (length, failed) = loop {
                let rest = blob.size - session.offset;
                let is_last = rest == 0 || session.offset == 0 && rest <= length_max;
                let chunk = length_max.min(CHUNK_BYTES_MAX).max(session.chunk_bytes_min);
                let length = if is_last { rest } else { rest.min(chunk) };
                *chunked = Some(session.clone()).filter(|_| !is_last || session.offset > 0);
                match self.send_part(repository, blob, &session, length, is_last).await? {
                    Ok(response) if response.status().is_success() && is_last => return Ok(()),
                    // ECR's `Range` does not advance, and the digest shows whether all has arrived.
                    Ok(response) if response.status().is_success() => {
                        session.follow(&response, length)
                    }
                    failed => break (length, failed),
                }
            };
            failures = if session.offset > furthest { 1 } else { failures + 1 };
            furthest = furthest.max(session.offset);
            // The closing request has no body, and says nothing about the size of chunks.
            if length > 0 {
                length_max = (length / 2).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
            }
            let status = failed.as_ref().ok().map(Response::status);
            if status == Some(StatusCode::PAYLOAD_TOO_LARGE) {
                self.uploads.request_bytes_max.fetch_min(length_max, Ordering::Relaxed);
            }
            if blob.size <= CHUNK_BYTES_MIN
                || failures == FAILURES_MAX
                || !status.is_none_or(may_succeed_in_chunks)
            {
                let response = failed.map_err(PeerError::failed)?;
                return self.accepted(response, repository).await.map(drop);
            }
            if status.is_some_and(|status| status == CLIENT_CLOSED_REQUEST) {
                // Distribution then closes the connection unannounced. The request that reuses it
                // fails, so it must be one that does not end the upload.
                drop(failed);
                self.has_blob(repository, &blob.digest).await.ok();
            }
        }
    }

    /// Opens an upload. Returns `None` if the target has mounted the blob instead.
    async fn open(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<TargetUploadSession>, PeerError> {
        let mut url = self.requests.url(repository.as_str(), "blobs/uploads/")?;
        if digest.algorithm() != DigestAlgorithm::Sha256 {
            url.query_pairs_mut().append_pair("digest-algorithm", &digest.algorithm().to_string());
        }
        let empty = |request: RequestBuilder| request.header(CONTENT_LENGTH, 0);
        let from = self.uploads.mountable.lock().get(digest).cloned();
        let mut opened = None;
        if let Some(from) = from.filter(|from| from != repository) {
            let mut url = url.clone();
            let mount = [("mount", digest.to_string()), ("from", from.to_string())];
            url.query_pairs_mut().extend_pairs(mount);
            let scopes = format!("repository:{repository}:{PUSH_ACTIONS} repository:{from}:pull");
            let response =
                self.send_scoped((Method::POST, &url), repository, &scopes, empty).await?;
            if response.status() == StatusCode::CREATED {
                return Ok(None);
            }
            // Some registries refuse a mount instead of opening an upload.
            opened = Some(response).filter(|response| response.status() == StatusCode::ACCEPTED);
        }
        let opened = match opened {
            Some(opened) => opened,
            None => self.send_to((Method::POST, &url), repository, empty).await?,
        };
        let opened = self.accepted(opened, repository).await?;
        let minimum = opened.headers().get("oci-chunk-min-length");
        Ok(Some(TargetUploadSession {
            url: redirect_target(opened.url(), opened.headers())?,
            offset: 0,
            chunk_bytes_min: minimum.and_then(|it| it.to_str().ok()?.parse().ok()).unwrap_or(0),
        }))
    }

    /// Asks how much of an upload has arrived. Returns `None` if it has to start again.
    async fn resume(
        &self,
        repository: &RepositoryName,
        blob: &OutgoingBlob<'_>,
        session: Option<&TargetUploadSession>,
    ) -> Result<Option<TargetUploadSession>, PeerError> {
        let Some(session) = session else { return Ok(None) };
        let response = self.send_to((Method::GET, &session.url), repository, |it| it).await?;
        let Some(response) = self.unless_refused(response, repository).await? else {
            return Ok(None);
        };
        let range = response.headers().get(RANGE).and_then(|range| range.to_str().ok());
        let last = range.and_then(|range| range.rsplit_once('-')?.1.parse::<u64>().ok());
        // `0-0` also stands for no bytes.
        Ok(last.filter(|last| (1..blob.size).contains(last)).map(|last| {
            let mut resumed = TargetUploadSession { offset: 0, ..session.clone() };
            resumed.follow(&response, last + 1);
            resumed
        }))
    }

    /// Sends the next `length` bytes. The inner error is that of a broken connection.
    async fn send_part(
        &self,
        repository: &RepositoryName,
        blob: &OutgoingBlob<'_>,
        session: &TargetUploadSession,
        length: u64,
        is_last: bool,
    ) -> Result<Result<Response, PeerError>, PeerError> {
        let mut url = session.url.clone();
        if is_last {
            url.query_pairs_mut().append_pair("digest", &blob.digest.to_string());
        }
        // A streamed body cannot be sent twice, and the request before has logged in.
        let authorization = self.requests.authorization(&url, repository.as_str()).await?;
        let method = if is_last { Method::PUT } else { Method::PATCH };
        let mut request = self.requests.request(method, &url, authorization.as_ref()).await?;
        let has_moved = Arc::new(AtomicBool::new(false));
        if length > 0 {
            let (first, last) = (session.offset, session.offset + length - 1);
            let range = ByteRange::new(first, last).filter(|_| !is_last);
            if range.is_some() {
                request = request.header(CONTENT_RANGE, format!("{first}-{last}"));
                // Some links break every connection after so many bytes, and Distribution 2 ends an
                // upload with a broken chunk. Smaller chunks help only if each has its own.
                request = request.header(CONNECTION, "close");
            }
            let bytes = (blob.read)(range).await?.in_memory();
            let moves = Arc::clone(&has_moved);
            let bytes = bytes.inspect_ok(move |_| moves.store(true, Ordering::Relaxed));
            request = request.body(Body::wrap_stream(bytes));
        }
        let request = request.header(CONTENT_TYPE, "application/octet-stream");
        let request = request.header(CONTENT_LENGTH, length);
        let mut sending = std::pin::pin!(self.requests.send_once(request));
        loop {
            match timeout(STALLED_MAX, &mut sending).await {
                Ok(response) => return Ok(response),
                Err(_) if has_moved.swap(false, Ordering::Relaxed) => {}
                Err(_) => return Err(self.silent()),
            }
        }
    }
}

impl TargetUploadSession {
    /// Notes that `length` more bytes have arrived. A response may name a new URL for the rest.
    fn follow(&mut self, response: &Response, length: u64) {
        self.offset += length;
        if let Ok(url) = redirect_target(response.url(), response.headers()) {
            self.url = url;
        }
    }
}

/// Whether smaller requests may succeed after this status. GHCR responds with 416 to a large chunk,
/// and proxies with 408, 502 or 504 to a slow request. A token may expire while a proxy buffers one.
fn may_succeed_in_chunks(status: StatusCode) -> bool {
    matches!(status.as_u16(), 401 | 408 | 413 | 416 | CLIENT_CLOSED_REQUEST | 502 | 504)
}
