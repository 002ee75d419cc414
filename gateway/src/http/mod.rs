//! Serves the OCI distribution API over any registry, and writes the access log and the audit log.

mod access;
mod auth;
mod context;
mod disabled_changes;
mod dispatch;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod header;
mod health;
mod home;
mod metrics;
mod notifications;
mod oci;
mod outages;
mod pages;
mod projects;
mod request;
mod request_logger;
mod response;
mod route;
mod search;
mod signatures;
mod uri;

use std::{
    any::Any,
    borrow::Cow,
    net::SocketAddr,
    panic::AssertUnwindSafe,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use axum::{
    extract::Request,
    http::{
        HeaderMap, HeaderValue, Method, StatusCode, header::CONNECTION, header::CONTENT_LENGTH,
        request::Parts,
    },
    response::Response,
};
use futures::FutureExt as _;
use http_body::Body as _;
use zot_auth::{
    AuthService, ClientPeer, IdentifiedSender,
    authn::{AuthRequestParts, LoginRejection},
};
use zot_contract::{CallContext, CallSubject, RequestId, TraceParent};
use zot_runtime::telemetry::chain;
use zot_traces::RequestSpan;

use crate::zero_copy_queue::ZeroCopyQueue;

use self::{
    access::{
        client_rights::{ClientChallenge, ClientRights},
        fail_delay::FailDelay,
        private_upstream::{self, PrivateRead, UpstreamAccessCache},
        sender::UnidentifiedRequest,
        vouch,
    },
    context::HandlerContext,
    error::HttpRefusal,
    metrics::RequestMeter,
    request::{
        body::RequestBody, described::described, early::EarlyRequests, forwarded, id::RequestIds,
        namespace,
    },
    request_logger::{RequestLogger, RequestRecords},
    response::protect::protect,
    route::{AccessRequirement, ExtensionEndpoint, PageRoute, Route, RouteError},
    uri::host::host,
};

pub(crate) use self::search::management;

pub use self::{
    context::{GatewayOptions, GatewayServices, PageSettings, SearchExtension},
    health::{Health, HealthStage, Lacks},
    request_logger::{LoggedBody, RequestLogs},
    response::{configured::ConfiguredHeaders, cors::AllowedOrigins},
};

/// Whether a path is one that the gateway serves, whatever the configuration says.
pub(crate) fn is_endpoint(path: &str) -> bool {
    Route::parse(path).is_ok()
}

/// Serves requests from a registry, once that is open.
pub struct Gateway {
    opened: OnceLock<GatewayServices>,
    early: EarlyRequests,
    fail_delay: FailDelay,
    outages: outages::DatabaseOutages,
    pub(crate) notifications: notifications::RequestNotifications,
    upstream_access: UpstreamAccessCache,
    namespaces: projects::PersonalNamespaces,
    options: ArcSwap<GatewayOptions>,
    health: Health,
    records: Arc<RequestRecords>,
    ids: RequestIds,
    panics: AtomicU64,
}

impl Gateway {
    /// A gateway of a process that starts. Until [`Self::open`], it only serves the health
    /// endpoints, from `health`.
    pub fn new(options: GatewayOptions, health: Health, logs: RequestLogs) -> Self {
        let meter = options.metrics.as_ref().map(RequestMeter::new);
        Self {
            opened: OnceLock::new(),
            early: EarlyRequests::within(options.early_requests_wait),
            fail_delay: FailDelay::new(),
            outages: outages::DatabaseOutages::default(),
            notifications: notifications::RequestNotifications::default(),
            upstream_access: UpstreamAccessCache::new(),
            namespaces: projects::PersonalNamespaces::new(),
            options: ArcSwap::from_pointee(options),
            health,
            records: Arc::new(RequestRecords { logs, meter }),
            ids: RequestIds::default(),
            panics: AtomicU64::new(0),
        }
    }

    /// Serves all requests from now on. A second call changes nothing.
    pub fn open(&self, opened: GatewayServices) {
        if self.opened.set(opened).is_ok() {
            self.health.enter(HealthStage::Ready);
        }
    }

    /// The health of this process.
    pub fn health(&self) -> &Health {
        &self.health
    }

    /// Logs a request that could not be parsed. Only the client's address and the status are known.
    pub(crate) fn unreadable(&self, peer: SocketAddr, status: StatusCode) {
        self.records.unreadable(peer, status);
    }

    /// The number of requests that panicked. Each got a 500 and is in the log.
    pub fn panics(&self) -> u64 {
        self.panics.load(Ordering::Relaxed)
    }

    /// Replaces the logins and rules for new requests. Requests in progress keep the previous ones.
    pub fn replace_access(&self, access: AuthService) {
        if let Some(opened) = self.opened.get() {
            opened.access.store(Arc::new(access.succeeding(&opened.access.load_full())));
        }
    }

    /// Replaces the options for new requests. Requests in progress keep the previous ones.
    pub fn replace_options(&self, options: GatewayOptions) {
        self.options.store(Arc::new(options));
    }

    /// Serves one request from `peer`, on a connection that may have an outlet. The request is
    /// logged when the body of the response has been sent or is dropped.
    pub(crate) async fn respond(
        self: &Arc<Self>,
        peer: Arc<ClientPeer>,
        outlet: Option<ZeroCopyQueue>,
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
        let request = cx.request.clone();
        let answering = span.cover(self.answer(
            ClientConnection { peer: &peer, outlet },
            cx,
            &head,
            body,
            &mut report,
        ));
        let answered = AssertUnwindSafe(answering).catch_unwind().await;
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
        report.answered(response.status());
        response.map(|body| LoggedBody::new(body, report))
    }

    /// Routes a request, and serves it once the gateway is open and the rate limits admit it.
    async fn answer(
        &self,
        connection: ClientConnection<'_>,
        cx: CallContext,
        head: &Arc<Parts>,
        body: RequestBody,
        report: &mut RequestLogger,
    ) -> Result<Response, HttpRefusal> {
        if !self.early.is_over(&self.health) && !is_of_process(&self.route(head)) {
            self.early.wait(&self.health).await;
        }
        // In this order, because only an open gateway knows the paths of its extensions.
        let (opened, route) = (self.opened.get(), self.route(head));
        let Some(opened) = opened else {
            let of_process = route
                .ok()
                .and_then(|route| dispatch::of_process(&route, &head.method, &self.health));
            return of_process.ok_or_else(HttpRefusal::starting);
        };
        if let Some(rate) = opened.rate.as_ref().filter(|_| !is_of_process(&route)) {
            rate.admit(connection.peer.address.ip(), &head.method).await?;
        }
        let route = route.map_err(|reason| HttpRefusal::unroutable(reason, &head.method))?;
        self.serve(opened, connection, cx, (route, head, body), report).await
    }

    /// Identifies the client, checks its permissions, and runs the endpoint's handler.
    async fn serve(
        &self,
        opened: &GatewayServices,
        ClientConnection { peer, outlet }: ClientConnection<'_>,
        cx: CallContext,
        (mut route, head, body): (Route, &Arc<Parts>, RequestBody),
        report: &mut RequestLogger,
    ) -> Result<Response, HttpRefusal> {
        let options = self.options.load_full();
        let namespace = namespace::resolve(&mut route, head, &options.namespaces);
        report.is_about(&route);
        let access = opened.access.load_full();
        let requirement = AccessRequirement::of(&route, &head.method);
        let headers = match route {
            Route::Page(_) => Cow::Owned(pages::as_from_pages(&head.headers)),
            _ => Cow::Borrowed(&head.headers),
        };
        let asked = AuthRequestParts { method: &head.method, headers: &headers, peer };
        let challenge = ClientChallenge {
            challenges: access.challenges(),
            headers: &headers,
            host: host(head),
            scope: requirement.scope(),
            ollama_realm: oci::ollama::realm(head, peer, &access, &options),
        };
        let request = UnidentifiedRequest {
            access: &access,
            asked: &asked,
            head,
            route: &route,
            requirement: &requirement,
        };
        let identified = request.identify(&self.fail_delay, &self.health).await;
        let IdentifiedSender { identity, cookies } =
            identified.map_err(|rejected| challenge.rejecting(rejected))?;
        report.asked_by(&identity.subject);
        let checked_upstream = private_upstream::read_repository(&route, &requirement);
        let permit =
            ClientRights { access: &access, who: &identity, asked, challenge, checked_upstream };
        let created =
            self.namespaces.create_for_push(opened, &options, &permit, &route, &cx).await?;
        if let Err(refusal) = permit.admit(&requirement, &route).await {
            let refusal = created.explain(refusal);
            return auth::with_cookies(Err(refusal), cookies);
        }
        let claim = opened
            .claims
            .as_ref()
            .and_then(|sealer| vouch::claim(sealer, &permit, &route, &requirement, head));
        let mut cx = CallContext { subject: identity.subject.clone(), claim, ..cx }
            .asked_by((options.has_events && !head.method.is_safe()).then(|| described(peer, head)))
            .wanted_from(namespace.as_deref());
        if let Some(read) = PrivateRead::of(&permit, &route, head) {
            let (cache, delay) = (&self.upstream_access, (&self.fail_delay, &self.health));
            cx = Box::pin(cache.authorize(read, &opened.registry, (&permit, cx), delay)).await?;
        }
        let call = HandlerContext {
            registry: &opened.registry,
            access: &access,
            finder: opened.finder.as_ref(),
            signatures: opened.signatures.as_ref(),
            pull_rules: &opened.pull_rules,
            outages: &self.outages,
            overlook: &opened.overlook,
            claims: opened.claims.as_ref(),
            options: &options,
            permit: &permit,
            cx: &cx,
            outlet,
            head,
        };
        report.passed();
        let answered = dispatch::dispatch(&call, &route, &self.health, body).await;
        let answered = self.notifications.after(&call, &route, answered).await;
        // Guessing passwords takes as long at the token endpoint as elsewhere.
        if matches!(route, Route::Token) && auth::token::was_wrong(head, &answered) {
            self.fail_delay.hold(access.delay_of(&LoginRejection::Wrong), &self.health).await;
        }
        let answered = answered.map(|mut response| {
            response
                .headers_mut()
                .extend(namespace.map(|registry| (header::OCI_NAMESPACE, header::value(registry))));
            response
        });
        auth::with_cookies(answered, cookies)
    }

    fn route(&self, head: &Parts) -> Result<Route, RouteError> {
        let path = head.uri.path();
        // Distribution's deployments probe `/` for liveness too, so it must not wait for the start.
        if path == "/" && self.options.load().imitates_distribution && !home::is_wanted(head) {
            return Ok(Route::Live);
        }
        if let Some(page) = self.page(head) {
            return Ok(Route::Page(page));
        }
        if home::is_wanted(head) {
            return Ok(Route::Home);
        }
        let extension = ExtensionEndpoint::at(path)
            .filter(|_| self.opened.get().is_some_and(|opened| opened.finder.is_some()));
        match extension {
            _ if self.records.meter.as_ref().is_some_and(|meter| meter.serves(path)) => {
                Ok(Route::Metrics)
            }
            Some(extension) => Ok(Route::Extension(extension)),
            None => match self.opened.get().and_then(|opened| opened.signatures.as_ref()?.at(path))
            {
                Some(tool) => Ok(Route::TrustedKeys(tool)),
                None => Route::parse(path),
            },
        }
    }

    /// The web UI page that a request is for, if the web UI is enabled.
    fn page(&self, head: &Parts) -> Option<PageRoute> {
        let options = self.options.load();
        let is_read = matches!(head.method, Method::GET | Method::HEAD);
        let pages = options.pages.as_ref().filter(|_| is_read)?;
        let path = head.uri.path();
        match &pages.directory {
            Some(_) => {
                let is_other = self.records.meter.as_ref().is_some_and(|meter| meter.serves(path))
                    || ExtensionEndpoint::at(path).is_some();
                // Names of repositories have escaped slashes there.
                let is_unknown =
                    matches!(Route::parse(path), Err(RouteError::Unknown | RouteError::Escape(_)));
                // podman looks for images at `/v1/search` first, and takes whatever comes with a
                // 200 for the result.
                let is_api = path.starts_with("/v1/") || path.starts_with("/v2");
                let is_file = !is_other && !is_api && is_unknown;
                is_file.then(|| PageRoute::File(path.to_owned()))
            }
            None => PageRoute::at(path),
        }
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

/// The connection of a request.
struct ClientConnection<'a> {
    peer: &'a ClientPeer,
    outlet: Option<ZeroCopyQueue>,
}

/// Whether a request is about the process itself, which serves it from the moment it starts.
fn is_of_process(route: &Result<Route, RouteError>) -> bool {
    matches!(route, Ok(Route::Live | Route::Ready | Route::Started))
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

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gateway")
            .field("registry", &self.opened.get().map(|opened| &opened.registry))
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
