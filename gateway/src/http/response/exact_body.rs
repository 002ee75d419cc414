//! A response body of known length. It has exactly that many bytes, or the connection breaks.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use zot_contract::{BlobPiece, BlobStream, KernelBytes, RegistryError};

use crate::zero_copy_queue::ZeroCopyQueue;

/// Streams a blob, or a part of one.
pub(crate) struct ExactBody {
    stream: BlobStream,
    remaining: u64,
    outlet: Option<ZeroCopyQueue>,
    /// Bytes in the page cache that must be read into memory, because there is no outlet.
    held: Option<KernelBytes>,
}

impl ExactBody {
    /// A body of `length` bytes from `stream`. Those in the page cache go through `outlet`, if
    /// there is one.
    pub(crate) fn of(stream: BlobStream, length: u64, outlet: Option<ZeroCopyQueue>) -> Body {
        Body::new(Self { stream, remaining: length, outlet, held: None })
    }

    fn poll_bytes(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, RegistryError>>> {
        loop {
            if let Some(mut held) = self.held.take() {
                let bytes = held.take().map_err(RegistryError::internal)?;
                self.held = Some(held).filter(|held| held.length() > 0);
                return Poll::Ready(Some(Ok(bytes)));
            }
            let piece = match ready!(self.stream.as_mut().poll_next(cx)).transpose()? {
                Some(piece) => piece,
                None => return Poll::Ready(None),
            };
            self.count(piece.length())?;
            match piece {
                BlobPiece::Bytes(bytes) => return Poll::Ready(Some(Ok(bytes))),
                BlobPiece::Held(held) => {
                    let put = match &self.outlet {
                        Some(outlet) => outlet.put(held),
                        None => Err(held),
                    };
                    match put {
                        Ok(stand_ins) => return Poll::Ready(Some(Ok(stand_ins))),
                        Err(held) => self.held = Some(held),
                    }
                }
            }
        }
    }

    /// The bytes that are not sent yet.
    fn left(&self) -> u64 {
        self.remaining + self.held.as_ref().map_or(0, KernelBytes::length)
    }

    fn count(&mut self, length: u64) -> Result<(), RegistryError> {
        let too_many = || {
            RegistryError::internal(format!(
                "blob is {} bytes longer than its recorded size",
                length - self.remaining
            ))
        };
        self.remaining = self.remaining.checked_sub(length).ok_or_else(too_many)?;
        Ok(())
    }

    /// A body that ends early is an error, so that the server cuts the connection and the client
    /// does not take it for complete.
    fn end(&self) -> Option<Result<Frame<Bytes>, RegistryError>> {
        let missing = self.remaining;
        (missing > 0).then(|| {
            Err(RegistryError::internal(format!(
                "blob ended {missing} bytes before its recorded size"
            )))
        })
    }
}

impl http_body::Body for ExactBody {
    type Data = Bytes;
    type Error = RegistryError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, RegistryError>>> {
        Poll::Ready(match ready!(self.poll_bytes(cx)) {
            Some(bytes) => Some(bytes.map(Frame::data)),
            None => self.end(),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.left() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left())
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};
    use http_body_util::BodyExt as _;

    use super::*;

    async fn collected(pieces: &[&'static str], length: u64) -> Result<Bytes, axum::Error> {
        let pieces: Vec<_> =
            pieces.iter().map(|piece| Ok(Bytes::from_static(piece.as_bytes()).into())).collect();
        let body = ExactBody::of(stream::iter(pieces).boxed(), length, None);
        body.collect().await.map(|body| body.to_bytes())
    }

    #[tokio::test]
    async fn a_whole_blob_passes() {
        assert_eq!(collected(&["ab", "c"], 3).await.unwrap(), "abc");
        assert_eq!(collected(&[], 0).await.unwrap(), "");
    }

    #[tokio::test]
    async fn a_blob_of_another_length_breaks() {
        assert!(collected(&["ab"], 3).await.is_err());
        assert!(collected(&["abcd"], 3).await.is_err());
        assert!(collected(&[], 1).await.is_err());
    }
}
