//! Surrounds every request: its ID, trace and log entry, and the headers of every response.

use std::{
    any::Any,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{Arc, atomic::Ordering},
};

use axum::{
    extract::Request,
    http::{
        HeaderMap, HeaderValue, Method, StatusCode,
        header::{CACHE_CONTROL, CONNECTION, CONTENT_LENGTH},
        request::Parts,
    },
    response::Response,
};
use futures::FutureExt as _;
use http_body::Body as _;
use zot_auth::ClientPeer;
use zot_contract::{CallContext, CallSubject, RequestId, TraceParent};
use zot_runtime::telemetry::chain;
use zot_traces::RequestSpan;

use super::{
    ClientConnection, ConnectionAdmission, Gateway,
    error::HttpRefusal,
    header, pages,
    request::{body::RequestBody, forwarded},
    request_logger::{LoggedBody, RequestLogger},
    response::protect::protect,
};
use crate::zero_copy_queue::ZeroCopyQueue;

impl Gateway {
    /// Serves one request from `peer`, on a connection that may have an outlet. The request is
    /// logged when the body of the response has been sent or is dropped.
    pub(crate) async fn respond(
        self: &Arc<Self>,
        peer: Arc<ClientPeer>,
        outlet: Option<ZeroCopyQueue>,
        admission: &dyn ConnectionAdmission,
        request: Request,
    ) -> Response<LoggedBody> {
        let (head, body) = request.into_parts();
        let span = RequestSpan::begin(
            "request",
            head.headers.get(header::TRACE_PARENT).and_then(|value| value.to_str().ok()),
        );
        let trace = span
            .traceparent()
            .and_then(|parent| parent.parse().ok())
            .or_else(|| trace_parent(&head.headers));
        let cx = CallContext::new(CallSubject::Anonymous, self.ids.of(&head.headers))
            .traced(trace.clone());
        let head = Arc::new(head);
        let options = self.options.load_full();
        let peer = forwarded::client(peer, &head.headers, &options.trusted_proxies);
        let mut report = RequestLogger::begin(
            Arc::clone(&self.records),
            peer.address,
            cx.request.clone(),
            Arc::clone(&head),
        );
        let body = RequestBody::new(&head, body, options.body_progress);
        let continued = body.continued();
        report.waits_for(body.waited());
        let (request, flow) = (cx.request.clone(), report.tenant.login_flow());
        // Pinned first: each wrapper would otherwise copy its many kilobytes.
        let answered = {
            let routed = pin!(self.route_request(
                ClientConnection { peer: &peer, outlet, admission },
                cx,
                &head,
                body,
                &mut report,
            ));
            AssertUnwindSafe(flow.scope(span.cover(routed))).catch_unwind().await
        };
        report.belongs_to(trace.clone(), span);
        let mut response = match answered {
            Ok(Ok(response)) => response,
            Ok(Err(refusal)) => {
                report.refused(&refusal);
                let refused = refuse(refusal, (&request, trace.as_ref()), &head);
                match options.pages.as_ref().filter(|_| self.page(&head).is_some()) {
                    Some(pages) => {
                        pages::refused(pages, &head, &peer, refused.status(), report.user())
                    }
                    None => refused,
                }
            }
            Err(panic) => {
                refuse(self.panicked(&*panic, &request, &head), (&request, trace.as_ref()), &head)
            }
        };
        if head.method == Method::HEAD {
            drop_body(&mut response);
        }
        if continued.is_awaited() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response.headers_mut().insert(header::REQUEST_ID, header::value(request.to_string()));
        protect(response.headers_mut(), &head, &peer);
        options.headers.apply(response.headers_mut(), &head);
        if matches!(head.method, Method::GET | Method::HEAD) {
            // CDNs give a response without this header a default lifetime.
            response.headers_mut().entry(CACHE_CONTROL).or_insert(header::NO_STORE);
        }
        report.record_response(response.status());
        response.map(|body| LoggedBody::new(body, report))
    }

    fn panicked(&self, panic: &(dyn Any + Send), request: &RequestId, head: &Parts) -> HttpRefusal {
        self.panics.fetch_add(1, Ordering::Relaxed);
        let text = panic.downcast_ref::<&str>().copied();
        let text = text
            .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
            .unwrap_or("unknown panic");
        tracing::error!(%request, method = %head.method, path = head.uri.path(), error = text, "request panicked");
        HttpRefusal::panicked()
    }
}

/// The client's trace of the request. It is passed on to nodes, and decides nothing.
fn trace_parent(headers: &HeaderMap) -> Option<TraceParent> {
    headers.get(header::TRACE_PARENT)?.to_str().ok()?.parse().ok()
}

/// Logs the cause of a fault. This is the only place that does, and the client does not get the
/// cause.
fn refuse(
    refusal: HttpRefusal,
    (request, trace): (&RequestId, Option<&TraceParent>),
    head: &Parts,
) -> Response {
    if let Some(fault) = refusal.fault() {
        let (method, path, error) = (&head.method, head.uri.path(), chain(fault));
        if refusal.status() == StatusCode::SERVICE_UNAVAILABLE {
            tracing::warn!(%request, %method, path, %error, "request failed temporarily");
        } else {
            tracing::error!(%request, %method, path, %error, "request failed");
        }
    }
    match trace.filter(|_| refusal.status().is_server_error()) {
        Some(trace) => refusal.detail("traceId", trace.trace_id()).render(request),
        None => refusal.render(request),
    }
}

/// A response to HEAD has the headers of the one to GET, and no body (RFC 9110 section 9.3.2).
fn drop_body(response: &mut Response) {
    let body = std::mem::take(response.body_mut());
    let length = body.size_hint().exact().filter(|length| *length > 0);
    if let Some(length) = length.filter(|_| !response.headers().contains_key(CONTENT_LENGTH)) {
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
}
