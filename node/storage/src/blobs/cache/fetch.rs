//! Fetches a blob into the cache. Hashes it while it is written, and keeps it only if its digest is
//! right.

use std::{fs::File, io, mem, path::PathBuf, sync::Arc, time::Instant};

use bytes::Bytes;
use futures::StreamExt;
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};
use tokio::sync::OwnedSemaphorePermit;
use zot_contract::GrowingFile;
use zot_oci::{ByteRange, DigestHasher};

use super::{BlobCache, Name, remote::RemoteBlob, shared_fetch::SharedFetch};
use crate::{
    Error, Result,
    blobs::{
        filesystem::{create, remove},
        in_memory,
    },
    error::{blocking, chain},
};

/// A fetch, for which the cache has reserved room.
#[derive(Debug)]
pub(super) struct BlobFetch {
    pub(super) cache: Arc<BlobCache>,
    pub(super) name: Name,
    pub(super) number: u64,
    pub(super) size: u64,
    /// Blobs to remove first.
    pub(super) evicted: Vec<Name>,
    /// The file that it writes, for requests that read along.
    pub(super) growing: Arc<GrowingFile<Arc<Error>>>,
    pub(super) flight: SharedFetch,
    /// Whether the blob was kept, so that its room stays taken.
    pub(super) kept: bool,
    pub(super) _permit: OwnedSemaphorePermit,
}

/// The reason why a fetch failed.
enum BlobFetchError {
    /// The remote store failed or returned wrong bytes. Requests that read along fail too.
    Remote(Error),
    /// The cache failed. Requests that read along continue from the remote store.
    Cache(Error),
}

/// The file that a fetch writes.
struct BlobFetchFile {
    growing: Arc<GrowingFile<Arc<Error>>>,
    file: Arc<File>,
    path: PathBuf,
    hasher: DigestHasher,
}

impl BlobFetch {
    /// Fetches in the background, even if no request reads along any more.
    pub(super) fn start(self, source: RemoteBlob) -> SharedFetch {
        let flight = self.flight.clone();
        tokio::spawn(self.run(source));
        flight
    }

    async fn run(mut self, source: RemoteBlob) {
        let path = self.cache.directory.fetching(&self.name, self.number);
        let failure = match self.fetch(&source, path.clone()).await {
            Ok(()) => return,
            Err(failure) => failure,
        };
        match failure {
            BlobFetchError::Remote(error) => {
                tracing::warn!(
                    error = chain(&error),
                    blob = source.at.as_str(),
                    "could not fetch a blob into the cache"
                );
                self.growing.stop(Arc::new(error));
            }
            BlobFetchError::Cache(error) => self.cache.clone().failed(&error).await,
        }
        // If this fails, the next start removes the file.
        blocking(move || remove(&path)).await.ok();
    }

    async fn fetch(
        &mut self,
        source: &RemoteBlob,
        path: PathBuf,
    ) -> std::result::Result<(), BlobFetchError> {
        let mut spool = self.make_room(source, path).await.map_err(BlobFetchError::Cache)?;
        // An empty blob is never read.
        let Some(range) = ByteRange::full(self.size) else { return Ok(()) };
        let mut pieces = in_memory(source.read(range).await.map_err(BlobFetchError::Remote)?);
        self.growing.set_size(self.size);
        while let Some(piece) = pieces.next().await {
            spool = spool
                .write(piece.map_err(BlobFetchError::Remote)?)
                .await
                .map_err(BlobFetchError::Cache)?;
        }
        let (file, path) = spool.check(source).map_err(BlobFetchError::Remote)?;
        self.growing.complete();
        self.keep(file, path).await.map_err(BlobFetchError::Cache)
    }

    async fn make_room(&mut self, source: &RemoteBlob, path: PathBuf) -> Result<BlobFetchFile> {
        let (cache, evicted, size) = (self.cache.clone(), mem::take(&mut self.evicted), self.size);
        let hasher = DigestHasher::new(source.at.key.digest().algorithm());
        let growing = self.growing.clone();
        blocking(move || {
            cache.directory.remove(&evicted);
            if !cache.fit(size)? {
                return Err(Error::file("write to", path)(io::ErrorKind::StorageFull.into()));
            }
            let file = Arc::new(create(&path)?);
            allocate(&file, size).map_err(Error::file("write to", &path))?;
            growing.open(file.clone());
            Ok(BlobFetchFile { growing, file, path, hasher })
        })
        .await
    }

    /// Adds the blob to the cache, unless it was deleted meanwhile.
    async fn keep(&mut self, file: Arc<File>, path: PathBuf) -> Result<()> {
        let (cache, name) = (self.cache.clone(), self.name);
        blocking(move || cache.directory.publish(&file, &path, &name)).await?;
        self.kept = {
            let mut state = self.cache.state.lock();
            let keep = state.flights.land(&self.name, self.number);
            if keep {
                state.shelf.keep(self.name, self.size);
            }
            keep
        };
        if !self.kept {
            let cache = self.cache.clone();
            blocking(move || {
                cache.directory.remove(&[name]);
                Ok(())
            })
            .await?;
        }
        Ok(())
    }
}

impl Drop for BlobFetch {
    fn drop(&mut self) {
        if !self.kept {
            let mut state = self.cache.state.lock();
            state.flights.land(&self.name, self.number);
            state.shelf.release(self.size);
        }
    }
}

impl BlobFetchFile {
    async fn write(mut self, piece: Bytes) -> Result<Self> {
        blocking(move || {
            self.hasher.update(&piece);
            self.growing.append(&piece).map_err(Error::file("write", &self.path))?;
            Ok(self)
        })
        .await
    }

    /// Checks the size and digest of the written file.
    fn check(self, source: &RemoteBlob) -> Result<(Arc<File>, PathBuf)> {
        let (written, found) = (self.growing.written(), self.hasher.finish());
        if written != source.size || found != *source.at.key.digest() {
            let found =
                format!("it has {written} bytes with digest {found}, {} were stored", source.size);
            return Err(Error::damaged(format!("blob {}", source.at.as_str()), found));
        }
        Ok((self.file, self.path))
    }
}

/// Takes the space of a whole blob before its first byte, so that the free space of the disk is
/// what others have. Not every file system can.
fn allocate(file: &File, size: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), 0, size) {
        Err(Errno::NOSPC | Errno::DQUOT) => Err(io::ErrorKind::StorageFull.into()),
        _ => Ok(()),
    }
}

impl BlobCache {
    /// Stops fetching for a while after the disk failed. Gives room back if it was full.
    async fn failed(self: Arc<Self>, error: &Error) {
        if error.is_full_disk() {
            let cache = self.clone();
            tokio::task::spawn_blocking(move || cache.make_room()).await.ok();
        }
        if self.state.lock().rest.begin(Instant::now()) {
            tracing::warn!(
                error = chain(error),
                "the disk of the blob cache is full or failed; reading from the remote store for a minute"
            );
        }
    }
}
