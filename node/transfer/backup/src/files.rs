//! Hashes content while it is copied to the files of a backup.

use std::sync::Arc;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use zot_oci::{Digest, DigestHasher};
use zot_ports::{Error, blobs::Pieces};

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
