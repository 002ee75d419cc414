//! Serves the OCI distribution API over any registry, and writes the access log and the audit log.

mod access;
mod api;
mod auth;
mod clean_path;
mod context;
mod disabled_changes;
mod dispatch;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod header;
mod health;
mod home;
mod in_use;
mod metrics;
mod notifications;
mod oci;
mod outage_wait;
mod outages;
mod pages;
mod personal_namespaces;
mod request;
mod request_logger;
mod respond;
mod response;
mod route;
mod routing;
mod search;
mod signatures;
mod tenants;
mod uri;

use std::{
    borrow::Cow,
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use axum::{
    http::{StatusCode, request::Parts},
    response::Response,
};
use zot_auth::{
    AuthService, ClientPeer, IdentifiedSender,
    authn::{AuthRequestParts, LoginRejection},
};
use zot_contract::CallContext;

use crate::{transfers::TransferLimits, zero_copy_queue::ZeroCopyQueue};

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
    outage_wait::{OutageWaiters, RepeatablePull, is_outage},
    personal_namespaces::PersonalNamespaces,
    request::{
        body::RequestBody, described::described, early::EarlyRequests, id::RequestIds, namespace,
    },
    request_logger::{RequestLogger, RequestRecords},
    route::{AccessRequirement, Route, RouteError},
    tenants::{consumers::RecentConsumers, is_health_check, request_class},
    uri::host::host,
};

pub(crate) use self::{search::management, tenants::ConnectionAdmission};

pub use self::{
    context::{GatewayOptions, GatewayServices, PageSettings, SearchExtension},
    health::{Health, HealthStage, Lacks},
    request_logger::{LoggedBody, RequestLogs},
    response::{configured::ConfiguredHeaders, cors::AllowedOrigins},
};

/// Whether a path is one that the gateway serves, whatever the configuration says.
pub(crate) fn is_endpoint(path: &str) -> bool {
    api::route(path).is_some() || Route::parse(path).is_ok()
}

/// Serves requests from a registry, once that is open.
pub struct Gateway {
    pub(crate) opened: OnceLock<GatewayServices>,
    early: EarlyRequests,
    fail_delay: FailDelay,
    outages: outages::DatabaseOutages,
    outage_waiters: OutageWaiters,
    transfers: Arc<TransferLimits>,
    pub(crate) notifications: notifications::RequestNotifications,
    upstream_access: UpstreamAccessCache,
    namespaces: PersonalNamespaces,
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
        let consumers = (meter.is_some() || options.pages.is_some())
            .then(|| RecentConsumers::new(meter.is_some()));
        Self {
            opened: OnceLock::new(),
            early: EarlyRequests::within(options.early_requests_wait),
            fail_delay: FailDelay::new(),
            outages: outages::DatabaseOutages::default(),
            outage_waiters: OutageWaiters::new(),
            transfers: Arc::new(TransferLimits::new(
                options.connections_max,
                options.downloads_max,
                options.uploads_max,
            )),
            notifications: notifications::RequestNotifications::default(),
            upstream_access: UpstreamAccessCache::new(),
            namespaces: PersonalNamespaces::new(),
            options: ArcSwap::from_pointee(options),
            health,
            records: Arc::new(RequestRecords { logs, meter, consumers }),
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

    /// Routes a request, and serves it once the gateway is open and the rate limits admit it.
    async fn route_request(
        &self,
        connection: ClientConnection<'_>,
        cx: CallContext,
        head: &Arc<Parts>,
        mut body: RequestBody,
        report: &mut RequestLogger,
    ) -> Result<Response, HttpRefusal> {
        self.health.refuse_in_maintenance(head.uri.path())?;
        body.reserve_window(&self.transfers, head.version)?;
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
        if matches!(route, Err(_) | Ok(Route::Page(_)))
            && self.options.load().imitates_distribution
            && let Some(redirect) = clean_path::redirect(&head.method, &head.uri)
        {
            return Ok(redirect);
        }
        let route = route.map_err(|reason| HttpRefusal::unroutable(reason, &head.method))?;
        let options = self.options.load_full();
        let (pull, body) = RepeatablePull::of(&route, head, body, &options).await?;
        match (
            self.serve(opened, connection.clone(), cx.clone(), (route, head, body), report).await,
            pull,
        ) {
            (Err(refusal), Some(pull)) if is_outage(&refusal) => {
                Box::pin(self.serve_again(opened, connection, cx, (pull, head, refusal), report))
                    .await
            }
            (served, _) => served,
        }
    }

    /// Repeats a pull until the outage or its time is over.
    async fn serve_again(
        &self,
        opened: &GatewayServices,
        connection: ClientConnection<'_>,
        cx: CallContext,
        (pull, head, refusal): (RepeatablePull, &Arc<Parts>, HttpRefusal),
        report: &mut RequestLogger,
    ) -> Result<Response, HttpRefusal> {
        let (options, Ok(route)) = (self.options.load_full(), self.route(head)) else {
            return Err(refusal);
        };
        let Some(mut wait) = self.outage_waiters.join(&pull, &route, head, &options) else {
            return Err(refusal);
        };
        let (time_left, mut served) = (wait.time_left(), Err(refusal));
        let attempts = async {
            while served.as_ref().is_err_and(is_outage) && wait.pause(&self.health).await {
                let request = (route.clone(), head, pull.body(head, &options));
                served = self.serve(opened, connection.clone(), cx.clone(), request, report).await;
            }
        };
        tokio::time::timeout(time_left, attempts).await.ok();
        served
    }

    /// Identifies the client, checks its permissions, and runs the endpoint's handler.
    async fn serve(
        &self,
        opened: &GatewayServices,
        ClientConnection { peer, outlet, admission }: ClientConnection<'_>,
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
        report.enter_flow(&identity, request_class(&route, &head.method), &options.weights);
        let checked_upstream = private_upstream::read_repository(&route, &requirement);
        if let Some(turn) = admission.admit(is_health_check(&route, head)) {
            turn.await?;
        }
        let permit =
            ClientRights { access: &access, who: &identity, asked, challenge, checked_upstream };
        let created =
            self.namespaces.create_for_push(opened, &options, &permit, &route, &cx).await?;
        if let Err(refusal) = permit.admit(&requirement, &route).await {
            return auth::with_cookies(Err(created.explain(refusal)), cookies);
        }
        let claim = opened
            .claims
            .as_ref()
            .and_then(|sealer| vouch::claim(sealer, &permit, &route, &requirement, head));
        let mut cx = CallContext { subject: identity.subject.clone(), claim, ..cx }
            .with_client_request(
                (options.has_events && !head.method.is_safe()).then(|| described(peer, head)),
            )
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
            consumers: self.records.consumers.as_deref(),
            storage_overview: &opened.storage_overview,
            administration: &opened.administration,
            claims: opened.claims.as_ref(),
            options: &options,
            permit: &permit,
            cx: &cx,
            transfers: &self.transfers,
            outlet,
            head,
        };
        report.passed();
        let answered = self.run_handler(&call, &route, body).await;
        let answered = answered.map(|mut response| {
            let echoed = namespace.map(|registry| (header::OCI_NAMESPACE, header::value(registry)));
            response.headers_mut().extend(echoed);
            response
        });
        auth::with_cookies(answered, cookies)
    }

    async fn run_handler(
        &self,
        call: &HandlerContext<'_>,
        route: &Route,
        body: RequestBody,
    ) -> Result<Response, HttpRefusal> {
        let answered = dispatch::dispatch(call, route, &self.health, body).await;
        let answered = self.notifications.after(call, route, answered).await;
        // Guessing passwords takes as long at the token endpoint as elsewhere.
        if matches!(route, Route::Token) && auth::token::was_wrong(call.head, &answered) {
            self.fail_delay.hold(call.access.delay_of(&LoginRejection::Wrong), &self.health).await;
        }
        answered
    }
}

/// The connection of a request.
#[derive(Clone)]
struct ClientConnection<'a> {
    peer: &'a ClientPeer,
    outlet: Option<ZeroCopyQueue>,
    admission: &'a dyn ConnectionAdmission,
}

/// Whether a request is about the process itself, which serves it from the moment it starts.
fn is_of_process(route: &Result<Route, RouteError>) -> bool {
    matches!(route, Ok(Route::Live | Route::Ready | Route::Started))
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
