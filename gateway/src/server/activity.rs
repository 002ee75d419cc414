//! Records the activity on a connection and judges whether it has waited too long. Requests only
//! record times; one coarse timer per connection judges them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use zot_runtime::fairness::FlowKey;
use zot_timing::milliseconds;

use super::{ServerOptions, slots::ConnectionSlot};

/// Milliseconds since the connection was accepted, plus one: 0 stands for "never".
pub(super) type Moment = u64;

/// A pause in a request body that is no stall yet: clients compress layers while they send them.
const BODY_PAUSE_MAX_MS: Moment = 5000;

/// The recorded activity of one connection.
pub(super) struct ConnectionActivity {
    accepted: Instant,
    /// Whether requests share the connection (HTTP/2). Then bytes may arrive that belong to no
    /// request.
    shared: AtomicBool,
    in_flight: AtomicUsize,
    served: AtomicBool,
    idle_since: AtomicU64,
    head_since: AtomicU64,
    /// Since when the socket takes no more bytes.
    blocked_since: AtomicU64,
    /// Whether the next response is the last one.
    retiring: AtomicBool,
    /// The tenant of the last request, and before that the peer's address.
    tenant: AtomicU64,
    /// Responses in progress. Each has the moment since when the client has been slow to take more,
    /// or 0.
    responses: Mutex<Vec<Arc<AtomicU64>>>,
    /// The same for the bodies of requests in progress, whose clients may be slow to send more.
    bodies: Mutex<Vec<Arc<AtomicU64>>>,
    /// Cancelled when the connection has to end after the requests in progress.
    ends: CancellationToken,
    pub(super) slot: ConnectionSlot,
}

/// What a connection is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConnectionUse {
    /// It has been open for this time, without a complete request.
    Silent(Duration),
    /// It has had no further request for this time.
    Idle(Duration),
    /// Its client has read nothing, or sent hardly any of a body, for this time.
    Stalled(Duration),
    /// It has a request in progress.
    Busy,
    /// It has no slot, and has been busy for at most this time without asking for one, for example
    /// with a login.
    Unidentified(Duration),
}

impl ConnectionUse {
    /// Returns the name in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Silent(_) | Self::Idle(_) => "idle",
            Self::Stalled(_) => "stalled",
            Self::Busy | Self::Unidentified(_) => "busy",
        }
    }
}

/// The treatment of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeoutDecision {
    /// Judge it again after this time at the latest.
    Wait(Duration),
    /// Close it: it has been idle too long.
    Close,
    /// Cut it, for this reason: the client stalls.
    Cut(&'static str),
}

impl ConnectionActivity {
    /// Begins a connection that has to end when `ends` is cancelled.
    pub(super) fn until(ends: CancellationToken, slot: ConnectionSlot) -> Self {
        Self {
            accepted: Instant::now(),
            shared: AtomicBool::new(false),
            in_flight: AtomicUsize::new(0),
            served: AtomicBool::new(false),
            idle_since: AtomicU64::new(0),
            head_since: AtomicU64::new(0),
            blocked_since: AtomicU64::new(0),
            retiring: AtomicBool::new(false),
            tenant: AtomicU64::new(0),
            responses: Mutex::default(),
            bodies: Mutex::default(),
            ends,
            slot,
        }
    }

    /// When the connection was accepted.
    pub(super) fn accepted(&self) -> Instant {
        self.accepted
    }

    /// Ends the connection after the requests in progress.
    pub(super) fn end(&self) {
        self.ends.cancel();
    }

    /// Waits until the connection has to end.
    pub(super) async fn ending(&self) {
        self.ends.cancelled().await;
    }

    pub(super) fn now(&self) -> Moment {
        milliseconds(self.accepted.elapsed()).saturating_add(1)
    }

    /// Marks the connection as shared by requests.
    pub(super) fn share(&self) {
        self.shared.store(true, Relaxed);
    }

    pub(super) fn is_shared(&self) -> bool {
        self.shared.load(Relaxed)
    }

    pub(super) fn tenant(&self) -> FlowKey {
        FlowKey(self.tenant.load(Relaxed))
    }

    /// Counts the connection towards a tenant.
    pub(super) fn assign(&self, tenant: FlowKey) {
        self.tenant.store(tenant.0, Relaxed);
    }

    /// Records an attempt to write.
    pub(super) fn wrote(&self, is_blocked: bool) {
        match (is_blocked, self.blocked_since.load(Relaxed)) {
            (true, 0) => self.blocked_since.store(self.now(), Relaxed),
            (false, 1..) => {
                // The end of a response is written after its request has ended.
                self.idle_since.store(self.now(), Relaxed);
                self.blocked_since.store(0, Relaxed);
            }
            _ => {}
        }
    }

    /// Ends the connection with its next response. That tells the client, which so loses no request.
    pub(super) fn retire(&self) {
        self.retiring.store(true, Relaxed);
    }

    pub(super) fn is_retiring(&self) -> bool {
        self.retiring.load(Relaxed)
    }

    pub(super) fn usage(&self) -> ConnectionUse {
        self.usage_at(self.now())
    }

    fn usage_at(&self, now: Moment) -> ConnectionUse {
        let since = |moment: Moment| Duration::from_millis(now.saturating_sub(moment));
        match (self.blocked_since.load(Relaxed), self.in_flight.load(Relaxed)) {
            (0, 0) if !self.served.load(Relaxed) => ConnectionUse::Silent(since(0)),
            (0, 0) => ConnectionUse::Idle(since(self.idle_since.load(Relaxed))),
            (0, in_flight) => match self.requests_stalled_since(in_flight) {
                0 if self.slot.is_claimed() => ConnectionUse::Busy,
                0 => ConnectionUse::Unidentified(since(self.idle_since.load(Relaxed))),
                stalled => ConnectionUse::Stalled(since(stalled)),
            },
            (blocked, _) => ConnectionUse::Stalled(since(blocked)),
        }
    }

    /// Returns from when on all requests count as stalled, in either direction.
    fn requests_stalled_since(&self, in_flight: usize) -> Moment {
        let bodies = self.bodies.lock();
        let waits = || bodies.iter().map(|waiting| waiting.load(Relaxed)).filter(|it| *it != 0);
        let sending = waits().max().map_or(0, |since| since + BODY_PAUSE_MAX_MS);
        match in_flight.saturating_sub(waits().count()) {
            0 => sending,
            others => match self.streams_stalled_since(others) {
                0 => 0,
                reading => reading.max(sending),
            },
        }
    }

    /// Returns since when all requests of a shared connection wait for the client. Requests that go
    /// on may belong to other clients, behind a proxy.
    fn streams_stalled_since(&self, in_flight: usize) -> Moment {
        let responses = self.responses.lock();
        let moments = || responses.iter().map(|waiting| waiting.load(Relaxed));
        let all_stall = responses.len() >= in_flight && moments().all(|since| since != 0);
        moments().max().filter(|_| all_stall && self.is_shared()).unwrap_or(0)
    }

    /// Records that bytes arrived.
    pub(super) fn received(&self) {
        if self.in_flight.load(Relaxed) == 0 && self.head_since.load(Relaxed) == 0 {
            self.head_since.store(self.now(), Relaxed);
        }
    }

    /// Records that a request began.
    pub(super) fn began(&self) {
        self.in_flight.fetch_add(1, Relaxed);
        self.served.store(true, Relaxed);
    }

    /// Records that a request ended.
    pub(super) fn ended(&self) {
        self.head_since.store(0, Relaxed);
        self.idle_since.store(self.now(), Relaxed);
        self.in_flight.fetch_sub(1, Relaxed);
    }

    /// Starts to watch a response with several pieces.
    pub(super) fn watch(&self) -> Arc<AtomicU64> {
        let waiting = Arc::new(AtomicU64::new(self.now()));
        self.responses.lock().push(Arc::clone(&waiting));
        waiting
    }

    /// Records that a piece was handed over. The client's time to take it begins.
    pub(super) fn handed_over(&self, waiting: &AtomicU64) {
        waiting.store(self.now(), Relaxed);
    }

    /// Stops watching a response.
    pub(super) fn unwatch(&self, waiting: &Arc<AtomicU64>) {
        self.responses.lock().retain(|other| !Arc::ptr_eq(other, waiting));
    }

    /// Starts to watch the body of a request.
    pub(super) fn watch_body(&self) -> Arc<AtomicU64> {
        let waiting = Arc::default();
        self.bodies.lock().push(Arc::clone(&waiting));
        waiting
    }

    /// Stops watching the body of a request.
    pub(super) fn unwatch_body(&self, waiting: &Arc<AtomicU64>) {
        self.bodies.lock().retain(|other| !Arc::ptr_eq(other, waiting));
    }

    /// Judges the connection.
    pub(super) fn verdict(&self, options: &ServerOptions) -> TimeoutDecision {
        self.verdict_at(self.now(), options)
    }

    fn verdict_at(&self, now: Moment, options: &ServerOptions) -> TimeoutDecision {
        let lasted = |since: Moment, limit: Duration| {
            since != 0 && u128::from(now.saturating_sub(since)) >= limit.as_millis()
        };
        if !self.served.load(Relaxed) && lasted(1, options.header_read_timeout) {
            return TimeoutDecision::Cut("the client sent no request");
        }
        let in_flight = self.in_flight.load(Relaxed);
        if in_flight > 0 {
            // A response alone on its connection moves with every write, and `ProgressIo` limits
            // the time between writes. A slow client may take longer for a whole piece.
            if lasted(self.streams_stalled_since(in_flight), options.write_progress) {
                return TimeoutDecision::Cut("the client does not read the response");
            }
        } else if !self.shared.load(Relaxed)
            && lasted(self.head_since.load(Relaxed), options.header_read_timeout)
        {
            return TimeoutDecision::Cut("the client did not finish sending the request headers");
        } else if lasted(self.idle_since.load(Relaxed), options.keep_alive_timeout) {
            return TimeoutDecision::Close;
        }
        TimeoutDecision::Wait(shortest(options))
    }
}

/// The time until the next judgement. No wait that begins now can exceed its limit before.
fn shortest(options: &ServerOptions) -> Duration {
    options
        .header_read_timeout
        .min(options.keep_alive_timeout)
        .min(options.write_progress)
        .max(Duration::from_millis(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::slots::ServerSlots;

    fn new() -> ConnectionActivity {
        let slot = ConnectionSlot::new(ServerSlots::new(&options()));
        ConnectionActivity::until(CancellationToken::new(), slot)
    }

    fn options() -> ServerOptions {
        ServerOptions {
            header_read_timeout: Duration::from_millis(10),
            keep_alive_timeout: Duration::from_millis(100),
            write_progress: Duration::from_millis(50),
            ..ServerOptions::default()
        }
    }

    const WAIT: TimeoutDecision = TimeoutDecision::Wait(Duration::from_millis(10));

    fn at(activity: &ConnectionActivity, moment: Moment) -> TimeoutDecision {
        activity.verdict_at(moment, &options())
    }

    #[test]
    fn a_connection_must_bring_a_request_soon() {
        let activity = new();
        assert_eq!(at(&activity, 10), WAIT);
        assert_eq!(at(&activity, 11), TimeoutDecision::Cut("the client sent no request"));
        activity.received();
        assert!(matches!(at(&activity, 20), TimeoutDecision::Cut(_)));
    }

    #[test]
    fn a_request_may_take_its_time() {
        let activity = new();
        activity.began();
        assert_eq!(at(&activity, 1_000_000), WAIT);
    }

    #[test]
    fn a_connection_stalls_if_all_its_requests_wait_for_their_client() {
        let activity = new();
        let is_stalled = || matches!(activity.usage_at(60_000), ConnectionUse::Stalled(_));
        activity.share();
        activity.began();
        let body = activity.watch_body();
        assert!(!is_stalled(), "nothing reads the body");
        body.store(1000, Relaxed);
        assert_eq!(activity.usage_at(9000), ConnectionUse::Stalled(Duration::from_secs(3)));
        activity.began();
        assert!(!is_stalled(), "another request goes on");
        activity.watch();
        assert!(is_stalled());
    }

    #[test]
    fn an_idle_connection_is_closed_in_peace() {
        let activity = new();
        activity.began();
        activity.ended();
        let idle = activity.idle_since.load(Relaxed);
        assert_eq!(at(&activity, idle + 99), WAIT);
        assert_eq!(at(&activity, idle + 100), TimeoutDecision::Close);
    }

    #[test]
    fn a_head_that_does_not_end_is_cut() {
        let activity = new();
        activity.began();
        activity.ended();
        activity.received();
        let head = activity.head_since.load(Relaxed);
        assert_eq!(at(&activity, head + 9), WAIT);
        assert!(matches!(at(&activity, head + 10), TimeoutDecision::Cut(_)));
        activity.share();
        assert_eq!(at(&activity, head + 10), WAIT);
    }

    #[test]
    fn a_response_that_is_not_taken_does_not_end_other_requests() {
        let activity = new();
        activity.share();
        activity.began();
        let stalled = activity.watch();
        activity.began();
        assert_eq!(at(&activity, 1_000_000), WAIT, "an upload goes on");
        let moves = activity.watch();
        moves.store(0, Relaxed);
        assert_eq!(at(&activity, 1_000_000), WAIT, "a download goes on");
        activity.unwatch(&moves);
        activity.ended();
        assert!(
            stalled.load(Relaxed) > 0
                && matches!(at(&activity, 1_000_000), TimeoutDecision::Cut(_))
        );
    }

    #[test]
    fn a_response_that_is_not_taken_is_cut_if_others_could_share_the_connection() {
        let activity = new();
        activity.began();
        let waiting = activity.watch();
        let since = waiting.load(Relaxed);
        assert_eq!(at(&activity, since + 1000), WAIT);
        activity.share();
        assert_eq!(at(&activity, since + 49), WAIT);
        assert!(matches!(at(&activity, since + 50), TimeoutDecision::Cut(_)));
        waiting.store(0, Relaxed);
        assert_eq!(at(&activity, since + 1000), WAIT);
        activity.handed_over(&waiting);
        assert!(matches!(at(&activity, since + 1000), TimeoutDecision::Cut(_)));
        activity.unwatch(&waiting);
        assert_eq!(at(&activity, since + 1000), WAIT);
    }
}
