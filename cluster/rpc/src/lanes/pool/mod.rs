//! The lanes to one process. Requests use idle lanes before they open new ones.

mod response;

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};
use zot_contract::{FetchedBlob, PipePool, Result};
use zot_proto::v1::{self, lane_request::Kind as Question};

use self::response::{LaneResponse, failed};
use super::{
    RESTS_MAX, SILENCE_MAX,
    connection::LaneConnection,
    frame::{FrameKind, HEADER_BYTES, MAGIC, MESSAGE_BYTES_MAX},
};
use crate::{status, transport::NodeDestination};

/// The most lanes to one process. When all are in use, requests go over gRPC.
const LANES_MAX: usize = 512;
/// The most idle lanes that are kept.
const RESTING_MAX: usize = 64;
/// How long requests go over gRPC after a process did not accept a lane.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// The lanes to one process. Clones share them.
#[derive(Clone)]
pub(crate) struct LanePool(Arc<SharedLanePool>);

struct SharedLanePool {
    destination: NodeDestination,
    free: Arc<Semaphore>,
    /// The idle lanes. Those that have been idle longest come first.
    resting: Mutex<VecDeque<IdleLane>>,
    avoided: Mutex<Option<Instant>>,
    pipes: PipePool,
}

struct IdleLane {
    lane: ClientLane,
    since: Instant,
}

/// A lane that one transfer uses.
struct ClientLane {
    inbound: LaneConnection,
    /// Counts the lane towards the limit until it is dropped.
    _permit: OwnedSemaphorePermit,
}

impl LanePool {
    /// Returns a pool for `destination`, without any lanes yet.
    pub(crate) fn new(destination: NodeDestination) -> Self {
        let free = Arc::new(Semaphore::new(LANES_MAX));
        Self(Arc::new(SharedLanePool {
            destination,
            free,
            resting: Mutex::default(),
            avoided: Mutex::default(),
            pipes: PipePool::default(),
        }))
    }

    /// Requests a blob or its URL over a lane. Returns `None` if there is no lane: the caller then
    /// uses gRPC.
    pub(crate) async fn read_blob(
        &self,
        asked: &v1::ReadBlobRequest,
    ) -> Option<Result<FetchedBlob>> {
        match self.request(Question::ReadBlob(asked.clone())).await? {
            Ok(response) => Some(response.blob(asked).await),
            Err(error) => Some(Err(error)),
        }
    }

    /// Sends a request that is not for a blob, and returns the response. Returns `None` if there is
    /// no lane, like `read_blob`.
    pub(crate) async fn send_request<M: Message + Default>(
        &self,
        question: Question,
    ) -> Option<Result<M>> {
        match self.request(question).await? {
            Ok(response) => Some(response.message().await),
            Err(error) => Some(Err(error)),
        }
    }

    /// Sends a request, and waits until the response begins.
    async fn request(&self, question: Question) -> Option<Result<LaneResponse>> {
        if self.is_avoided() {
            return None;
        }
        let is_blob = matches!(question, Question::ReadBlob(_));
        let request = v1::LaneRequest { kind: Some(question) };
        if request.encoded_len() > MESSAGE_BYTES_MAX {
            return None;
        }
        let mut bytes = BytesMut::with_capacity(MAGIC.len() + HEADER_BYTES + request.encoded_len());
        bytes.extend_from_slice(MAGIC);
        FrameKind::Request.put_message(&request, &mut bytes);
        let first = bytes.freeze();
        while let Some(mut lane) = self.rested() {
            match send_on_idle_lane(&mut lane.inbound, first.slice(MAGIC.len()..), is_blob).await {
                // The other end closed the idle lane. These requests only read, so that they can be
                // repeated.
                Err(error) if error.kind() != io::ErrorKind::TimedOut => {}
                begun => {
                    return Some(begun.map(|()| LaneResponse::new(lane, self)).map_err(failed));
                }
            }
        }
        let permit = Arc::clone(&self.0.free).try_acquire_owned().ok()?;
        let mut inbound = match self.0.destination.connect().await {
            Ok(connection) => LaneConnection::new(connection, SILENCE_MAX),
            Err(error) => return Some(Err(status::lost(&error))),
        };
        let begun = match greeted(&mut inbound, first).await {
            Err(error) if error.kind() != io::ErrorKind::TimedOut => {
                tracing::debug!(%error, "no lane to a node: falling back to gRPC");
                *self.0.avoided.lock() = Some(Instant::now());
                return None;
            }
            Err(overdue) => Err(overdue),
            Ok(()) => inbound.wait_for_response(is_blob).await,
        };
        Some(
            begun
                .map(|()| LaneResponse::new(ClientLane { inbound, _permit: permit }, self))
                .map_err(failed),
        )
    }

    /// The pipes in which the kernel holds the bytes of plain lanes.
    fn pipes(&self) -> &PipePool {
        &self.0.pipes
    }

    /// Takes back a lane after a transfer.
    fn rest(&self, lane: ClientLane) {
        let mut resting = self.0.resting.lock();
        while resting.len() >= RESTING_MAX || resting.front().is_some_and(|first| !first.is_fresh())
        {
            resting.pop_front();
        }
        resting.push_back(IdleLane { lane, since: Instant::now() });
    }

    /// Returns an idle lane that the other end has not closed.
    fn rested(&self) -> Option<ClientLane> {
        let mut resting = self.0.resting.lock();
        loop {
            let mut last = resting.pop_back()?;
            if last.is_fresh() && last.lane.inbound.is_quiet() {
                return Some(last.lane);
            }
        }
    }

    fn is_avoided(&self) -> bool {
        self.0.avoided.lock().is_some_and(|since| since.elapsed() < AVOIDED_FOR)
    }
}

impl IdleLane {
    fn is_fresh(&self) -> bool {
        self.since.elapsed() < RESTS_MAX
    }
}

/// Sends a request over an idle lane, and waits until the response begins.
async fn send_on_idle_lane(
    inbound: &mut LaneConnection,
    request: Bytes,
    is_blob: bool,
) -> io::Result<()> {
    timeout(SILENCE_MAX, inbound.write(request)).await??;
    inbound.wait_for_response(is_blob).await
}

/// Begins a lane with its first request, and waits until the other end begins it too.
async fn greeted(inbound: &mut LaneConnection, first: Bytes) -> io::Result<()> {
    let greeting = async {
        inbound.write(first).await?;
        inbound.message(MAGIC.len()).await
    };
    if timeout(SILENCE_MAX, greeting).await?? == MAGIC[..] {
        Ok(())
    } else {
        Err(io::Error::other("the peer uses a different protocol"))
    }
}
