//! Downloads blobs. The client counts the bytes that it reads: a short read is an error, however
//! the stream ended.

use bytes::Bytes;
use futures::stream;
use tokio::time::timeout;
use tonic::Streaming;
use zot_contract::{BlobBody, BlobRequest, CallContext, FetchedBlob, RegistryError, Result};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_proto::{
    convert::{MalformedMessage, parse},
    v1::{self, read_blob_response::Part},
};

use super::RemoteRegistry;
use crate::{READ_IDLE_MAX, flow::context_with_flow, status};

type Parts = Streaming<v1::ReadBlobResponse>;

impl RemoteRegistry {
    /// Returns the bytes of a blob, and never its location.
    pub(crate) async fn download_bytes(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let request = BlobRequest { range, ..BlobRequest::default() };
        match self.download(cx, repository, digest, &request).await? {
            FetchedBlob::Here(body) => Ok(body),
            FetchedBlob::Elsewhere(_) | FetchedBlob::Segmented(_) => {
                Err(MalformedMessage::Order { expected: "the header of a blob" }.into())
            }
        }
    }

    /// Requests a blob over a lane, or over gRPC when no lane is available.
    pub(crate) async fn download(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        let message = v1::ReadBlobRequest {
            context: context_with_flow(cx),
            repository: repository.to_string(),
            digest: digest.to_string(),
            ..request.into()
        };
        if let Some(response) = self.lanes.read_blob(&message).await {
            return response;
        }
        match self.begin(message).await? {
            (Some(Part::Header(v1::ReadBlobHeader { size, is_unverified })), parts) => {
                let length = request.range.map_or(size, ByteRange::length);
                let bytes = stream::try_unfold((parts, length), piece);
                Ok(FetchedBlob::Here(BlobBody { is_unverified, ..BlobBody::new(size, bytes) }))
            }
            (Some(Part::Elsewhere(v1::BlobElsewhere { url })), _) => {
                Ok(FetchedBlob::Elsewhere(parse("URL of a blob", &url)?))
            }
            (Some(Part::Segmented(info)), _) => Ok(FetchedBlob::Segmented(info.into())),
            _ => {
                Err(MalformedMessage::Order { expected: "the header of a blob, or where it is" }
                    .into())
            }
        }
    }

    /// Asks for a blob. The first part of the response, and those to come.
    async fn begin(&self, message: v1::ReadBlobRequest) -> Result<(Option<Part>, Parts)> {
        let _stream = self.downloads.acquire(READ_IDLE_MAX).await?;
        let mut client = self.blob_streams();
        let call = timeout(READ_IDLE_MAX, client.read_blob(message)).await;
        let response = call
            .map_err(|_| status::overdue(READ_IDLE_MAX))?
            .map_err(|refusal| status::error(&refusal))?;
        let mut parts = response.into_inner();
        Ok((next(&mut parts).await?, parts))
    }
}

/// The next part, or nothing at the end of the stream.
async fn next(parts: &mut Parts) -> Result<Option<Part>> {
    let message = timeout(READ_IDLE_MAX, parts.message())
        .await
        .map_err(|_| status::overdue(READ_IDLE_MAX))?;
    match message.map_err(|refusal| status::error(&refusal))? {
        Some(v1::ReadBlobResponse { part: Some(part) }) => Ok(Some(part)),
        Some(v1::ReadBlobResponse { part: None }) => {
            Err(MalformedMessage::Missing { field: "part of a blob" }.into())
        }
        None => Ok(None),
    }
}

/// The next piece of a blob of which so many bytes are still missing.
async fn piece((mut parts, missing): (Parts, u64)) -> Result<Option<(Bytes, (Parts, u64))>> {
    match next(&mut parts).await? {
        Some(Part::Data(data)) => {
            let missing = missing
                .checked_sub(data.len() as u64)
                .ok_or_else(|| RegistryError::internal("received more bytes than requested"))?;
            Ok(Some((data, (parts, missing))))
        }
        Some(Part::Header(_) | Part::Elsewhere(_) | Part::Segmented(_)) => {
            Err(MalformedMessage::Order { expected: "data" }.into())
        }
        None if missing == 0 => Ok(None),
        None => Err(status::broke_off()),
    }
}
