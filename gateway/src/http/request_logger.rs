//! Logs a request when it is over: one access log line for every request, one audit log line for
//! every change and every denial.

use std::{
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use axum::{
    body::Body,
    http::{Method, StatusCode, request::Parts},
};
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use zot_auth::Identity;
use zot_config::http::TenantWeights;
use zot_contract::{BoxError, CallSubject, RequestId, TraceParent};
use zot_oci::RepositoryName;
use zot_runtime::{
    fairness::FlowClass,
    telemetry::{AccessLine, AccessLog, AuditLine, AuditLog, RequestLatency, chain},
};
use zot_traces::RequestSpan;

use super::{
    error::HttpRefusal,
    metrics::{self, RequestKind, RequestMeasurement, RequestMeter, method_name},
    request::body::BodyWaitTime,
    route::Route,
    tenants::{
        RequestTenant,
        consumers::{ConsumerRequest, RecentConsumers},
    },
};

/// Stands for unknown values in the log.
const UNKNOWN: &str = "-";

/// The logs of requests.
pub struct RequestLogs {
    /// One line for every request.
    pub access: AccessLog,
    /// One line for every change and every denial, if configured.
    pub audit: Option<AuditLog>,
}

/// The logs and metrics in which each request is recorded at its end.
pub(super) struct RequestRecords {
    pub(super) logs: RequestLogs,
    pub(super) meter: Option<RequestMeter>,
    /// Absent if neither metrics nor the web UI would show them.
    pub(super) consumers: Option<Arc<RecentConsumers>>,
}

/// A request in progress. It is logged when this is dropped.
pub(super) struct RequestLogger {
    records: Arc<RequestRecords>,
    peer: SocketAddr,
    subject: CallSubject,
    pub(super) tenant: RequestTenant,
    request: RequestId,
    head: Arc<Parts>,
    began: Instant,
    /// 0 if the client went away before the response.
    status: u16,
    /// Whether a refusal is a denial. Without a refusal, the status decides.
    denied: Option<bool>,
    body_bytes: u64,
    /// The endpoint, if the path has one.
    endpoint: &'static str,
    repository: Option<RepositoryName>,
    /// Whether it counts as a read whatever its method, like a dry run.
    changes_nothing: bool,
    /// The time until the request got to the registry, if it did.
    passed: Option<Duration>,
    /// The time until the response began.
    answered: Duration,
    waited: BodyWaitTime,
    trace: Option<TraceParent>,
    /// It ends with this.
    span: RequestSpan,
    /// The time until the first byte of the body.
    first_byte: Option<Duration>,
}

impl RequestLogger {
    pub(super) fn begin(
        records: Arc<RequestRecords>,
        peer: SocketAddr,
        request: RequestId,
        head: Arc<Parts>,
    ) -> Self {
        Self {
            records,
            peer,
            subject: CallSubject::Anonymous,
            tenant: RequestTenant::unverified(peer.ip()),
            request,
            head,
            began: Instant::now(),
            status: 0,
            denied: None,
            body_bytes: 0,
            endpoint: "unknown",
            repository: None,
            changes_nothing: false,
            passed: None,
            answered: Duration::ZERO,
            waited: BodyWaitTime::default(),
            trace: None,
            span: RequestSpan::default(),
            first_byte: None,
        }
    }

    pub(super) fn is_about(&mut self, route: &Route) {
        self.endpoint = route.name();
        self.repository = route.repository().cloned();
        if let Route::Api(api) = route {
            let query = self.head.uri.query().unwrap_or_default();
            let operation = api.operation(&self.head.method);
            self.changes_nothing = operation.is_some_and(|it| it.changes_nothing(query));
        }
    }

    pub(super) fn passed(&mut self) {
        self.passed = Some(self.began.elapsed());
    }

    pub(super) fn waits_for(&mut self, body: BodyWaitTime) {
        self.waited = body;
    }

    pub(super) fn belongs_to(&mut self, trace: Option<TraceParent>, span: RequestSpan) {
        (self.trace, self.span) = (trace, span);
    }

    /// Says in the span what the request was about.
    fn describe(&self) {
        let (method, endpoint) = (method_name(&self.head.method), self.endpoint);
        self.span.rename(|| format!("{method} {endpoint}"));
        self.span.set("http.request.method", method);
        self.span.set("http.response.status_code", i64::from(self.status));
        self.span.set("zot.request", self.request.to_string());
        if let Some(repository) = &self.repository {
            self.span.set("zot.repository", repository.to_string());
        }
        if self.status >= 500 {
            self.span.fail(String::new);
        }
    }

    /// The parts of the time until the response began.
    fn phases(&self) -> RequestLatency {
        let (access, client) = (self.passed.unwrap_or(self.answered), self.waited.total());
        RequestLatency { access, client, registry: self.answered.saturating_sub(access + client) }
    }

    /// Records the verified sender, and continues the request in its flow.
    pub(super) fn enter_flow(&mut self, who: &Identity, class: FlowClass, weights: &TenantWeights) {
        self.subject = who.subject.clone();
        self.tenant.verify(who, class, weights).make_current();
    }

    /// The user's name, once it is known.
    pub(super) fn user(&self) -> Option<&str> {
        Some(self.subject.name()).filter(|name| !name.is_empty())
    }

    pub(super) fn refused(&mut self, refusal: &HttpRefusal) {
        self.denied = Some(refusal.is_denial());
    }

    pub(super) fn record_response(&mut self, status: StatusCode) {
        self.status = status.as_u16();
        self.answered = self.began.elapsed();
    }

    fn target(&self) -> &str {
        self.head.uri.path_and_query().map_or("*", |target| target.as_str())
    }

    /// Counts a piece of the body.
    fn sends(&mut self, bytes: usize) {
        self.first_byte.get_or_insert_with(|| self.began.elapsed());
        self.body_bytes += bytes as u64;
        metrics::sent(bytes);
    }

    fn write_access(&self, request: &str) {
        let line = AccessLine {
            username: self.user(),
            client_ip: &self.peer,
            method: self.head.method.as_str(),
            path: self.target(),
            status: self.status,
            latency: self.began.elapsed(),
            body_size: self.body_bytes,
            request_id: Some(request),
            phases: self.phases(),
            trace_id: self.trace.as_ref().map(TraceParent::trace_id),
        };
        let headers =
            self.head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        self.records.logs.access.record(&line, headers);
    }

    fn write_audit(&self, request: &str) {
        if let Some(audit) = &self.records.logs.audit {
            audit.record(&AuditLine {
                client_ip: &self.peer,
                subject: self.user(),
                action: self.head.method.as_str(),
                object: self.target(),
                status: self.status,
                request_id: Some(request),
            });
        }
    }

    fn count_usage(&self, consumers: &RecentConsumers) {
        let now = Instant::now();
        let took = if self.status == 0 { now - self.began } else { self.answered };
        let request = ConsumerRequest {
            tenant: self.tenant,
            user: self.user(),
            address: self.peer.ip(),
            waited: took.saturating_sub(self.waited.total()),
            sent_bytes: self.body_bytes,
        };
        consumers.count(&request, now);
    }

    fn measure(&self, meter: &RequestMeter) {
        let (took, method) = (self.began.elapsed(), method_name(&self.head.method));
        let kind = RequestKind {
            endpoint: self.endpoint,
            method,
            status: self.status,
            passed: self.passed.is_some(),
        };
        meter.count(&RequestMeasurement {
            kind,
            repository: self.repository.as_ref(),
            took,
            first_byte: self.first_byte.unwrap_or(took),
        });
    }
}

impl Drop for RequestLogger {
    fn drop(&mut self) {
        if let Some(meter) = &self.records.meter {
            self.measure(meter);
        }
        if let Some(consumers) = &self.records.consumers {
            self.count_usage(consumers);
        }
        if self.span.is_recorded() {
            self.describe();
        }
        let logs = &self.records.logs;
        if logs.access.is_enabled() {
            self.write_access(&self.request.to_string());
        }
        let method = audited_method(self.endpoint, &self.head.method);
        let method = if self.changes_nothing { &Method::GET } else { method };
        if logs.audit.is_some() && is_audited(method, self.status, self.denied) {
            self.write_audit(&self.request.to_string());
        }
    }
}

/// Searches and the messages of other sites are sent with POST, but count as reads.
fn audited_method<'m>(endpoint: &str, method: &'m Method) -> &'m Method {
    let is_query = matches!(endpoint, "replication" | "search") && method == Method::POST;
    if is_query { &Method::GET } else { method }
}

/// Whether the audit log has a line for a request: for changes that were made, or may have been
/// before the client went away, and for denials.
fn is_audited(method: &Method, status: u16, denied: Option<bool>) -> bool {
    let changes = [Method::POST, Method::PUT, Method::PATCH, Method::DELETE].contains(method);
    denied.unwrap_or(matches!(status, 401 | 403)) || changes && matches!(status, 0 | 200..300 | 405)
}

impl RequestRecords {
    /// Logs a request that could not be parsed. Only the client's address and the status are known.
    pub(super) fn unreadable(&self, peer: SocketAddr, status: StatusCode) {
        let (latency, body_size) = (Duration::ZERO, 0);
        let status = status.as_u16();
        let line = AccessLine {
            username: None,
            client_ip: &peer,
            method: UNKNOWN,
            path: UNKNOWN,
            status,
            latency,
            body_size,
            request_id: None,
            phases: RequestLatency::default(),
            trace_id: None,
        };
        self.logs.access.record(&line, []);
    }
}

/// The body of a response, which logs its request at the end.
pub struct LoggedBody {
    body: Body,
    report: RequestLogger,
}

impl LoggedBody {
    pub(super) fn new(body: Body, report: RequestLogger) -> Self {
        Self { body, report }
    }

    fn failed(&self, error: axum::Error) -> BoxError {
        let error = error.into_inner();
        tracing::error!(
            request = %self.report.request,
            path = self.report.head.uri.path(),
            error = %chain(&*error),
            "response aborted after {} bytes of its body",
            self.report.body_bytes
        );
        error
    }
}

impl http_body::Body for LoggedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(bytes) =
            frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()).map(Bytes::len)
        {
            self.report.sends(bytes);
        }
        Poll::Ready(frame.map(|frame| frame.map_err(|error| self.failed(error))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_denials_are_audited() {
        for (method, status) in [
            (Method::PUT, 201),
            (Method::PATCH, 202),
            (Method::DELETE, 204),
            (Method::DELETE, 405),
            (Method::PUT, 0),
            (Method::GET, 401),
            (Method::HEAD, 403),
        ] {
            assert!(is_audited(&method, status, None), "{method} {status}");
        }
        for (method, status) in [
            (Method::GET, 200),
            (Method::PUT, 400),
            (Method::GET, 405),
            (Method::POST, 500),
            (Method::GET, 0),
        ] {
            assert!(!is_audited(&method, status, None), "{method} {status}");
        }
        let typing = audited_method("search", &Method::POST);
        assert!(!is_audited(typing, 200, None), "the search box asks for suggestions");
        assert!(
            is_audited(&Method::DELETE, 409, Some(true)),
            "a refusal says itself whether it is a denial"
        );
        assert!(!is_audited(&Method::GET, 401, Some(false)));
        assert!(!is_audited(audited_method("search", &Method::POST), 200, None));
        assert!(is_audited(audited_method("search", &Method::POST), 403, None));
        assert!(is_audited(audited_method("search", &Method::PUT), 200, None), "a star");
    }
}
