//! Shares the gRPC streams to a node. HTTP/2 would let further calls wait in the order of arrival,
//! and pings and leases behind them.

use std::time::Duration;

use tokio::time::timeout;
use zot_contract::{RegistryError, Result};
use zot_runtime::fairness::{FairLimits, FairPermit, FairSemaphore, FlowClass, RequestFlow};

use crate::transport::STREAMS_MAX;

/// The streams for requests. The others stay free for exempt calls.
const SHARED_STREAMS: usize = STREAMS_MAX as usize * 7 / 10;
/// The part of them that only small tenants get.
const RESERVED_STREAMS: usize = 128;
/// The longest wait for a stream. containerd waits 30 s for a response.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Limits the calls that wait for a node's response. Clones share the limit.
#[derive(Clone)]
pub(super) struct StreamLimit(FairSemaphore);

impl StreamLimit {
    pub(super) fn new(connections: usize) -> Self {
        let limits = FairLimits::new(connections * SHARED_STREAMS).reserving(RESERVED_STREAMS);
        Self(FairSemaphore::new("node_calls", limits))
    }

    /// Waits for a stream, unless the call is exempt. Its error causes no failover.
    pub(super) async fn acquire(&self, deadline: Duration) -> Result<Option<FairPermit>> {
        if RequestFlow::current().class == FlowClass::Exempt {
            return Ok(None);
        }
        match timeout(deadline.min(WAIT_MAX), self.0.acquire()).await {
            Ok(permit) => permit.map(Some).map_err(RegistryError::overloaded),
            Err(_) => {
                Err(RegistryError::overloaded("timed out in the queue for an overloaded node"))
            }
        }
    }
}
