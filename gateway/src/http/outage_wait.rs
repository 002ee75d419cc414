//! Turns a short outage into a delay: a pull that would get 503 is tried again for a while.
//! containerd fails a pull on 503, but waits 30 s for a response.

use std::time::Duration;

use axum::{
    body::Body,
    http::{Method, request::Parts},
};
use bytes::Bytes;
use tokio::time::{Instant, sleep};
use zot_contract::{OutOfReach, RegistryError};
use zot_metrics::Counters;
use zot_rpc::UnreachablePeer;
use zot_runtime::fairness::{FairLimits, FairPermit, FairSemaphore, RequestFlow};
use zot_timing::{ExponentialBackoff, jitter};

use super::{
    context::GatewayOptions,
    error::HttpRefusal,
    health::Health,
    request::{body::RequestBody, namespace},
    route::Route,
    uri::query::QueryParameters,
};
use crate::transfers::SMALL_BYTES_MAX;

/// The most pulls that wait. Further ones get their 503 at once.
const WAITING_MAX: usize = 16_384;
const PAUSES: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(100), Duration::from_secs(1));

static DELAYED_PULLS: Counters<0> = Counters::new(
    "zot_http_outage_waits_total",
    "Pull requests that waited for the end of an outage, instead of getting 503 at once.",
    [],
);

/// The pulls of a gateway that wait.
pub(super) struct OutageWaiters(FairSemaphore);

/// A request of a pull, which can be served again.
pub(super) struct RepeatablePull {
    arrived: Instant,
    /// The form of a token request.
    form: Bytes,
}

/// The wait of one request.
pub(super) struct OutageWait {
    left: Duration,
    pauses: ExponentialBackoff,
    _place: FairPermit,
}

impl RepeatablePull {
    /// Recognises a request that is part of a pull. Returns its body again.
    pub(super) async fn of(
        route: &Route,
        head: &Parts,
        body: RequestBody,
        options: &GatewayOptions,
    ) -> Result<(Option<Self>, RequestBody), HttpRefusal> {
        let (arrived, form_bytes_max) = (Instant::now(), SMALL_BYTES_MAX as u64);
        let is_small = body.announced().is_some_and(|length| length <= form_bytes_max);
        Ok(match (route, &head.method) {
            (
                Route::Manifest { .. }
                | Route::Blob { .. }
                | Route::Referrers { .. }
                | Route::Token,
                &Method::GET | &Method::HEAD,
            ) => (Some(Self { arrived, form: Bytes::new() }), body),
            (Route::Token, &Method::POST) if is_small => {
                let pull = Self { arrived, form: Box::pin(body.collect(form_bytes_max)).await? };
                let body = pull.body(head, options);
                (Some(pull), body)
            }
            _ => (None, body),
        })
    }

    /// Returns the body for an attempt.
    pub(super) fn body(&self, head: &Parts, options: &GatewayOptions) -> RequestBody {
        RequestBody::new(head, Body::from(self.form.clone()), options.body_progress)
    }

    /// Returns whether the client may have an upstream to fall back to.
    fn is_for_upstream(&self, route: &Route, head: &Parts, options: &GatewayOptions) -> bool {
        let upstreams = &options.namespaces;
        if let Some(repository) = route.repository() {
            return upstreams.covers(repository.as_str())
                || namespace::resolve(&mut route.clone(), head, upstreams).is_some();
        }
        [head.uri.query(), str::from_utf8(&self.form).ok()].into_iter().any(|text| {
            let parameters = QueryParameters::parse(text).unwrap_or_default();
            let scopes = parameters.all("scope").flat_map(|scopes| scopes.split([' ', '+']));
            let mut names = scopes.filter_map(|it| it.strip_prefix("repository:")?.split_once(':'));
            names.any(|(name, _)| upstreams.covers(name))
        })
    }
}

impl OutageWaiters {
    pub(super) fn new() -> Self {
        let limits = FairLimits::new(WAITING_MAX).reserving(WAITING_MAX / 2);
        Self(FairSemaphore::new("outage_waits", limits))
    }

    /// Lets a pull wait, if it has time left and there is room.
    pub(super) fn join(
        &self,
        pull: &RepeatablePull,
        route: &Route,
        head: &Parts,
        options: &GatewayOptions,
    ) -> Option<OutageWait> {
        let limit = if pull.is_for_upstream(route, head, options) {
            options.upstream_outage_wait
        } else {
            options.outage_wait
        };
        let left = limit.checked_sub(pull.arrived.elapsed()).filter(|left| !left.is_zero())?;
        let _place = self.0.try_acquire_for(RequestFlow::current(), 1)?;
        DELAYED_PULLS.add([], 1);
        Some(OutageWait { left, pauses: PAUSES, _place })
    }
}

impl OutageWait {
    /// Returns the time for all further attempts.
    pub(super) fn time_left(&self) -> Duration {
        self.left
    }

    /// Waits until the next attempt. Returns `false` if the process stops instead.
    pub(super) async fn pause(&mut self, health: &Health) -> bool {
        tokio::select! {
            () = sleep(jitter(self.pauses.next_pause())) => true,
            () = health.draining() => false,
        }
    }
}

/// Returns whether a request failed because a node or store does not respond. Overload, a failing
/// upstream and deliberate refusals are no outages.
pub(super) fn is_outage(refusal: &HttpRefusal) -> bool {
    refusal.fault().is_some_and(is_caused_by_outage)
}

fn is_caused_by_outage(error: &RegistryError) -> bool {
    match error {
        RegistryError::Moved { .. } => true,
        RegistryError::Unavailable { what: "storage node", .. } => {
            UnreachablePeer::disbelief(error).is_none()
        }
        // Logins with API keys and robots need these. A shared or timed-out read has no typed cause.
        RegistryError::Unavailable {
            what: "user records" | "the project store", source, ..
        } => source.downcast_ref().is_none_or(is_caused_by_outage),
        _ => OutOfReach::caused(error),
    }
}
