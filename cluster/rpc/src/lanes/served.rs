//! Serves lanes: handles the requests of other processes.

use std::{io, os::fd::AsFd as _, sync::Arc};

use bytes::{Buf as _, Bytes, BytesMut};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use prost::Message;
use tokio::{sync::mpsc, task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::Request;
use zot_contract::{
    BlobBody, BlobPiece, BlobStream, FetchedBlob, KernelBytes, Registry, RegistryError, in_memory,
};
use zot_oci::ByteRange;
use zot_proto::{
    convert::MalformedMessage,
    v1::{
        self, blob_service_server::BlobService as _, lane_request::Kind as Question,
        manifest_service_server::ManifestService as _,
    },
};

use super::{
    ALIVE_EVERY, REQUEST_IDLE_MAX, REQUEST_WITHIN,
    connection::LaneConnection,
    frame::{FrameHeader, FrameKind, MAGIC},
};
use crate::{
    PIECE_BYTES_MAX, PlaneConnection,
    server::GrpcRegistry,
    status::{Refusal, RpcResult, details, disbelief, refusal},
};

/// The most lanes that this process serves, for all others together. Further requests go over gRPC.
const SERVED_MAX: usize = 4096;
/// The most lanes with send queues as long as the kernel likes.
const UNLIMITED_QUEUES_MAX: usize = 128;
/// Parts of a file are joined up to about this size. Each frame costs both ends some system calls.
const JOINED_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Serves all incoming lanes until `stop` is cancelled, then finishes the responses in progress.
/// Dropping the future cuts them off.
pub(crate) async fn serve_all(
    mut incoming: mpsc::Receiver<PlaneConnection>,
    registry: Arc<dyn Registry>,
    stop: CancellationToken,
) {
    let (served, mut lanes) = (GrpcRegistry { registry }, JoinSet::new());
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = lanes.join_next(), if !lanes.is_empty() => {}
            connection = incoming.recv() => match connection {
                Some(connection) if lanes.len() < SERVED_MAX => {
                    if let Some(socket) = connection.plain_socket().filter(|_| lanes.len() >= UNLIMITED_QUEUES_MAX) {
                        zot_os::current().limit_unsent_bytes(socket.as_fd());
                    }
                    let lane = ServerLane { inbound: LaneConnection::new(connection, REQUEST_IDLE_MAX), served: served.clone() };
                    lanes.spawn(lane.serve(stop.clone()));
                }
                Some(_) => tracing::debug!("refused a lane, there are too many"),
                None => break,
            },
        }
    }
    while lanes.join_next().await.is_some() {}
}

/// A lane that is being served.
struct ServerLane {
    inbound: LaneConnection,
    served: GrpcRegistry,
}

impl ServerLane {
    async fn serve(mut self, stop: CancellationToken) {
        if let Err(error) = self.carry(stop).await {
            // Usually the client did not want the rest of a blob.
            tracing::debug!(%error, "a lane ended");
        }
    }

    /// Responds to one request after the other.
    async fn carry(&mut self, stop: CancellationToken) -> io::Result<()> {
        self.inbound.write(&MAGIC[..]).await?;
        // A gateway opens a lane only when it has a request. A stranger without one must not take a
        // lane from others.
        let mut begins_within = REQUEST_WITHIN;
        loop {
            let request = tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                request = timeout(begins_within, self.request()) => request??,
            };
            begins_within = REQUEST_IDLE_MAX + REQUEST_WITHIN;
            let Some(request) = request else {
                return Ok(());
            };
            match question(request) {
                Ok(question) => self.handle_request(question).await?,
                Err(malformed) => self.refuse(&malformed.into(), BytesMut::new()).await?,
            }
        }
    }

    /// Returns the next request, or `None` if none arrives.
    async fn request(&mut self) -> io::Result<Option<Bytes>> {
        match self.inbound.begin().await {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::TimedOut | io::ErrorKind::UnexpectedEof
                ) =>
            {
                return Ok(None);
            }
            began => began?,
        }
        let request = async {
            match self.inbound.header(0).await? {
                FrameHeader { kind: FrameKind::Request, length } => {
                    self.inbound.message(length).await
                }
                FrameHeader { kind, .. } => Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("expected a request, found {kind:?}"),
                )),
            }
        };
        timeout(REQUEST_WITHIN, request).await?.map(Some)
    }

    async fn handle_request(&mut self, question: Question) -> io::Result<()> {
        let served = self.served.clone();
        match question {
            Question::ReadBlob(asked) => self.blob(served.fetch(asked)).await,
            Question::StatBlob(asked) => self.message(served.stat_blob(Request::new(asked))).await,
            Question::StatManifest(asked) => {
                self.message(served.stat_manifest(Request::new(asked))).await
            }
            Question::GetManifest(asked) => {
                self.message(served.get_manifest(Request::new(asked))).await
            }
        }
    }

    /// Responds with a message.
    async fn message<M: Message>(
        &mut self,
        response: impl Future<Output = RpcResult<M>>,
    ) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        match self.alive_while(response).await? {
            Ok(response) => FrameKind::Answer.put_message(response.get_ref(), &mut bytes),
            Err(refusal) => return self.refuse(&refusal, bytes).await,
        }
        self.inbound.write(bytes).await
    }

    /// Responds with a blob or its URL.
    async fn blob(
        &mut self,
        fetch: impl Future<Output = Result<(FetchedBlob, Option<ByteRange>), Refusal>>,
    ) -> io::Result<()> {
        let mut head = BytesMut::new();
        let (BlobBody { size, stream, is_unverified }, range) = match self
            .alive_while(fetch)
            .await?
        {
            Ok((FetchedBlob::Here(body), range)) => (body, range),
            Ok((FetchedBlob::Elsewhere(url), _)) => {
                FrameKind::Elsewhere
                    .put_message(&v1::BlobElsewhere { url: url.as_str().to_owned() }, &mut head);
                return self.inbound.write(head).await;
            }
            Ok((FetchedBlob::Segmented(info), _)) => {
                FrameKind::Answer.put_message(&v1::StatBlobResponse::from(info), &mut head);
                return self.inbound.write(head).await;
            }
            Err(refusal) => return self.refuse(&refusal, head).await,
        };
        FrameKind::Header.put_message(&v1::ReadBlobHeader { size, is_unverified }, &mut head);
        self.send(stream, head, range.map_or(size, ByteRange::length)).await
    }

    /// Sends `head` and as many bytes as were announced. A client that has all bytes takes the blob
    /// as complete, so the last ones wait until nothing can fail any more.
    async fn send(
        &mut self,
        mut stream: BlobStream,
        mut head: BytesMut,
        mut missing: u64,
    ) -> io::Result<()> {
        if !self.inbound.is_plain() {
            stream = in_memory(stream, RegistryError::internal).map_ok(BlobPiece::Bytes).boxed();
        }
        let mut waiting = None;
        loop {
            let next = match stream.next().now_or_never() {
                Some(next) => next,
                None => {
                    // The next piece may take long, so the waiting piece is sent now, unless it is
                    // the last one.
                    if missing > 0 {
                        self.data(&mut head, waiting.take()).await?;
                    }
                    self.alive_while(stream.next()).await?
                }
            };
            let refused = match next {
                Some(Ok(next)) if next.length() == 0 => continue,
                Some(Ok(next)) if next.length() <= missing => {
                    missing -= next.length();
                    if let Some(before) = put_behind(&mut waiting, next) {
                        self.data(&mut head, Some(before)).await?;
                    }
                    continue;
                }
                None if missing == 0 => return self.data(&mut head, waiting).await,
                // The client fetches the rest elsewhere.
                None => {
                    return Err(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        "a blob ends before its size",
                    ));
                }
                Some(Ok(_)) => RegistryError::internal("a blob is longer than its size says"),
                Some(Err(error)) => error,
            };
            return self.refuse(&refusal(&refused), head).await;
        }
    }

    /// Sends `head` and `piece`. A piece that the kernel holds is one frame. Other pieces are split
    /// into frames that fit one read.
    async fn data(&mut self, head: &mut BytesMut, piece: Option<BlobPiece>) -> io::Result<()> {
        let mut bytes = match piece {
            None => return self.inbound.write(head.split()).await,
            Some(BlobPiece::Bytes(bytes)) => bytes,
            Some(BlobPiece::Held(held)) => {
                FrameKind::Data.put(held.length() as u32, head);
                // The frame has announced its length. If some of its bytes cannot be sent, the lane
                // has to end, so that the client does not read anything else as part of the blob.
                // The client then asks again.
                let sent = self.inbound.write_held(head.split(), held).await;
                return sent.inspect_err(
                    |error| tracing::debug!(%error, "the zero-copy transfer of a blob ended early"),
                );
            }
        };
        while !bytes.is_empty() {
            let frame = bytes.split_to(bytes.len().min(PIECE_BYTES_MAX));
            FrameKind::Data.put(frame.len() as u32, head);
            self.inbound.write(head.split().chain(frame)).await?;
        }
        Ok(())
    }

    /// Sends `head` and the reason why no more follows. Closes the lane if the caller has no valid
    /// signed claim: gateways of the cluster always have one.
    async fn refuse(&mut self, refusal: &Refusal, mut head: BytesMut) -> io::Result<()> {
        FrameKind::Refused.put_message(&details(refusal), &mut head);
        self.inbound.write(head).await?;
        match disbelief(refusal) {
            Some(why) => Err(io::Error::new(io::ErrorKind::PermissionDenied, why)),
            None => Ok(()),
        }
    }

    /// Waits for `future`, and sends heartbeats in the meantime. Drops it if the caller leaves.
    async fn alive_while<T>(&mut self, future: impl Future<Output = T>) -> io::Result<T> {
        tokio::pin!(future);
        loop {
            let waited = tokio::select! {
                biased;
                waited = timeout(ALIVE_EVERY, &mut future) => waited,
                error = self.inbound.closed() => return Err(error),
            };
            if let Ok(value) = waited {
                return Ok(value);
            }
            let mut alive = BytesMut::new();
            FrameKind::Alive.put(0, &mut alive);
            self.inbound.write(alive).await?;
        }
    }
}

/// Joins `next` to the waiting piece if they are neighbouring parts of a file, so that they need
/// only one frame. Otherwise `next` waits instead, and the piece that waited before is returned, to
/// be sent.
fn put_behind(waiting: &mut Option<BlobPiece>, next: BlobPiece) -> Option<BlobPiece> {
    if let (
        Some(BlobPiece::Held(KernelBytes::File(part))),
        BlobPiece::Held(KernelBytes::File(next)),
    ) = (waiting.as_mut(), &next)
        && part.length < JOINED_BYTES_MAX
        && part.join(next)
    {
        return None;
    }
    waiting.replace(next)
}

fn question(request: Bytes) -> Result<Question, MalformedMessage> {
    let request = v1::LaneRequest::decode(request);
    let request = request.map_err(|source| MalformedMessage::Invalid {
        field: "request",
        source: Box::new(source),
    })?;
    request.kind.ok_or(MalformedMessage::Missing { field: "kind of request" })
}
