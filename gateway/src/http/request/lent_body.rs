//! A body that a handler lends to the registry, and can take back.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream::BoxStream};
use parking_lot::Mutex;
use zot_contract::{BoxError, RegistryError, UploadChunk};

/// The bytes of a body, unless the handler has taken them back.
type LentBytes = Arc<Mutex<Option<BoxStream<'static, Result<Bytes, BoxError>>>>>;

/// The handler's hold on a lent body.
pub(crate) struct LentBody(LentBytes);

/// The body as the registry reads it. A connection to a node may keep it after the node has
/// responded.
struct LentBodyStream(LentBytes);

impl LentBody {
    /// Lends the body of a chunk. Returns the chunk for the registry, too.
    pub(crate) fn of(chunk: UploadChunk) -> (Self, UploadChunk) {
        let UploadChunk { at, length, stream } = chunk;
        let bytes = Arc::new(Mutex::new(Some(stream)));
        (
            Self(Arc::clone(&bytes)),
            UploadChunk { at, length, stream: LentBodyStream(bytes).boxed() },
        )
    }

    /// Takes the body back, and drops the bytes that the registry has not read.
    pub(crate) async fn skip_rest(self) -> Result<(), RegistryError> {
        let rest = self.0.lock().take();
        let Some(mut rest) = rest else { return Ok(()) };
        while let Some(piece) = rest.next().await {
            piece.map_err(RegistryError::BodyBroken)?;
        }
        Ok(())
    }
}

impl Stream for LentBodyStream {
    type Item = Result<Bytes, BoxError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match &mut *self.0.lock() {
            Some(bytes) => bytes.poll_next_unpin(cx),
            None => Poll::Ready(Some(Err("the body was taken back".into()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::suite::body;

    use super::*;

    #[tokio::test]
    async fn a_body_that_was_taken_back_is_read_to_its_end_and_not_by_the_registry() {
        let (lent, mut chunk) =
            LentBody::of(body::in_pieces(["abc", "def"].map(Bytes::from).to_vec()));
        assert_eq!(chunk.stream.next().await.unwrap().unwrap(), "abc");
        lent.skip_rest().await.unwrap();
        assert!(chunk.stream.next().await.unwrap().is_err());
        let (lent, _chunk) = LentBody::of(body::broken_after("abc".into()));
        assert!(matches!(lent.skip_rest().await, Err(RegistryError::BodyBroken(_))));
    }
}
