//! Receives chunks of uploads. A body is complete only with its end marker.

use std::time::Duration;

use bytes::Bytes;
use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use tokio::time::timeout;
use tonic::{Response, Streaming};
use zot_contract::{BoxError, UploadChunk};
use zot_proto::{
    convert::{ChunkHeader, MalformedMessage, parse, required},
    v1::{self, append_upload_request, body_part::Part, finish_upload_request},
};

use super::GrpcRegistry;
use crate::{
    flow::flow_of,
    status::{Refusal, RpcResult, cause, refusal},
};

/// How long the next piece of a body may take to come. Callers that vanish are noticed sooner,
/// because they respond to no pings, and callers have limits of their own: this one is for those
/// that live and do neither send nor give up, for they keep other writers out.
const BODY_IDLE_MAX: Duration = Duration::from_secs(300);

impl GrpcRegistry {
    pub(crate) async fn receive_chunk(
        &self,
        mut messages: Streaming<v1::AppendUploadRequest>,
    ) -> RpcResult<v1::UploadStatusResponse> {
        let (flow, header) = match messages.message().await?.and_then(|message| message.part) {
            Some(append_upload_request::Part::Header(header)) => {
                (flow_of(header.context.as_ref()), ChunkHeader::try_from(header)?)
            }
            _ => return Err(MalformedMessage::Order { expected: "the header of a chunk" }.into()),
        };
        let chunk = chunk(&header, messages);
        let appending =
            self.registry.append_upload(&header.cx, &header.repository, header.upload, chunk);
        let appended = flow.scope(appending).await;
        Ok(Response::new(appended.map_err(|error| refusal(&error))?.into()))
    }

    pub(crate) async fn receive_last_chunk(
        &self,
        mut messages: Streaming<v1::FinishUploadRequest>,
    ) -> RpcResult<v1::FinishUploadResponse> {
        let (flow, header, digest): (_, ChunkHeader, _) =
            match messages.message().await?.and_then(|message| message.part) {
                Some(finish_upload_request::Part::Header(finish)) => {
                    let flow = flow_of(finish.chunk.as_ref().and_then(|it| it.context.as_ref()));
                    (flow, required("chunk", finish.chunk)?, parse("digest", &finish.digest)?)
                }
                _ => {
                    return Err(
                        MalformedMessage::Order { expected: "the header of a last chunk" }.into()
                    );
                }
            };
        let chunk = chunk(&header, messages);
        let finishing = self.registry.finish_upload(
            &header.cx,
            &header.repository,
            header.upload,
            chunk,
            &digest,
        );
        flow.scope(finishing).await.map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::FinishUploadResponse {}))
    }
}

/// The bytes of a chunk.
type Body = BoxStream<'static, Result<Bytes, BoxError>>;

/// The chunk that follows its header.
fn chunk<M: Into<Option<Part>> + Send + 'static>(
    header: &ChunkHeader,
    messages: Streaming<M>,
) -> UploadChunk {
    UploadChunk { at: header.at, length: header.length, stream: body(messages) }
}

fn body<M: Into<Option<Part>>>(
    messages: impl Stream<Item = Result<M, Refusal>> + Send + Unpin + 'static,
) -> Body {
    stream::try_unfold(messages, async |mut messages| {
        let message = timeout(BODY_IDLE_MAX, messages.next())
            .await
            .map_err(|_| "the body stalled for too long")?;
        let piece = piece(message.transpose().map_err(|refusal| cause(&refusal))?)?;
        Ok(piece.map(|bytes| (bytes, messages)))
    })
    .boxed()
}

/// The bytes of a message, or nothing at the end of the body.
fn piece<M: Into<Option<Part>>>(message: Option<M>) -> Result<Option<Bytes>, BoxError> {
    match message.map(Into::into) {
        Some(Some(Part::Data(bytes))) => Ok(Some(bytes)),
        Some(Some(Part::End(v1::BodyEnd {}))) => Ok(None),
        Some(Some(Part::Broken(reason))) => Err(reason.into()),
        Some(None) => Err(MalformedMessage::Order { expected: "a piece of a body" }.into()),
        None => Err("the stream ended before the body".into()),
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};

    use super::{body, piece};
    use zot_proto::v1::{
        AppendUploadRequest, BodyEnd, BodyPart, ChunkHeader, append_upload_request, body_part::Part,
    };

    fn message(part: Option<Part>) -> Option<AppendUploadRequest> {
        let body = append_upload_request::Part::Body(BodyPart { part });
        Some(AppendUploadRequest { part: Some(body) })
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_stands_still_breaks_off() {
        let first = Ok(message(Some(Part::Data("abc".into()))).unwrap());
        let mut body = body(stream::iter([first]).chain(stream::pending()));
        assert_eq!(body.next().await.unwrap().unwrap(), "abc");
        assert!(body.next().await.unwrap().is_err());
    }

    #[test]
    fn only_what_says_so_is_the_end_of_a_body() {
        assert_eq!(piece(message(Some(Part::Data("abc".into())))).unwrap().unwrap(), "abc");
        assert!(piece(message(Some(Part::End(BodyEnd {})))).unwrap().is_none());
        let header = append_upload_request::Part::Header(ChunkHeader::default());
        let others = [
            None,
            message(None),
            message(Some(Part::Broken("connection reset".to_owned()))),
            Some(AppendUploadRequest { part: None }),
            Some(AppendUploadRequest { part: Some(header) }),
        ];
        for other in others {
            assert!(piece(other.clone()).is_err(), "{other:?}");
        }
    }
}
