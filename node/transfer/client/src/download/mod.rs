//! Fetches a blob from another registry once, and streams it to all clients that request it.
//!
//! The bytes go to a temporary file, from which clients are served, and to the store at the same
//! time. Clients get the last byte only after the digest of all bytes was checked. If the disk is
//! full, each client gets the rest through a download of its own (`direct_download.rs`).

mod blob_download;
mod direct_download;
mod reading;
mod storage_availability;
mod uncached_blobs;
mod upstream_download;

use std::{
    borrow::Borrow,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwap;
use tokio_util::sync::CancellationToken;
use zot_contract::{GrowingFile, GrowingFileReader, Registry};
use zot_oci::{Digest, DigestHasher, RepositoryName};
use zot_runtime::tasks::{BackgroundTasks, DeduplicatedTasks, SharedTask};

pub use self::storage_availability::StorageAvailability;
use self::{blob_download::BlobDownload, uncached_blobs::UncachedBlobs};
use crate::{error::PeerError, registry::RemoteRepository};

/// The repositories that may have a blob, in the order in which they are asked.
type Sources = Arc<[RemoteRepository]>;

/// A blob of a repository. Each repository fetches it for itself: only its own source
/// can say whether it has the blob.
type Key = (RepositoryName, Digest);

/// All blobs that are being fetched.
#[derive(Clone)]
pub struct RunningDownloads {
    registry: Arc<dyn Registry>,
    /// The directory for temporary files.
    directory: Arc<ArcSwap<PathBuf>>,
    /// Whether blobs can be stored at the moment.
    pub room: Arc<StorageAvailability>,
    uncached: Arc<UncachedBlobs>,
    running: DeduplicatedTasks<Key, Result<(), PeerError>, SharedDownload>,
}

/// A blob that is being fetched.
pub struct RunningDownload {
    key: Key,
    sources: Sources,
    uncached: Arc<UncachedBlobs>,
    /// Its result says whether the registry here has the blob.
    task: SharedTask<Result<(), PeerError>, SharedDownload>,
}

/// The state of a download that all its readers share.
#[derive(Clone)]
struct SharedDownload {
    file: DownloadedFile,
    /// Cancelled when a client wants the blob, which ends the bandwidth limit of scheduled sync.
    limited: CancellationToken,
}

/// The temporary file, as clients read it.
type DownloadedFile = GrowingFileReader<DownloadStop>;

/// Why the temporary file does not get the whole blob.
#[derive(Clone)]
enum DownloadStop {
    /// The blob could not be fetched, or has another digest.
    Failed(PeerError),
    /// The disk has room for the first `taken` bytes only. `hasher` has seen those.
    Full { size: u64, taken: u64, hasher: Box<DigestHasher> },
}

/// Creates the directory for temporary files, and checks that they can be written.
pub fn prepare_directory(directory: &Path) -> io::Result<()> {
    match std::fs::create_dir_all(directory).and_then(|()| tempfile::tempfile_in(directory)) {
        // Images pass through until there is room.
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            Ok(())
        }
        tried => tried.map(drop),
    }
}

impl RunningDownloads {
    /// Stores blobs in `registry`, with temporary files in `directory`.
    pub fn new(registry: Arc<dyn Registry>, directory: PathBuf, tasks: BackgroundTasks) -> Self {
        let running = DeduplicatedTasks::new("fetch-blob", tasks);
        let directory = Arc::new(ArcSwap::from_pointee(directory));
        Self { registry, directory, room: Arc::default(), uncached: Arc::default(), running }
    }

    /// Puts the temporary files of later downloads into another directory.
    pub fn move_to(&self, directory: &Path) {
        self.directory.store(Arc::new(directory.to_owned()));
    }

    /// Fetches a blob from the first of `sources` that has it, unless it is here or that is in
    /// progress already. A source that refuses it counts as one without it.
    pub fn begin(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        sources: &[impl Borrow<RemoteRepository>],
    ) -> RunningDownload {
        self.start(repository, digest, sources, false)
    }

    /// Does the same for a blob that the registry here lists but cannot read.
    pub fn begin_again(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        sources: &[impl Borrow<RemoteRepository>],
    ) -> RunningDownload {
        self.start(repository, digest, sources, true)
    }

    fn start(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        sources: &[impl Borrow<RemoteRepository>],
        is_lost: bool,
    ) -> RunningDownload {
        let sources: Sources = sources.iter().map(|source| source.borrow().clone()).collect();
        let task = self.running.join((repository.clone(), *digest), || {
            let file = GrowingFile::default();
            let shared = SharedDownload { file: file.reader(), limited: CancellationToken::new() };
            let registry = Arc::clone(&self.registry);
            let download = BlobDownload {
                sources: Arc::clone(&sources),
                is_lost,
                limited: shared.limited.clone(),
                directory: PathBuf::clone(&self.directory.load()),
                room: Arc::clone(&self.room),
                uncached: Arc::clone(&self.uncached),
                file: Arc::new(file),
            };
            let repository = repository.clone();
            let digest = *digest;
            (shared, async move { download.run(&*registry, &repository, &digest).await })
        });
        if !sources.iter().all(|source| source.is_for_copies()) {
            task.followed.limited.cancel();
        }
        let (key, uncached) = ((repository.clone(), *digest), Arc::clone(&self.uncached));
        RunningDownload { key, sources, uncached, task }
    }
}
