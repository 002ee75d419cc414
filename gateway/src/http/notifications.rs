//! Distribution's notifications about pulls and blobs. Only gateways see all pulls, so they send
//! these; nodes send those about manifests and tags, which are stored with their changes.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use axum::{
    body::{Body, to_bytes},
    http::{
        HeaderName, Method, StatusCode,
        header::{CONTENT_LENGTH, CONTENT_TYPE},
    },
    response::Response,
};
use http_body::Body as _;
use tokio::sync::watch;
use uuid::Uuid;
use zot_config::Config;
use zot_contract::RegistryError;
use zot_events::{BLOB_MEDIA_TYPE, DistributionEvent, GatewayNotifier, OpenSinkError};
use zot_oci::{Digest, ManifestReference};
use zot_process::record_reload;
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};
use zot_timing::now_unix_ms;

use super::{
    context::HandlerContext, error::HttpRefusal, header::DOCKER_CONTENT_DIGEST,
    request::described::described, route::Route,
};

/// The name of these settings in the metric of failed reloads.
const RELOADED_PART: &str = "notifications";

/// The notifier of a gateway. There is none unless a sink has Distribution's format.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestNotifications(Arc<ArcSwapOption<GatewayNotifier>>);

impl RequestNotifications {
    /// Starts to notify the sinks of the configuration, and those of its later versions.
    pub(crate) fn start(
        &self,
        mut configurations: watch::Receiver<Arc<Config>>,
        tasks: &BackgroundTasks,
    ) -> Result<(), OpenSinkError> {
        let mut applied = Arc::clone(&configurations.borrow_and_update());
        self.0.store(GatewayNotifier::start(&applied, tasks)?.map(Arc::new));
        let (current, all, stop) = (Arc::clone(&self.0), tasks.clone(), tasks.stop());
        tasks.spawn("reload-notifications", async move {
            while let Some(Ok(())) = stop.run_until_cancelled(configurations.changed()).await {
                let config = Arc::clone(&configurations.borrow_and_update());
                if config.extensions.events == applied.extensions.events {
                    record_reload(RELOADED_PART, None);
                    continue;
                }
                let started = GatewayNotifier::start(&config, &all);
                let failure = started.as_ref().err().map(|error| chain(error).to_string());
                record_reload(RELOADED_PART, failure.as_deref());
                match started {
                    Ok(notifier) => {
                        current.store(notifier.map(Arc::new));
                        applied = config;
                    }
                    Err(error) => {
                        tracing::error!(error = %chain(&error), "could not apply the new event sinks to pulls and blobs; the old ones stay in use");
                    }
                }
            }
        });
        Ok(())
    }

    /// Queues the notification for a request that has succeeded, and returns its response.
    pub(super) async fn after(
        &self,
        call: &HandlerContext<'_>,
        route: &Route,
        answered: Result<Response, HttpRefusal>,
    ) -> Result<Response, HttpRefusal> {
        let Some(notifier) = self.0.load_full() else { return answered };
        let response = answered?;
        let Some(event) = event(&notifier, call, route, &response) else { return Ok(response) };
        Box::pin(complete(&notifier, (call, route), event, response)).await
    }
}

/// Describes a request, as far as its response tells, if a sink wants that.
fn event(
    notifier: &GatewayNotifier,
    call: &HandlerContext<'_>,
    route: &Route,
    response: &Response,
) -> Option<DistributionEvent> {
    let status = response.status();
    let is_read = matches!(*call.method(), Method::GET | Method::HEAD)
        && (status.is_success() || status == StatusCode::TEMPORARY_REDIRECT);
    let parameter = |name| Some(call.query().ok()?.one(name).ok()??.to_owned());
    let action = match route {
        Route::Manifest { .. } | Route::Blob { .. } if is_read => "pull",
        Route::Blob { .. } if *call.method() == Method::DELETE => "delete",
        Route::Uploads { .. } | Route::Upload { .. } if status == StatusCode::CREATED => {
            if parameter("digest").is_some() {
                "push"
            } else {
                "mount"
            }
        }
        _ => return None,
    };
    if !notifier.wants_action(action) {
        return None;
    }
    let header = |name: HeaderName| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
    let mut event = DistributionEvent {
        action,
        repository: route.repository()?.to_string(),
        digest: header(DOCKER_CONTENT_DIGEST),
        media_type: (action != "delete").then(|| BLOB_MEDIA_TYPE.to_owned()),
        ..DistributionEvent::default()
    };
    match route {
        Route::Manifest { reference, .. } => {
            event.media_type = header(CONTENT_TYPE);
            if let ManifestReference::Tag(tag) = reference {
                event.tag = Some(tag.to_string());
            }
        }
        Route::Blob { digest, .. } => event.digest = Some(digest.to_string()),
        _ if action == "mount" => event.from_repository = parameter("from"),
        _ => {}
    }
    if status == StatusCode::OK {
        let length = header(CONTENT_LENGTH).and_then(|length| length.parse().ok());
        event.size = length.or_else(|| response.body().size_hint().exact());
    }
    notifier.wants(&event).then_some(event)
}

/// Adds what costs more to find out, and queues the notification.
async fn complete(
    notifier: &GatewayNotifier,
    (call, route): (&HandlerContext<'_>, &Route),
    mut event: DistributionEvent,
    mut response: Response,
) -> Result<Response, HttpRefusal> {
    if matches!(route, Route::Manifest { .. }) {
        if *call.method() == Method::GET && notifier.wants_references(&event) {
            // The body is in memory.
            let bytes = to_bytes(std::mem::take(response.body_mut()), usize::MAX).await;
            let bytes = bytes.map_err(RegistryError::internal)?;
            *response.body_mut() = Body::from(bytes.clone());
            event.manifest = Some(bytes);
        }
    } else if event.size.is_none() && event.media_type.is_some() {
        let digest = event.digest.as_ref().and_then(|digest| digest.parse::<Digest>().ok());
        if let Some((repository, digest)) = route.repository().zip(digest) {
            let found = call.registry.stat_blob(call.cx, repository, &digest).await;
            event.size = found.ok().map(|blob| blob.size);
        }
    }
    notifier.notify(DistributionEvent {
        id: Uuid::new_v4().to_string(),
        unix_ms: now_unix_ms(),
        actor: call.cx.subject.name().to_owned(),
        client: described(call.permit.asked.peer, call.head),
        ..event
    });
    Ok(response)
}
