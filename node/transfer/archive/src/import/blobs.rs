//! Reads the blobs of an archive on a thread, and stores those that the registry lacks.

use std::thread;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use tokio::sync::{mpsc, oneshot};
use zot_contract::{BoxError, RegistryError};
use zot_oci::{DigestHasher, RepositoryName};
use zot_runtime::telemetry::chain;

use crate::{
    ArchiveError, RegistryAccess, Result,
    list::{ListedFile, blob_name},
    reader::EntryReader,
};

/// The blobs that are stored at a time. Small ones mostly wait for the registry's disk.
const BLOBS_AT_A_TIME: usize = 8;

/// The size of a piece, and the most pieces of a blob that wait for the registry.
const PIECE_BYTES: u64 = 256 << 10;
const WAITING_PIECES_MAX: usize = 8;

/// A blob of the archive that is being read.
struct ArrivingBlob {
    pieces: mpsc::Receiver<Bytes>,
    /// The name of the files that have it, once it is read.
    place: oneshot::Receiver<Result<String>>,
}

/// The outcome for a blob: the reason for each repository that did not get it.
pub(super) type BlobFailures<'a> = Vec<(&'a RepositoryName, String)>;

/// The way of blobs from an archive into a registry.
pub(super) struct BlobTransfer<'a> {
    pub(super) access: &'a RegistryAccess,
    pub(super) blobs: &'a [ListedFile],
    /// The repositories that lack each blob.
    pub(super) wanted: &'a [Vec<&'a RepositoryName>],
    /// Whether all blobs are hashed, and none is stored.
    pub(super) is_dry_run: bool,
    /// Takes the number of bytes that were read or skipped.
    pub(super) advance: &'a (dyn Fn(u64) + Sync),
}

impl<'a> BlobTransfer<'a> {
    /// Returns the outcome for each blob, in order. An error ends the import.
    pub(super) fn run(
        &'a self,
        entries: EntryReader,
    ) -> impl Stream<Item = Result<BlobFailures<'a>>> {
        let (sender, arriving) = mpsc::channel(1);
        let are_read = self.wanted.iter().map(|wanted| self.is_dry_run || !wanted.is_empty());
        let blobs: Vec<_> = self.blobs.iter().copied().zip(are_read).collect();
        // Not a task of the runtime, whose end would wait for a pipe that has fallen silent.
        thread::spawn(move || {
            if let Err(error) = read_all(entries, &blobs, &sender) {
                sender.blocking_send(Err(error)).ok();
            }
        });
        let arriving = stream::unfold(arriving, |mut arriving| async move {
            Some((arriving.recv().await?, arriving))
        });
        let storing = arriving.enumerate().map(move |(index, arriving)| async move {
            let (arriving, blob) = (arriving?, self.blobs[index]);
            match arriving {
                Some(arriving) => self.take(blob, &self.wanted[index], arriving).await,
                None => {
                    (self.advance)(blob.size);
                    Ok(Vec::new())
                }
            }
        });
        storing.buffered(BLOBS_AT_A_TIME)
    }

    /// Stores a blob in the first repository that lacks it, and shares it with the others.
    async fn take(
        &self,
        blob: ListedFile,
        wanted: &[&'a RepositoryName],
        ArrivingBlob { pieces, place }: ArrivingBlob,
    ) -> Result<BlobFailures<'a>> {
        let first = wanted.first().filter(|_| !self.is_dry_run);
        let stored = match first {
            Some(first) => self.upload(blob, first, pieces).await,
            None => self.hash(blob, pieces).await,
        };
        // If the archive ends within the blob, that is the reason for whatever the registry said.
        let place = place.await.unwrap_or_else(|_| Ok("the archive".to_owned()))?;
        let reason = match stored {
            Ok(()) => None,
            Err(RegistryError::DigestMismatch { .. }) => {
                let reason =
                    format!("{} does not match the digest in the archive's list", blob.digest);
                let damaged = ArchiveError::Damaged { place, reason };
                if wanted.is_empty() {
                    return Err(damaged);
                }
                Some(damaged.to_string())
            }
            Err(error) => Some(refusal(format!("store the blob {}", blob.digest), error)?),
        };
        if let Some(reason) = reason {
            return Ok(wanted.iter().map(|name| (*name, reason.clone())).collect());
        }
        let Some(first) = first else { return Ok(Vec::new()) };
        let mut failures = Vec::new();
        for name in &wanted[1..] {
            if let Err(error) = self.access.share_blob(name, &blob.digest, first).await {
                failures.push((*name, refusal(format!("store the blob {}", blob.digest), error)?));
            }
        }
        Ok(failures)
    }

    async fn upload(
        &self,
        blob: ListedFile,
        name: &RepositoryName,
        mut pieces: mpsc::Receiver<Bytes>,
    ) -> zot_contract::Result<()> {
        let (sender, body) = mpsc::channel(1);
        let body = stream::unfold(body, |mut body| async move {
            Some((Ok::<Bytes, BoxError>(body.recv().await?), body))
        });
        let uploading = self.access.upload(name, &blob.digest, blob.size, body.boxed());
        let sending = async move {
            while let Some(piece) = pieces.recv().await {
                (self.advance)(piece.len() as u64);
                if sender.send(piece).await.is_err() {
                    break;
                }
            }
            Ok(())
        };
        tokio::try_join!(uploading, sending).map(drop)
    }

    async fn hash(
        &self,
        blob: ListedFile,
        mut pieces: mpsc::Receiver<Bytes>,
    ) -> zot_contract::Result<()> {
        let mut hasher = DigestHasher::new(blob.digest.algorithm());
        while let Some(piece) = pieces.recv().await {
            (self.advance)(piece.len() as u64);
            hasher.update(&piece);
        }
        match hasher.finish() {
            found if found == blob.digest => Ok(()),
            found => Err(RegistryError::DigestMismatch { expected: blob.digest, found }),
        }
    }
}

/// Returns the reason why the registry refuses one image. An error that would hit all images, such
/// as a full disk, ends the import.
pub(super) fn refusal(doing: String, error: RegistryError) -> Result<String> {
    match error {
        RegistryError::Unavailable { .. }
        | RegistryError::Internal(_)
        | RegistryError::Moved { .. }
        | RegistryError::BodyBroken(_) => Err(ArchiveError::registry(doing, error)),
        refused => Ok(chain(&refused).to_string()),
    }
}

/// Announces each blob, and sends the pieces of those that are read. Ends when the import has ended.
fn read_all(
    mut entries: EntryReader,
    blobs: &[(ListedFile, bool)],
    sender: &mpsc::Sender<Result<Option<ArrivingBlob>>>,
) -> Result<()> {
    for (blob, is_read) in blobs {
        entries.begin_entry(&blob_name(&blob.digest), blob.size)?;
        let goes_on = if *is_read {
            let (to, pieces) = mpsc::channel(WAITING_PIECES_MAX);
            let (place_sender, place) = oneshot::channel();
            sender.blocking_send(Ok(Some(ArrivingBlob { pieces, place }))).is_ok() && {
                let read = read_one(&mut entries, blob.size, to);
                let is_whole = read.is_ok();
                place_sender.send(read).is_ok() && is_whole
            }
        } else {
            entries.source.skip(blob.size)?;
            sender.blocking_send(Ok(None)).is_ok()
        };
        if !goes_on {
            return Ok(());
        }
        entries.end_entry(blob.size)?;
    }
    entries.end_archive()
}

/// Sends the pieces of a blob. Returns the name of the files that have it.
fn read_one(entries: &mut EntryReader, size: u64, to: mpsc::Sender<Bytes>) -> Result<String> {
    let (first, mut left) = (entries.source.position(), size);
    while left > 0 {
        let piece = entries.source.read(left.min(PIECE_BYTES))?;
        left -= piece.len() as u64;
        if to.blocking_send(piece.into()).is_err() {
            // The registry has refused the blob.
            entries.source.skip(left)?;
            break;
        }
    }
    Ok(entries.source.place_since(first))
}
