//! Segments: the parts in which blobs are cached, and spread over the nodes of a cluster.
//! `docs/design/blob-cache.md` explains the design.

mod digest_check;

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use tokio::task::{JoinError, JoinSet};
use zot_oci::ByteRange;

pub use self::digest_check::{DigestCheck, DigestCheckError};
use crate::BlobPiece;

/// The size of every segment but the last one of a blob.
pub const SEGMENT_BYTES: u64 = 4 << 20;

/// The pieces of a blob, in order.
pub type PieceStream<E> = BoxStream<'static, Result<BlobPiece, E>>;

/// Returns the number of the segment in which a range begins.
pub fn segment_number(range: ByteRange) -> u64 {
    range.first() / SEGMENT_BYTES
}

/// Returns the part of a range that lies in its first segment.
pub fn first_segment_of(range: ByteRange) -> ByteRange {
    let last = (segment_number(range) * SEGMENT_BYTES + (SEGMENT_BYTES - 1)).min(range.last());
    ByteRange::new(range.first(), last).unwrap_or(range)
}

/// The beginning of a range, which is being read.
pub struct OpenedSegment<E> {
    /// The bytes that `pieces` has. They usually end with their segment.
    pub range: ByteRange,
    /// The bytes.
    pub pieces: PieceStream<E>,
}

/// Reads `range` segment by segment. `open` gets the bytes that are still missing, and opens their
/// beginning. The next segment is opened while the current one is read, and no further one.
///
/// # Errors
/// The first segment cannot be opened. Later failures end the stream.
pub async fn read_segments<E, F>(
    range: ByteRange,
    open: impl Fn(ByteRange) -> F + Send + 'static,
    interrupted: fn(JoinError) -> E,
) -> Result<PieceStream<E>, E>
where
    E: Send + 'static,
    F: Future<Output = Result<OpenedSegment<E>, E>> + Send + 'static,
{
    let first = open(range);
    let first = first.await?;
    if first.range == range {
        return Ok(first.pieces);
    }
    // Dropping the set aborts its task.
    let start = (Some(first), JoinSet::<Result<OpenedSegment<E>, E>>::new(), open);
    let segments = stream::try_unfold(start, move |(first, mut ahead, open)| async move {
        let current = match first {
            Some(first) => first,
            None => match ahead.join_next().await {
                Some(opened) => opened.map_err(interrupted)??,
                None => return Ok::<_, E>(None),
            },
        };
        if let Some(rest) = ByteRange::new(current.range.last() + 1, range.last()) {
            ahead.spawn(open(rest));
        }
        Ok(Some((current.pieces, (None, ahead, open))))
    });
    Ok(segments.try_flatten().boxed())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn a_range_is_split_at_segment_boundaries_and_read_one_segment_ahead() {
        let opened = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&opened);
        let open = move |rest| {
            let range = first_segment_of(rest);
            noted.lock().push((range.first(), range.last()));
            let pieces = stream::iter([Ok(Bytes::from_static(b"x").into())]).boxed();
            async move { Ok::<_, JoinError>(OpenedSegment { range, pieces }) }
        };
        let range = ByteRange::new(7, 2 * SEGMENT_BYTES).unwrap();
        let mut pieces = read_segments(range, open, |error| error).await.unwrap();
        pieces.next().await.unwrap().unwrap();
        let (second, third) = (SEGMENT_BYTES, 2 * SEGMENT_BYTES);
        assert_eq!(*opened.lock(), [(7, second - 1), (second, third - 1)]);
        assert_eq!(pieces.count().await, 2);
        assert_eq!(opened.lock()[2..], [(third, third)]);
    }
}
