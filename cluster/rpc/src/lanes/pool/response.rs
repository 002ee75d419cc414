//! Reads the response to a request from a lane. The bytes of a blob are counted: fewer bytes than
//! announced are an error, however the lane ended.

use std::io;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tokio::time::timeout;
use zot_contract::{BlobBody, BlobPiece, FetchedBlob, RegistryError, Result};
use zot_oci::ByteRange;
use zot_proto::{
    convert::{MalformedMessage, parse},
    v1,
};

use super::{ClientLane, LanePool};
use crate::{
    READ_IDLE_MAX,
    lanes::{
        SILENCE_MAX,
        frame::{FrameHeader, FrameKind},
    },
    status,
};

/// A response that is being read.
pub(super) struct LaneResponse {
    lane: ClientLane,
    lanes: LanePool,
    /// The bytes of the current frame that are still to come.
    left: usize,
    /// The bytes of the whole response that are still to come.
    missing: u64,
}

impl LaneResponse {
    /// Reads the response that begins on `lane`.
    pub(super) fn new(lane: ClientLane, lanes: &LanePool) -> Self {
        Self { lane, lanes: lanes.clone(), left: 0, missing: 0 }
    }

    /// Returns a response that is a single message.
    pub(super) async fn message<M: prost::Message + Default>(mut self) -> Result<M> {
        match self.header().await? {
            FrameHeader { kind: FrameKind::Answer, length } => {
                let message = self.lane.inbound.message(length).await.map_err(failed)?;
                self.lanes.rest(self.lane);
                decoded(message)
            }
            header => Err(self.refused(header, "a response").await),
        }
    }

    /// Returns the blob once its header has arrived, or where the blob is.
    pub(super) async fn blob(self, asked: &v1::ReadBlobRequest) -> Result<FetchedBlob> {
        timeout(READ_IDLE_MAX, self.open(asked))
            .await
            .unwrap_or_else(|_| Err(status::overdue(READ_IDLE_MAX)))
    }

    async fn open(mut self, asked: &v1::ReadBlobRequest) -> Result<FetchedBlob> {
        let accepts_size = asked.segmented || asked.segment.is_some();
        let range = asked.range.map(ByteRange::try_from).transpose()?;
        match self.header().await? {
            FrameHeader { kind: FrameKind::Header, length } => {
                let header = self.lane.inbound.message(length).await.map_err(failed)?;
                let v1::ReadBlobHeader { size, is_unverified } = decoded(header)?;
                self.missing = range.map_or(size, ByteRange::length);
                Ok(FetchedBlob::Here(BlobBody {
                    size,
                    stream: stream::try_unfold(self.unless_complete(), piece).boxed(),
                    is_unverified,
                }))
            }
            FrameHeader { kind: FrameKind::Elsewhere, length } => {
                let message = self.lane.inbound.message(length).await.map_err(failed)?;
                let v1::BlobElsewhere { url } = decoded(message)?;
                self.lanes.rest(self.lane);
                Ok(FetchedBlob::Elsewhere(parse("URL of a blob", &url)?))
            }
            FrameHeader { kind: FrameKind::Answer, length } if accepts_size => {
                let message = self.lane.inbound.message(length).await.map_err(failed)?;
                self.lanes.rest(self.lane);
                Ok(FetchedBlob::Segmented(decoded::<v1::StatBlobResponse>(message)?.into()))
            }
            header => Err(self.refused(header, "the header of a blob").await),
        }
    }

    /// Returns the next bytes, and the reader for the rest: `None` when the blob is complete.
    async fn next(mut self) -> Result<(BlobPiece, Option<Self>)> {
        while self.left == 0 {
            match self.header().await? {
                FrameHeader { kind: FrameKind::Data, length } if length as u64 <= self.missing => {
                    self.left = length
                }
                FrameHeader { kind: FrameKind::Data, .. } => {
                    return Err(RegistryError::internal("received more bytes than requested"));
                }
                header => return Err(self.refused(header, "data").await),
            }
        }
        let piece = self
            .lane
            .inbound
            .some(self.left, self.missing, self.lanes.pipes())
            .await
            .map_err(failed)?;
        // The piece is never longer than `left`, so its length fits.
        self.left -= piece.length() as usize;
        self.missing -= piece.length();
        Ok((piece, self.unless_complete()))
    }

    /// Returns the reader if bytes are missing. Otherwise the lane becomes idle.
    fn unless_complete(self) -> Option<Self> {
        if self.missing > 0 {
            return Some(self);
        }
        self.lanes.rest(self.lane);
        None
    }

    /// Returns the next header that is not a heartbeat.
    async fn header(&mut self) -> Result<FrameHeader> {
        loop {
            match self.lane.inbound.header(self.missing).await.map_err(failed)? {
                FrameHeader { kind: FrameKind::Alive, .. } => {}
                header => return Ok(header),
            }
        }
    }

    /// Returns the error for a frame that is not the `expected` one.
    async fn refused(mut self, header: FrameHeader, expected: &'static str) -> RegistryError {
        if header.kind != FrameKind::Refused {
            return MalformedMessage::Order { expected }.into();
        }
        let refused = async {
            let bytes = self.lane.inbound.message(header.length).await.map_err(failed)?;
            decoded(bytes).map(status::from_details)
        };
        match refused.await {
            Ok(refusal) => {
                self.lanes.rest(self.lane);
                status::error(&refusal)
            }
            Err(error) => error,
        }
    }
}

/// Reads the next piece of a blob, unless the blob is complete.
async fn piece(reading: Option<LaneResponse>) -> Result<Option<(BlobPiece, Option<LaneResponse>)>> {
    let Some(reading) = reading else {
        return Ok(None);
    };
    timeout(READ_IDLE_MAX, reading.next())
        .await
        .unwrap_or_else(|_| Err(status::overdue(READ_IDLE_MAX)))
        .map(Some)
}

/// Returns the error for a lane that broke.
pub(super) fn failed(error: io::Error) -> RegistryError {
    match error.kind() {
        io::ErrorKind::TimedOut => status::overdue(SILENCE_MAX),
        io::ErrorKind::InvalidData => RegistryError::internal(error),
        _ => status::lost(&error),
    }
}

fn decoded<M: prost::Message + Default>(bytes: Bytes) -> Result<M> {
    M::decode(bytes).map_err(|source| {
        MalformedMessage::Invalid { field: "message of a lane", source: Box::new(source) }.into()
    })
}
