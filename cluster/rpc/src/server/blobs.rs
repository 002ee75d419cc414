//! The server for blobs.

use bytes::Bytes;
use futures::{StreamExt as _, future, stream};
use tonic::{Request, Response};
use zot_contract::{BlobBody, BlobRequest, FetchedBlob, RegistryError};
use zot_oci::ByteRange;
use zot_proto::{
    convert::{parse, parse_optional, required},
    v1::{self, blob_service_server::BlobService, read_blob_response::Part},
};

use super::{GrpcRegistry, ResponseStream};
use crate::{
    PIECE_BYTES_MAX,
    status::{Refusal, RpcResult, refusal},
};

#[tonic::async_trait]
impl BlobService for GrpcRegistry {
    type ReadBlobStream = ResponseStream<v1::ReadBlobResponse>;

    async fn stat_blob(
        &self,
        request: Request<v1::StatBlobRequest>,
    ) -> RpcResult<v1::StatBlobResponse> {
        let asked = request.into_inner();
        let (repository, digest) =
            (parse("repository", &asked.repository)?, parse("digest", &asked.digest)?);
        let cx = required("context", asked.context)?;
        let info = self
            .registry
            .stat_blob(&cx, &repository, &digest)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(info.into()))
    }

    async fn read_blob(
        &self,
        request: Request<v1::ReadBlobRequest>,
    ) -> RpcResult<Self::ReadBlobStream> {
        match self.fetch(request.into_inner()).await?.0 {
            FetchedBlob::Here(body) => Ok(Response::new(messages(body))),
            FetchedBlob::Elsewhere(url) => {
                let url = url.as_str().to_owned();
                Ok(Response::new(single(Part::Elsewhere(v1::BlobElsewhere { url }))))
            }
            FetchedBlob::Segmented(info) => Ok(Response::new(single(Part::Segmented(info.into())))),
        }
    }

    async fn mount_blob(
        &self,
        request: Request<v1::MountBlobRequest>,
    ) -> RpcResult<v1::MountBlobResponse> {
        let asked = request.into_inner();
        let (repository, digest) =
            (parse("repository", &asked.repository)?, parse("digest", &asked.digest)?);
        let from = parse_optional("source of the mount", asked.from.as_deref())?;
        let cx = required("context", asked.context)?;
        let mounted = self
            .registry
            .mount_blob(&cx, &repository, &digest, from.as_ref())
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::MountBlobResponse { mounted }))
    }

    async fn delete_blob(
        &self,
        request: Request<v1::DeleteBlobRequest>,
    ) -> RpcResult<v1::DeleteBlobResponse> {
        let asked = request.into_inner();
        let (repository, digest) =
            (parse("repository", &asked.repository)?, parse("digest", &asked.digest)?);
        let cx = required("context", asked.context)?;
        self.registry
            .delete_blob(&cx, &repository, &digest)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::DeleteBlobResponse {}))
    }
}

impl GrpcRegistry {
    /// Returns the requested blob or its URL, and the range to send.
    pub(crate) async fn fetch(
        &self,
        asked: v1::ReadBlobRequest,
    ) -> Result<(FetchedBlob, Option<ByteRange>), Refusal> {
        let (repository, digest) =
            (parse("repository", &asked.repository)?, parse("digest", &asked.digest)?);
        let request = BlobRequest::try_from(&asked)?;
        let (cx, range) = (required("context", asked.context)?, request.range);
        let fetched = if asked.elsewhere || asked.segmented || asked.segment.is_some() {
            self.registry.fetch_blob(&cx, &repository, &digest, &request).await
        } else {
            self.registry.read_blob(&cx, &repository, &digest, range).await.map(FetchedBlob::Here)
        };
        Ok((fetched.map_err(|error| refusal(&error))?, range))
    }
}

/// Responds with the header of a blob, then with its bytes in pieces that fit a message.
fn messages(body: BlobBody) -> ResponseStream<v1::ReadBlobResponse> {
    let header = Part::Header(v1::ReadBlobHeader { size: body.size });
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
