//! One request and its response on a connection, as hyper sees them.

use std::{
    pin::Pin,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, Version, header::CONNECTION};
use http_body::{Body as _, Frame, SizeHint};
use hyper::body::Incoming;
use zot_auth::ClientPeer;
use zot_contract::BoxError;
use zot_runtime::fairness::{QueueFull, RequestFlow};

use super::{
    activity::ConnectionActivity, slots::ExtraRequest, watched_request_body::WatchedRequestBody,
};
use crate::{
    guarded_bytes::guarded,
    http::{ConnectionAdmission, Gateway, Health, LoggedBody},
    transfers::SMALL_BYTES_MAX,
    zero_copy_queue::ZeroCopyQueue,
};

/// How long a connection lasts at least that was made while this gateway reached no node.
const CONNECT_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// Serves one request, on a connection that may have an outlet.
pub(super) async fn serve_request(
    gateway: Arc<Gateway>,
    peer: Arc<ClientPeer>,
    outlet: Option<ZeroCopyQueue>,
    mut exchange: InFlightRequest,
    request: Request<Incoming>,
) -> Response<MonitoredBody> {
    let version = request.version();
    // hyper never shrinks the read buffer of an idle HTTP/1.1 connection.
    let grows_buffer = version < Version::HTTP_2
        && request.body().size_hint().exact().is_none_or(|bytes| bytes > SMALL_BYTES_MAX as u64);
    let request = request.map(|body| exchange.watch_body(body));
    let mut response = gateway.respond(peer, outlet, &exchange, request).await;
    if exchange.activity.is_retiring()
        || grows_buffer
            && !exchange
                .activity
                .slot
                .try_keep_read_buffer(RequestFlow::of_tenant(exchange.activity.tenant()))
        || response.status() == StatusCode::SERVICE_UNAVAILABLE
            && is_better_elsewhere(gateway.health(), exchange.activity.accepted())
    {
        if version < Version::HTTP_2 {
            // Ending it at once would reset a client that still sends, and destroy this response.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        } else {
            exchange.activity.end();
        }
    }
    response.map(|body| MonitoredBody { body, waiting: None, unsent: Weak::new(), exchange })
}

/// Returns whether a client that connected at `accepted` should connect again, because this gateway
/// reaches no node and another one may. Each connection ends at most once for that, or every ten
/// seconds: if no gateway reaches a node, clients must not connect for each request.
fn is_better_elsewhere(health: &Health, accepted: Instant) -> bool {
    health
        .unsupplied_since()
        .is_some_and(|since| accepted < since || accepted.elapsed() > CONNECT_AGAIN_AFTER)
}

/// Marks the connection as busy while it lives.
pub(super) struct InFlightRequest {
    activity: Arc<ConnectionActivity>,
    extra: OnceLock<Box<ExtraRequest>>,
    /// The wait for its body, if it has one.
    body_wait: Option<Arc<AtomicU64>>,
}

impl InFlightRequest {
    pub(super) fn begin(activity: &Arc<ConnectionActivity>) -> Self {
        activity.began();
        Self { activity: Arc::clone(activity), extra: OnceLock::new(), body_wait: None }
    }

    fn watch_body(&mut self, body: Incoming) -> Body {
        if body.is_end_stream() {
            return Body::empty();
        }
        let waiting = self.body_wait.insert(self.activity.watch_body());
        Body::new(WatchedRequestBody::new(body, Arc::clone(&self.activity), Arc::clone(waiting)))
    }
}

impl ConnectionAdmission for InFlightRequest {
    fn admit(&self, is_exempt: bool) -> Option<BoxFuture<'_, Result<(), QueueFull>>> {
        let (Self { activity, extra, .. }, flow) = (self, RequestFlow::current());
        activity.assign(flow.tenant);
        if is_exempt || activity.slot.try_acquire(flow) || extra.get().is_some() {
            return None;
        }
        Some(Box::pin(async move {
            let admitted = activity.slot.acquire(flow).await.inspect_err(|_| activity.retire())?;
            extra.get_or_init(|| Box::new(admitted));
            Ok(())
        }))
    }
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        if let Some(waiting) = &self.body_wait {
            self.activity.unwatch_body(waiting);
        }
        self.activity.ended();
    }
}

/// The body of a response. It records since when the client has been slow to take more.
pub(super) struct MonitoredBody {
    body: LoggedBody,
    waiting: Option<Arc<AtomicU64>>,
    /// On a shared connection, each frame keeps this until it is sent.
    unsent: Weak<UnsentFrames>,
    exchange: InFlightRequest,
}

/// Ends the wait for the client when it is dropped.
struct UnsentFrames(Arc<AtomicU64>);

impl Drop for UnsentFrames {
    fn drop(&mut self) {
        self.0.store(0, Relaxed);
    }
}

impl MonitoredBody {
    fn hand_over(&mut self) {
        if self.body.is_end_stream() {
            return;
        }
        let activity = &self.exchange.activity;
        match &self.waiting {
            Some(waiting) => activity.handed_over(waiting),
            None => self.waiting = Some(activity.watch()),
        }
    }
}

impl http_body::Body for MonitoredBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let is_all_sent = self.unsent.strong_count() == 0;
        if let Some(waiting) = self.waiting.as_ref().filter(|_| is_all_sent) {
            waiting.store(0, Relaxed);
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let unsent = self.unsent.upgrade();
        self.hand_over();
        let Some(waiting) = self.waiting.as_ref().filter(|_| self.exchange.activity.is_shared())
        else {
            return Poll::Ready(frame);
        };
        let unsent = unsent.unwrap_or_else(|| Arc::new(UnsentFrames(Arc::clone(waiting))));
        self.unsent = Arc::downgrade(&unsent);
        Poll::Ready(frame).map_ok(|frame| frame.map_data(|bytes| guarded(bytes, unsent)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for MonitoredBody {
    fn drop(&mut self) {
        if let Some(waiting) = &self.waiting {
            self.exchange.activity.unwatch(waiting);
        }
    }
}
