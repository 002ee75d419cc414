//! Decides which connections are served. A server accepts more than it has slots for, because only
//! a request shows whether its connection is a health check, or whose it is.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{sync::OnceCell, time::sleep};
use zot_runtime::fairness::{FairLimits, FairPermit, FairSemaphore, QueueFull, RequestFlow};

use super::ServerOptions;

const SLOTS: &str = "connections";
/// The longest wait for a slot.
const WAIT_MAX: Duration = Duration::from_secs(5 * 60);

/// The slots of a server. Clones share them.
#[derive(Clone)]
pub(super) struct ServerSlots {
    /// A connection keeps one of these until it closes.
    slots: FairSemaphore,
    /// One of these serves one request. All are reserved for tenants that hold few of them.
    spares: FairSemaphore,
    /// A connection that has read a large body keeps its buffer, and one of these, until it closes.
    read_buffers: FairSemaphore,
}

/// The claim of one connection to a slot.
pub(super) struct ConnectionSlot {
    server: ServerSlots,
    permit: OnceCell<FairPermit>,
    read_buffer: OnceCell<FairPermit>,
    /// The number of its [`ExtraRequest`]s.
    extra_requests: Arc<AtomicUsize>,
}

/// A request that found no free slot: it waits, or has waited.
pub(super) struct ExtraRequest {
    count: Arc<AtomicUsize>,
    spare: Option<FairPermit>,
}

impl ServerSlots {
    pub(super) fn new(options: &ServerOptions) -> Self {
        let slots =
            FairLimits::new(options.connections_max).queuing(options.waiting_connections_max);
        let spares = FairLimits::new(options.spare_slots()).reserving(usize::MAX);
        let buffers = FairLimits::new(options.read_buffers()).reserving(options.read_buffers() / 8);
        Self {
            slots: FairSemaphore::new(SLOTS, slots),
            spares: FairSemaphore::new("spare_connections", spares),
            read_buffers: FairSemaphore::new("read_buffers", buffers),
        }
    }
}

impl ConnectionSlot {
    pub(super) fn new(server: ServerSlots) -> Self {
        let (permit, read_buffer, extra_requests) = Default::default();
        Self { server, permit, read_buffer, extra_requests }
    }

    /// Returns whether the connection has a slot, after taking a free one if necessary.
    pub(super) fn try_acquire(&self, flow: RequestFlow) -> bool {
        try_fill(&self.permit, &self.server.slots, flow)
    }

    /// Returns whether the connection may stay open with a large read buffer.
    pub(super) fn try_keep_read_buffer(&self, flow: RequestFlow) -> bool {
        try_fill(&self.read_buffer, &self.server.read_buffers, flow)
    }

    /// Waits for a slot for the connection, or a spare one for this request.
    pub(super) async fn acquire(&self, flow: RequestFlow) -> Result<ExtraRequest, QueueFull> {
        let ServerSlots { slots, spares, .. } = &self.server;
        self.extra_requests.fetch_add(1, Relaxed);
        let mut request = ExtraRequest { count: Arc::clone(&self.extra_requests), spare: None };
        request.spare = tokio::select! {
            biased;
            spare = spares.acquire_for(flow, 1) => Some(spare?),
            // The streams of an HTTP/2 connection share one place in the queue.
            slot = self.permit.get_or_try_init(|| slots.acquire_for(flow, 1)) => slot.map(|_| None)?,
            () = sleep(WAIT_MAX) => return Err(QueueFull { resource: SLOTS }),
        };
        Ok(request)
    }

    /// Returns whether the connection has a slot of either kind, or waits for one.
    pub(super) fn is_claimed(&self) -> bool {
        self.permit.initialized() || self.extra_requests.load(Relaxed) > 0
    }
}

/// Returns whether `held` has a permit, after taking a free one if necessary.
fn try_fill(held: &OnceCell<FairPermit>, permits: &FairSemaphore, flow: RequestFlow) -> bool {
    held.initialized() || permits.try_acquire_for(flow, 1).is_some_and(|it| held.set(it).is_ok())
}

impl Drop for ExtraRequest {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Relaxed);
    }
}
