//! Streams blobs.

use bytes::Bytes;
use futures::{StreamExt as _, future, stream};
use zot_contract::{BlobBody, BlobRequest, FetchedBlob, RegistryError};
use zot_oci::ByteRange;
use zot_proto::{
    convert::{parse, required},
    v1::{self, read_blob_response::Part},
};

use super::{GrpcRegistry, ResponseStream};
use crate::{
    PIECE_BYTES_MAX,
    flow::flow_of,
    status::{Refusal, refusal},
};

impl GrpcRegistry {
    /// Returns the messages with the requested blob or its location.
    pub(crate) async fn stream_blob(
        &self,
        asked: v1::ReadBlobRequest,
    ) -> Result<ResponseStream<v1::ReadBlobResponse>, Refusal> {
        Ok(match self.fetch(asked).await?.0 {
            FetchedBlob::Here(body) => messages(body),
            FetchedBlob::Elsewhere(url) => {
                single(Part::Elsewhere(v1::BlobElsewhere { url: url.as_str().to_owned() }))
            }
            FetchedBlob::Segmented(info) => single(Part::Segmented(info.into())),
        })
    }

    /// Returns the requested blob or its URL, and the range to send.
    pub(crate) async fn fetch(
        &self,
        asked: v1::ReadBlobRequest,
    ) -> Result<(FetchedBlob, Option<ByteRange>), Refusal> {
        let (repository, digest) =
            (parse("repository", &asked.repository)?, parse("digest", &asked.digest)?);
        let request = BlobRequest::try_from(&asked)?;
        let flow = flow_of(asked.context.as_ref());
        let (cx, range) = (required("context", asked.context)?, request.range);
        let fetched = if asked.elsewhere || asked.segmented || asked.segment.is_some() {
            flow.scope(self.registry.fetch_blob(&cx, &repository, &digest, &request)).await
        } else {
            let reading = self.registry.read_blob(&cx, &repository, &digest, range);
            flow.scope(reading).await.map(FetchedBlob::Here)
        };
        Ok((fetched.map_err(|error| refusal(&error))?, range))
    }
}

/// Responds with the header of a blob, then with its bytes in pieces that fit a message.
fn messages(body: BlobBody) -> ResponseStream<v1::ReadBlobResponse> {
    let BlobBody { size, is_unverified, .. } = body;
    let header = Part::Header(v1::ReadBlobHeader { size, is_unverified });
    let data = body.in_memory().flat_map(|bytes| stream::iter(pieces(bytes)));
    let parts = stream::once(future::ready(Ok(header))).chain(data);
    parts.map(|part| part.map(|part| v1::ReadBlobResponse { part: Some(part) })).boxed()
}

/// Responds with one message, which says where the blob is.
fn single(part: Part) -> ResponseStream<v1::ReadBlobResponse> {
    stream::once(future::ready(Ok(v1::ReadBlobResponse { part: Some(part) }))).boxed()
}

fn pieces(bytes: Result<Bytes, RegistryError>) -> Vec<Result<Part, Refusal>> {
    match bytes {
        Ok(mut rest) => {
            let mut pieces = Vec::with_capacity(rest.len().div_ceil(PIECE_BYTES_MAX));
            while !rest.is_empty() {
                pieces.push(Ok(Part::Data(rest.split_to(rest.len().min(PIECE_BYTES_MAX)))));
            }
            pieces
        }
        Err(error) => vec![Err(refusal(&error))],
    }
}
