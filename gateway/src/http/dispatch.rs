//! The table of handlers, by endpoint and method.

use axum::{http::Method, response::Response};

use super::{
    api,
    auth::{api_keys, callback, login, logout, sessions, token},
    context::HandlerContext,
    disabled_changes,
    error::HttpRefusal,
    health::{self, Health},
    home, metrics,
    oci::{
        base, blobs, cache_control, catalog, last_modified, manifests, ollama,
        outage::{self, PulledContent},
        referrers, sites, tags, uploads,
    },
    pages,
    request::body::RequestBody,
    response::cors,
    route::Route,
    search,
    signatures::keys,
};

/// Serves the health endpoints, also before the gateway is open.
pub(super) fn of_process(route: &Route, method: &Method, health: &Health) -> Option<Response> {
    match (route, method) {
        (Route::Live, &Method::GET | &Method::HEAD) => Some(health::live()),
        (Route::Started, &Method::GET | &Method::HEAD) => Some(health::started(health)),
        (Route::Ready, &Method::GET | &Method::HEAD) => Some(health::ready(health)),
        _ => None,
    }
}

/// Serves one request. Pages of other origins can also read why it was refused.
pub(super) async fn dispatch(
    call: &HandlerContext<'_>,
    route: &Route,
    health: &Health,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let exposed = cors::exposed(call.head, route, &call.options.allow_origin);
    match call_handler(call, route, health, body).await {
        Ok(mut response) => {
            response.headers_mut().extend(exposed);
            cache_control::describe(call, route, &mut response);
            Ok(response)
        }
        Err(mut refusal) => {
            if call.options.imitates_distribution {
                refusal = refusal.like_distribution(route, call.method());
            }
            let refusal = cache_control::forbid(call, route, refusal);
            Err(exposed
                .into_iter()
                .fold(refusal, |refusal, (name, value)| refusal.header(name, value)))
        }
    }
}

async fn call_handler(
    call: &HandlerContext<'_>,
    route: &Route,
    health: &Health,
    mut body: RequestBody,
) -> Result<Response, HttpRefusal> {
    if let Some(response) = of_process(route, call.method(), health) {
        return Ok(response);
    }
    disabled_changes::refuse(call.options, route, call.method())?;
    let is_streamed = matches!(route, Route::Uploads { .. } | Route::Upload { .. });
    let collected_bytes_max = (!is_streamed).then_some(call.options.manifest_bytes_max);
    let _upload_slot = body.admit(call.transfers, call.head.version, collected_bytes_max).await?;
    let response = match (route, call.method()) {
        (Route::Home, &Method::GET) => home::show(call),
        (Route::Page(page), &Method::GET | &Method::HEAD) => pages::show(call, page).await?,
        (Route::Base, &Method::GET | &Method::HEAD) => base::supported(call),
        (Route::Discover, &Method::GET | &Method::HEAD) => search::discover(call),
        (Route::Catalog, &Method::GET | &Method::HEAD) => catalog::list(call).await?,
        (Route::Tags { repository }, &Method::GET | &Method::HEAD) => {
            tags::list(call, repository).await?
        }
        (Route::Referrers { repository, subject }, &Method::GET | &Method::HEAD) => {
            referrers::list(call, repository, subject).await?
        }

        (Route::Manifest { repository, reference }, &Method::GET | &Method::HEAD) => {
            outage::pull(call, repository, PulledContent::Manifest(reference)).await?
        }
        (Route::Manifest { repository, reference }, &Method::PUT) => {
            manifests::put(call, repository, reference, body).await?
        }
        (Route::Manifest { repository, reference }, &Method::DELETE) => {
            manifests::delete(call, repository, reference).await?
        }
        (Route::RestoredTag { repository, reference }, &Method::PUT) => {
            manifests::restore(call, repository, reference).await?
        }
        (Route::AcceptedImage { repository, digest }, &Method::PUT) => {
            manifests::accept(call, repository, digest).await?
        }

        (Route::Blob { repository, digest }, &Method::GET) => {
            outage::pull(call, repository, PulledContent::Blob(digest)).await?
        }
        (Route::Blob { repository, digest }, &Method::HEAD) => {
            let response = outage::pull(call, repository, PulledContent::Blob(digest)).await?;
            last_modified::describe_blob(call, repository, digest, response).await
        }
        (Route::Blob { repository, digest }, &Method::DELETE) => {
            blobs::delete(call, repository, digest).await?
        }

        (Route::Uploads { repository }, &Method::POST) => {
            ollama::locate_upload(call, uploads::open(call, repository, body).await?)
        }
        (Route::Upload { repository, upload }, &Method::GET | &Method::HEAD) => {
            uploads::status(call, repository, *upload).await?
        }
        (Route::Upload { repository, upload }, &Method::PATCH) => {
            ollama::locate_upload(call, uploads::append(call, repository, *upload, body).await?)
        }
        (Route::Upload { repository, upload }, &Method::PUT) => {
            uploads::finish(call, repository, *upload, body).await?
        }
        (Route::Upload { repository, upload }, &Method::DELETE) => {
            uploads::cancel(call, repository, *upload).await?
        }

        (Route::Replication { repository }, &Method::POST) => {
            sites::handle(call, repository, body).await?
        }

        _ => return handle_other_routes(call, route, body).await,
    };
    Ok(response)
}

/// Serves the login and extension endpoints, and methods that have no handler.
async fn handle_other_routes(
    call: &HandlerContext<'_>,
    route: &Route,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let response = match (route, call.method()) {
        (Route::Metrics, &Method::GET | &Method::HEAD) => metrics::show(),
        (Route::Token, &Method::GET | &Method::HEAD | &Method::POST) => {
            token::exchange(call, body).await?
        }
        (Route::ApiKeys, &Method::GET | &Method::HEAD) => api_keys::list(call).await?,
        (Route::ApiKeys, &Method::POST) => api_keys::make(call, body).await?,
        (Route::ApiKeys, &Method::DELETE) => api_keys::revoke(call).await?,
        (Route::Sessions, &Method::GET | &Method::HEAD) => sessions::list(call).await?,
        (Route::Sessions, &Method::DELETE) => sessions::end(call).await?,
        (Route::TrustedKeys(tool), &Method::GET | &Method::HEAD) => keys::list(call, *tool).await?,
        (Route::TrustedKeys(tool), &Method::POST) => keys::add(call, *tool, body).await?,
        (Route::TrustedKeys(tool), &Method::DELETE) => keys::remove(call, *tool).await?,
        (Route::Login, &Method::GET) => login::begin(call).await,
        (Route::Callback { provider }, &Method::GET) => callback::end(call, provider).await,
        (Route::Logout, &Method::POST) => logout::end(call).await?,

        (Route::Api(endpoint), method) if method != Method::OPTIONS => {
            api::serve(call, endpoint, body).await?
        }
        (Route::Extension(extension), method) if method != Method::OPTIONS => {
            search::handle(call, *extension, body).await?
        }

        (route, &Method::OPTIONS) if call.options.imitates_distribution => {
            cors::plain_preflight(route)
        }
        (route, &Method::OPTIONS) => {
            cors::preflight(route).ok_or_else(|| HttpRefusal::method(route))?
        }
        (route, _) => return Err(HttpRefusal::method(route)),
    };
    Ok(response)
}
