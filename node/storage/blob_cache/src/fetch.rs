//! Fetches a segment into the cache, from another node or from the remote store. A blob with one
//! segment is kept only if its digest is right.

use std::{fs::File, io, os::unix::fs::FileExt as _, path::PathBuf, sync::Arc, time::Instant};

use bytes::Bytes;
use futures::StreamExt;
use tokio::time::timeout;
use zot_contract::GrowingFile;
use zot_local::blobs::{create, remove};
use zot_oci::DigestHasher;
use zot_ports::{
    Error, Result,
    blobs::{Pieces, SegmentSource, in_memory},
    blocking,
};
use zot_runtime::{tasks::spawn_blocking, telemetry::chain};

use super::{
    BlobCache, VERIFIED_FOR, WAIT_MAX, peers::pieces_of, remote::or_else_remote,
    segment::BlobSegment,
};

/// A fetch, for which the cache has reserved room.
#[derive(Debug)]
pub(super) struct SegmentFetch {
    pub(super) cache: Arc<BlobCache>,
    pub(super) segment: BlobSegment,
    pub(super) number: u64,
    /// The file that it writes, for requests that read along.
    pub(super) growing: Arc<GrowingFile<Arc<Error>>>,
    /// Whether the segment was kept, so that its room stays taken.
    pub(super) kept: bool,
}

/// The reason why a fetch failed.
enum SegmentFetchError {
    /// The remote store failed or returned wrong bytes. Requests that read along fail too.
    Remote(Error),
    /// The cache failed. Requests that read along continue from the remote store.
    Cache(Error),
}

/// The file that a fetch writes.
struct SegmentFile {
    growing: Arc<GrowingFile<Arc<Error>>>,
    file: Arc<File>,
    path: PathBuf,
    hasher: DigestHasher,
}

impl SegmentFetch {
    /// Fetches the segment, even if no request reads along any more.
    pub(super) async fn run(mut self, source: Option<SegmentSource>) {
        let cache = self.cache.clone();
        // A replica waits for another node. If it held a permit meanwhile, two nodes could wait for
        // each other.
        let _permit = match source {
            Some(_) => None,
            None => match timeout(WAIT_MAX, cache.fetches.acquire()).await {
                Ok(Ok(permit)) => Some(permit),
                Ok(Err(_)) | Err(_) => return,
            },
        };
        let path = cache.directory.fetching(&self.segment.key, self.number);
        match self.fetch(source, path.clone()).await {
            Ok(()) => return,
            Err(SegmentFetchError::Remote(error)) => {
                tracing::warn!(
                    error = %chain(&error),
                    blob = self.segment.blob.at.as_str(),
                    "could not fetch a blob into the cache"
                );
                self.growing.stop(Arc::new(error));
            }
            Err(SegmentFetchError::Cache(error)) => cache.clone().failed(&error).await,
        }
        // If this fails, the next start removes the file.
        blocking(move || remove(&path)).await.ok();
    }

    async fn fetch(
        &mut self,
        source: Option<SegmentSource>,
        path: PathBuf,
    ) -> std::result::Result<(), SegmentFetchError> {
        use SegmentFetchError::{Cache, Remote};
        let mut spool = self.create_file(path).await.map_err(Cache)?;
        let mut pieces = self.open(source).await.map_err(Remote)?;
        self.growing.set_size(self.segment.span.length());
        while let Some(piece) = pieces.next().await {
            spool = spool.write(piece.map_err(Remote)?).await.map_err(Cache)?;
        }
        let SegmentFile { file, path, hasher, .. } = spool;
        let written = self.growing.written();
        let found = hasher.finish();
        let segment = &self.segment;
        if written != segment.span.length()
            || segment.is_whole() && found != *segment.blob.at.key.digest()
        {
            let expected = segment.span.length();
            let found =
                format!("it has {written} bytes with digest {found}, {expected} were stored");
            return Err(Remote(Error::damaged(
                format!("blob {}", segment.blob.at.as_str()),
                found,
            )));
        }
        self.growing.complete();
        let checksum = if segment.is_whole() { String::new() } else { found.hex() };
        self.keep(file, path, checksum).await.map_err(Cache)
    }

    /// Opens the segment at another node. If there is none or it fails, uses the remote store.
    async fn open(&self, source: Option<SegmentSource>) -> Result<Pieces> {
        let BlobSegment { blob, span, .. } = &self.segment;
        if let Some((peers, source)) = self.cache.peers.get().zip(source)
            && let Some(body) = peers.read(&source, *span).await
            && body.size == blob.size
        {
            let pieces = pieces_of(body);
            return Ok(in_memory(or_else_remote(pieces, blob.clone(), *span, |_| true)));
        }
        blob.read(*span).await.map(in_memory)
    }

    async fn create_file(&self, path: PathBuf) -> Result<SegmentFile> {
        let cache = self.cache.clone();
        let size = self.segment.file_bytes();
        let growing = self.growing.clone();
        let hasher = self.segment.hasher();
        blocking(move || {
            cache.directory.recreate_if_removed()?;
            if !cache.fit(size)? {
                return Err(Error::file("write to", path)(io::ErrorKind::StorageFull.into()));
            }
            let file = Arc::new(create(&path)?);
            allocate(&file, size).map_err(Error::file("write to", &path))?;
            growing.open(file.clone());
            Ok(SegmentFile { growing, file, path, hasher })
        })
        .await
    }

    /// Adds the segment to the cache, unless its blob was deleted meanwhile.
    async fn keep(&mut self, file: Arc<File>, path: PathBuf, checksum: String) -> Result<()> {
        let cache = self.cache.clone();
        let key = self.segment.key;
        let end = self.segment.span.length();
        // Its file must not replace that of a later fetch.
        let is_wanted = cache.state.lock().flights.is_wanted(&key, self.number);
        if !is_wanted {
            return blocking(move || remove(&path)).await.map(drop);
        }
        let modified = blocking(move || {
            file.write_all_at(checksum.as_bytes(), end).map_err(Error::file("write", &path))?;
            let modified = file.metadata().and_then(|file| file.modified());
            cache.directory.publish(&file, &path, &key)?;
            modified.map_err(Error::file("stat", path))
        })
        .await?;
        self.kept = {
            let mut state = self.cache.state.lock();
            let keep = state.flights.land(&key, self.number);
            if keep {
                state.shelf.keep(key, self.segment.file_bytes());
                state.verified.insert(key, (modified, Arc::new(().into())), VERIFIED_FOR);
            }
            keep
        };
        if !self.kept {
            self.cache.remove_files(vec![key]).await;
        }
        Ok(())
    }
}

impl Drop for SegmentFetch {
    fn drop(&mut self) {
        if !self.kept {
            let mut state = self.cache.state.lock();
            state.flights.land(&self.segment.key, self.number);
            state.shelf.release(self.segment.file_bytes());
        }
    }
}

impl SegmentFile {
    async fn write(mut self, piece: Bytes) -> Result<Self> {
        blocking(move || {
            self.hasher.update(&piece);
            self.growing.append(&piece).map_err(Error::file("write", &self.path))?;
            Ok(self)
        })
        .await
    }
}

/// Takes the space of a whole segment before its first byte, so that the free space of the disk is
/// what others have. Not every file system can.
fn allocate(file: &File, size: u64) -> io::Result<()> {
    match zot_os::current().allocate(file, size).map_err(|error| error.kind()) {
        Err(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            Err(io::ErrorKind::StorageFull.into())
        }
        _ => Ok(()),
    }
}

impl BlobCache {
    /// Stops fetching for a while after the disk failed. Gives room back if it was full.
    async fn failed(self: Arc<Self>, error: &Error) {
        if error.is_full_disk() {
            let cache = self.clone();
            spawn_blocking(move || cache.make_room()).await.ok();
        }
        if self.state.lock().rest.begin(Instant::now()) {
            tracing::warn!(
                error = %chain(error),
                "the disk of the blob cache is full or failed; reading from the remote store for a minute"
            );
        }
    }
}
