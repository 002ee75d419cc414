//! The list of repositories: `/v2/_catalog`, docker's extension that every registry has. A client
//! sees those that it may read.

use axum::{
    http::{HeaderValue, header},
    response::Response,
};
use zot_contract::{ListPage, PageRequest};
use zot_oci::RepositoryName;

use super::paging::{self, ListPaging};
use crate::http::{
    context::HandlerContext, error::HttpRefusal, header::JSON, response::render::json, route::Route,
};

/// The maximum number of result pages of the registry that are read for one page of a client that
/// may see few repositories: at least half a million names.
const PAGES_SCANNED_MAX: usize = 64;

/// `GET /v2/_catalog`.
pub(crate) async fn list(call: &HandlerContext<'_>) -> Result<Response, HttpRefusal> {
    let paging = ListPaging::of(call)?;
    if !call.permit.lists_everything() {
        return visible(call, &paging).await;
    }
    let page = call.registry.list_repositories(call.cx, &paging.request()).await?;
    Ok(shown(paging.entries(&page), paging.link(Route::Catalog, &page)))
}

fn shown(names: &[RepositoryName], link: Option<HeaderValue>) -> Response {
    let names = paging::list(names.iter().map(RepositoryName::as_str));
    let mut response = json(JSON, format!(r#"{{"repositories":{names}}}"#));
    if let Some(link) = link {
        response.headers_mut().insert(header::LINK, link);
    }
    response
}

/// A result page of the repositories that the client may see. If it sees next to nothing of very
/// many, the page ends early, and the next request continues where this one stopped.
async fn visible(call: &HandlerContext<'_>, paging: &ListPaging) -> Result<Response, HttpRefusal> {
    let mut request = paging.request();
    let mut seen = ListPage { entries: Vec::new(), more: false };
    let wanted = request.entries_max;
    for _ in 0..PAGES_SCANNED_MAX {
        let page = call.registry.list_repositories(call.cx, &request).await?;
        let last = page.entries.last().cloned();
        let mut names = page.entries.into_iter().filter(|name| call.permit.lists(name));
        seen.entries.extend(names.by_ref().take(wanted - seen.entries.len()));
        seen.more = names.next().is_some();
        match last.filter(|_| page.more && !seen.more) {
            // The client may see few of the repositories, so larger pages are read.
            Some(last) => {
                request = PageRequest::after(last.as_str(), call.options.page_entries_max)
            }
            None => return Ok(shown(paging.entries(&seen), paging.link(Route::Catalog, &seen))),
        }
    }
    let stopped =
        request.after.as_deref().and_then(|last| paging.link_after(Route::Catalog, &last));
    Ok(shown(paging.entries(&seen), stopped))
}
