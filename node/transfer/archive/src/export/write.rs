//! Writes the entries of an archive. One thread reads and hashes blobs while another one writes.

use std::io;

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use tokio::{sync::mpsc, task};
use zot_contract::RegistryError;
use zot_oci::{DigestHasher, RepositoryName};
use zot_runtime::tasks::spawn_blocking;

use crate::{
    ArchiveError, ArchiveProgress, RegistryAccess, Result,
    access::CALLS_AT_A_TIME,
    destination::ArchiveWriter,
    list::{ExportTime, ListedFile, blob_name},
    tar_entry::{END, header, padding},
};

/// The most pieces that wait for the medium. Each has a few hundred KiB at most.
const WAITING_PIECES_MAX: usize = 32;

/// Blobs up to this size are read ahead, because the time of a request would dominate.
const READ_AHEAD_BYTES_MAX: u64 = 1 << 20;

/// The remedy for a blob that cannot be exported. Scrub marks it, so the next export knows.
const REMEDY: &str =
    "run `zot scrub`, then push the tags that it names again and repeat the export";

/// The entries of an archive.
pub(super) struct ArchiveEntries<'a> {
    pub(super) created: ExportTime,
    /// The files before the blobs, by name.
    pub(super) files: Vec<(String, Bytes)>,
    /// Each blob with a repository that has it.
    pub(super) blobs: Vec<(ListedFile, &'a RepositoryName)>,
    /// The bytes of the whole archive.
    pub(super) bytes: u64,
}

/// The way to the thread that writes.
struct PieceSender<'a> {
    pieces: mpsc::Sender<Option<Bytes>>,
    created: ExportTime,
    sent: u64,
    all: u64,
    progress: ArchiveProgress<'a>,
}

/// Writes a whole archive.
pub(super) async fn write(
    access: &RegistryAccess,
    entries: ArchiveEntries<'_>,
    mut writer: ArchiveWriter,
    progress: ArchiveProgress<'_>,
) -> Result<()> {
    let (pieces, mut waiting) = mpsc::channel::<Option<Bytes>>(WAITING_PIECES_MAX);
    let writing = spawn_blocking(move || {
        // An archive is complete only after `None`. If the channel closes before, reading failed.
        while let Some(piece) = waiting.blocking_recv() {
            match piece {
                Some(bytes) => writer.write(&bytes)?,
                None => return writer.finish(),
            }
        }
        Ok(())
    });
    let sender =
        PieceSender { pieces, created: entries.created, sent: 0, all: entries.bytes, progress };
    let sent = sender.send_all(access, entries).await;
    // If writing fails, sending fails too. The first error says why.
    writing.await.map_err(unwritten)?.and(sent)
}

fn unwritten(error: impl Into<zot_contract::BoxError>) -> ArchiveError {
    ArchiveError::File { doing: "write the archive".to_owned(), source: io::Error::other(error) }
}

impl PieceSender<'_> {
    async fn send_all(
        mut self,
        access: &RegistryAccess,
        entries: ArchiveEntries<'_>,
    ) -> Result<()> {
        for (name, bytes) in entries.files {
            let size = bytes.len() as u64;
            self.begin_entry(&name, size).await?;
            self.send(bytes).await?;
            self.send(Bytes::from_static(padding(size))).await?;
        }
        let opening = stream::iter(entries.blobs)
            .map(|(blob, name)| async move { (blob, name, open(access, name, blob).await) });
        let mut opened = opening.buffered(CALLS_AT_A_TIME);
        while let Some((blob, name, pieces)) = opened.next().await {
            self.send_blob(blob, name, pieces).await?;
        }
        self.send(Bytes::from_static(&END)).await?;
        self.pieces.send(None).await.map_err(unwritten)
    }

    async fn send_blob(
        &mut self,
        ListedFile { digest, size }: ListedFile,
        name: &RepositoryName,
        mut pieces: BoxStream<'static, zot_contract::Result<Bytes>>,
    ) -> Result<()> {
        let failed = |error: RegistryError| {
            let mut doing = format!("read the blob {digest} of {name}");
            if matches!(error, RegistryError::Internal(_)) {
                doing = format!("{doing} (if it is lost, {REMEDY})");
            }
            ArchiveError::registry(doing, error)
        };
        self.begin_entry(&blob_name(&digest), size).await?;
        // Damage is found here, and not only where the archive arrives weeks later.
        let mut hasher = DigestHasher::new(digest.algorithm());
        while let Some(piece) = pieces.try_next().await.map_err(failed)? {
            hasher.update(&piece);
            self.send(piece).await?;
        }
        if hasher.finish() != digest {
            return Err(ArchiveError::Refused(format!(
                "the blob {digest} of {name} is damaged in the registry; {REMEDY}"
            )));
        }
        self.send(Bytes::from_static(padding(size))).await
    }

    async fn begin_entry(&mut self, name: &str, size: u64) -> Result<()> {
        let header = header(name, size, self.created.unix_ms / 1000).map_err(unwritten)?;
        self.send(header.into()).await
    }

    async fn send(&mut self, bytes: Bytes) -> Result<()> {
        self.sent += bytes.len() as u64;
        (self.progress)("writing the archive", self.sent, self.all);
        self.pieces.send(Some(bytes)).await.map_err(unwritten)
    }
}

/// Returns the pieces of a blob. A large one is requested when its turn comes, so that no request
/// waits until it times out. A small one is read now, by a task that goes on while others are written.
async fn open(
    access: &RegistryAccess,
    name: &RepositoryName,
    blob: ListedFile,
) -> BoxStream<'static, zot_contract::Result<Bytes>> {
    let pieces = access.read_blob(name, blob.digest, blob.size);
    if blob.size > READ_AHEAD_BYTES_MAX {
        return pieces;
    }
    let read = task::spawn(pieces.collect::<Vec<_>>()).await;
    stream::iter(read.unwrap_or_else(|error| vec![Err(RegistryError::internal(error))])).boxed()
}
