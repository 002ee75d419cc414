//! A semaphore that serves flows in turn.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};
use zot_macros::boxed;

use super::{
    flow::{FlowClass, FlowKey, RequestFlow},
    joined::JoinedFlows,
    metrics::{MeasuredWait, REJECTED},
    queue::{FairQueue, QueueTicket, TicketCounter, WaiterQueue as _},
};

/// The default limit on waiters. It exceeds the default limit on a gateway's connections.
const WAITERS_MAX: usize = 16_384;
/// How long a tenant must have been alone to borrow the reserve.
const ALONE_FOR: Duration = Duration::from_secs(2);

/// The size of a [`FairSemaphore`].
#[derive(Debug, Clone, Copy)]
pub struct FairLimits {
    units: usize,
    reserved_units: usize,
    lends_reserve: bool,
    waiters_max: usize,
}

impl FairLimits {
    /// Allows `units` at a time, and at least one.
    pub fn new(units: usize) -> Self {
        let units = units.max(1);
        Self { units, reserved_units: 0, lends_reserve: false, waiters_max: WAITERS_MAX }
    }

    /// Reserves some of the units for tenants that hold fewer units than the reserve has left. They
    /// need not wait then, however long a large tenant keeps its permits.
    pub fn reserving(self, units: usize) -> Self {
        Self { reserved_units: units.min(self.units - 1), ..self }
    }

    /// Lets a lone tenant use the reserve too. This suits permits that return soon.
    pub fn lending_reserve(self) -> Self {
        Self { lends_reserve: true, ..self }
    }

    /// Limits the waiters. One more displaces the newest waiter of the longest queue.
    pub fn queuing(self, waiters_max: usize) -> Self {
        Self { waiters_max, ..self }
    }
}

/// Too many calls wait for a resource, and the caller's queue is the longest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many requests are waiting in the queue `{resource}`; send fewer at a time")]
pub struct QueueFull {
    /// The name of the semaphore.
    pub resource: &'static str,
}

/// Shares the units of a resource between flows. Clones share them.
#[derive(Clone)]
pub struct FairSemaphore(Arc<SharedSemaphore>);

struct SharedSemaphore {
    resource: &'static str,
    state: Mutex<SemaphoreState>,
}

struct SemaphoreState {
    limits: FairLimits,
    /// The units in use, by [`UnitSource`].
    used: [usize; 2],
    /// The units in use, by tenant.
    held: BTreeMap<FlowKey, usize>,
    /// The tenant that asked last, and since when no other one has.
    latest: Option<(FlowKey, Option<Instant>)>,
    queue: FairQueue<oneshot::Sender<UnitSource>>,
    tickets: TicketCounter,
}

#[derive(Debug, Clone, Copy)]
enum UnitSource {
    Common,
    Reserve,
}

/// Units of a [`FairSemaphore`], until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct FairPermit {
    semaphore: FairSemaphore,
    tenant: FlowKey,
    units: usize,
    source: UnitSource,
}

/// A place in the queue. Dropping it also returns units that were granted but not collected.
struct QueuePlace<'a> {
    semaphore: &'a FairSemaphore,
    ticket: QueueTicket,
    granted: oneshot::Receiver<UnitSource>,
}

impl FairSemaphore {
    /// Creates a semaphore. `resource` is its label in metrics.
    pub fn new(resource: &'static str, limits: FairLimits) -> Self {
        let (used, held, latest, queue, tickets) = Default::default();
        let state = Mutex::new(SemaphoreState { limits, used, held, latest, queue, tickets });
        Self(Arc::new(SharedSemaphore { resource, state }))
    }

    /// Waits for one unit, in the current flow.
    pub async fn acquire(&self) -> Result<FairPermit, QueueFull> {
        self.acquire_for(RequestFlow::current(), 1).await
    }

    /// Waits for units. It is safe to cancel. More units than exist are granted when none is in use.
    pub async fn acquire_for(
        &self,
        flow: RequestFlow,
        units: usize,
    ) -> Result<FairPermit, QueueFull> {
        match self.try_acquire_for(flow, units) {
            Some(permit) => Ok(permit),
            None => self.wait(flow, units).await,
        }
    }

    /// Takes units, unless the flow would have to wait for them.
    pub fn try_acquire_for(&self, flow: RequestFlow, units: usize) -> Option<FairPermit> {
        let mut state = self.0.state.lock();
        state.note_tenant(flow);
        let source = if state.queue.len() == 0 && state.fits_common(units) {
            UnitSource::Common
        } else if state.fits_reserve(flow, units) {
            UnitSource::Reserve
        } else {
            return None;
        };
        state.take(flow.tenant, units, source);
        Some(FairPermit { semaphore: self.clone(), tenant: flow.tenant, units, source })
    }

    #[boxed]
    async fn wait(&self, flow: RequestFlow, units: usize) -> Result<FairPermit, QueueFull> {
        let resource = self.0.resource;
        let _measured = MeasuredWait::begin(resource, flow.class);
        let granted = match JoinedFlows::current() {
            None => self.wait_in_queue(flow, units).await,
            Some(joined) => self.wait_in_queues(flow, &joined, units).await,
        };
        // Adding 0 creates the counter, so that alerts see its first increase.
        REJECTED.add([resource], granted.is_none().into());
        granted.ok_or(QueueFull { resource })
    }

    async fn wait_in_queue(&self, flow: RequestFlow, units: usize) -> Option<FairPermit> {
        let (sender, granted) = oneshot::channel();
        let ticket = self.0.state.lock().enqueue(flow, units, sender);
        let mut place = QueuePlace { semaphore: self, ticket, granted };
        let source = (&mut place.granted).await.ok()?;
        Some(FairPermit { semaphore: self.clone(), tenant: flow.tenant, units, source })
    }

    /// Waits for the first turn of any flow that needs the work.
    async fn wait_in_queues(
        &self,
        flow: RequestFlow,
        joined: &JoinedFlows,
        units: usize,
    ) -> Option<FairPermit> {
        let mut places = FuturesUnordered::from_iter([self.wait_in_queue(flow, units)]);
        let mut others = 0;
        loop {
            tokio::select! {
                biased;
                other = joined.next_after(others) => {
                    places.push(self.wait_in_queue(other, units));
                    others += 1;
                }
                granted = places.next() => {
                    if let Some(permit) = granted? {
                        return Some(permit);
                    }
                }
            }
        }
    }

    /// Changes the limits. Permits beyond them stay valid.
    pub fn resize(&self, limits: FairLimits) {
        let mut state = self.0.state.lock();
        state.limits = limits;
        state.serve();
    }

    /// Returns the number of units, including the reserve.
    pub fn capacity(&self) -> usize {
        self.0.state.lock().limits.units
    }

    /// Returns the units in use.
    pub fn used(&self) -> usize {
        self.0.state.lock().used.iter().sum()
    }

    /// Returns the units that a tenant uses.
    pub fn held_by(&self, tenant: FlowKey) -> usize {
        self.0.state.lock().held_by(tenant)
    }

    /// Returns the number of waiters.
    pub fn waiting(&self) -> usize {
        self.0.state.lock().queue.len()
    }
}

impl SemaphoreState {
    fn held_by(&self, tenant: FlowKey) -> usize {
        self.held.get(&tenant).copied().unwrap_or(0)
    }

    fn note_tenant(&mut self, flow: RequestFlow) {
        if self.limits.lends_reserve
            && flow.is_of_client()
            && self.latest.is_none_or(|(tenant, _)| tenant != flow.tenant)
        {
            self.latest = Some((flow.tenant, self.latest.map(|_| Instant::now())));
        }
    }

    fn is_reserve_lent(&self) -> bool {
        let since = self.latest.and_then(|(_, since)| since);
        self.limits.lends_reserve && since.is_none_or(|since| since.elapsed() >= ALONE_FOR)
    }

    fn fits_common(&self, units: usize) -> bool {
        let used = self.used[UnitSource::Common as usize];
        used == 0 || used.saturating_add(units) <= self.limits.units - self.limits.reserved_units
    }

    fn reserve_left(&self) -> usize {
        self.limits.reserved_units.saturating_sub(self.used[UnitSource::Reserve as usize])
    }

    fn fits_reserve(&self, flow: RequestFlow, units: usize) -> bool {
        let left = self.reserve_left();
        let is_entitled = || match flow.class {
            FlowClass::Exempt => true,
            FlowClass::Background => false,
            _ => self.held_by(flow.tenant) < left,
        };
        units <= left && (is_entitled() || self.is_reserve_lent())
    }

    fn take(&mut self, tenant: FlowKey, units: usize, source: UnitSource) {
        if units > 0 {
            self.used[source as usize] += units;
            *self.held.entry(tenant).or_default() += units;
        }
    }

    fn release(&mut self, tenant: FlowKey, units: usize, source: UnitSource) {
        self.used[source as usize] -= units;
        if let Some(held) = self.held.get_mut(&tenant) {
            *held -= units;
            if *held == 0 {
                self.held.remove(&tenant);
            }
        }
        self.serve();
    }

    fn enqueue(
        &mut self,
        flow: RequestFlow,
        units: usize,
        sender: oneshot::Sender<UnitSource>,
    ) -> QueueTicket {
        let ticket = self.tickets.issue(flow, units);
        self.queue.insert(ticket, sender);
        self.serve();
        if self.queue.len() > self.limits.waiters_max
            && let Some(rejected) = self.queue.last_of_longest()
        {
            self.queue.remove(&rejected, false);
            self.serve();
        }
        ticket
    }

    /// Grants the free units to waiters.
    fn serve(&mut self) {
        while let Some((ticket, source)) = self.next_grant() {
            if self.queue.remove(&ticket, true).is_some_and(|waiter| waiter.send(source).is_ok()) {
                self.take(ticket.flow.tenant, ticket.units, source);
            }
        }
    }

    fn next_grant(&self) -> Option<(QueueTicket, UnitSource)> {
        let first = self.queue.first()?;
        if self.fits_common(first.units) {
            return Some((first, UnitSource::Common));
        }
        if self.reserve_left() == 0 {
            return None;
        }
        let entitled = self.queue.firsts().find(|it| self.fits_reserve(it.flow, it.units))?;
        Some((entitled, UnitSource::Reserve))
    }
}

impl FairPermit {
    /// Returns the number of units.
    pub fn units(&self) -> usize {
        self.units
    }

    /// Moves up to `units` into a new permit.
    pub fn split(&mut self, units: usize) -> Self {
        let units = units.min(self.units);
        self.units -= units;
        Self { semaphore: self.semaphore.clone(), units, ..*self }
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        self.semaphore.0.state.lock().release(self.tenant, self.units, self.source);
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        let (shared, QueueTicket { flow, units, .. }) = (&self.semaphore.0, self.ticket);
        let mut state = shared.state.lock();
        match self.granted.try_recv() {
            Ok(source) => state.release(flow.tenant, units, source),
            Err(oneshot::error::TryRecvError::Empty) => {
                state.queue.remove(&self.ticket, false);
                state.serve();
            }
            Err(oneshot::error::TryRecvError::Closed) => {}
        }
    }
}

impl fmt::Debug for FairSemaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FairSemaphore").field(&self.0.resource).finish()
    }
}
