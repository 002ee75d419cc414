//! The port for the files of backups.

use std::{fmt::Debug, path::PathBuf, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use zot_macros::boxed;
use zot_oci::{Digest, DigestHasher};

use crate::{Error, Result, blobs::Pieces};

/// The files of backups, in a directory or in a bucket. Names are relative paths.
///
/// # Contract
/// - A file has all of its bytes or does not exist. Writing it again replaces it as a whole.
/// - After [`BackupFiles::sync`], everything that was written before survives a power cut.
#[boxed]
pub trait BackupFiles: Debug + Send + Sync {
    /// Lists the files in a folder, with their sizes. A folder that does not exist has none.
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>>;

    /// Reads a file, if it exists.
    async fn read(&self, name: &str) -> Result<Option<Bytes>>;

    /// Reads a file in pieces, if it exists.
    async fn open(&self, name: &str) -> Result<Option<Pieces>>;

    /// Writes a file. If `content` fails, returns that failure and writes nothing.
    async fn write(&self, name: &str, content: Pieces) -> Result<()>;

    /// Makes everything durable.
    async fn sync(&self) -> Result<()>;

    /// Removes a file, if it exists.
    async fn remove(&self, name: &str) -> Result<()>;

    /// The bytes for which there is room, if that is limited.
    async fn room(&self) -> Result<Option<u64>>;

    /// The directory or bucket, for people.
    fn place(&self) -> String;

    /// A local directory with room for temporary files.
    fn scratch(&self) -> PathBuf;

    /// Lets other processes write backups.
    async fn close(&self) -> Result<()> {
        Ok(())
    }
}

/// Bytes in memory as content.
pub(super) fn from_bytes(bytes: Bytes) -> Pieces {
    stream::iter((!bytes.is_empty()).then_some(Ok(bytes))).boxed()
}

/// The failure of content that was being copied, so that it can be distinguished from one of the
/// file that it was written to.
pub(super) type Flaw = Arc<Mutex<Option<Error>>>;

/// Hashes content on its way. If it cannot be read, or has another digest, it fails before its end,
/// and `flaw` has the reason.
pub(super) fn checked(content: Pieces, digest: Digest, flaw: Flaw) -> Pieces {
    let begin = (content, Some(DigestHasher::new(digest.algorithm())));
    let pieces = stream::unfold(begin, move |(mut content, hasher)| {
        let flaw = flaw.clone();
        async move {
            let mut hasher = hasher?;
            let failure = match content.next().await {
                Some(Ok(piece)) => {
                    hasher.update(&piece);
                    return Some((Ok(piece), (content, Some(hasher))));
                }
                Some(Err(error)) => error,
                None if hasher.finish() == digest => return None,
                None => Error::damaged(
                    format!("blob {digest}"),
                    "its content does not match its digest",
                ),
            };
            *flaw.lock() = Some(failure);
            Some((
                Err(Error::damaged(format!("blob {digest}"), "it cannot be copied")),
                (content, None),
            ))
        }
    });
    pieces.boxed()
}
