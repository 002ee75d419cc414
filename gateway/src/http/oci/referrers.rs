//! The referrers of a manifest: signatures, attestations, SBOMs (end-12).

use axum::{
    http::{HeaderValue, header},
    response::Response,
};
use serde::Serialize;
use zot_contract::{ListPage, PageRequest, ReferrersPage, RegistryError};
use zot_oci::{Descriptor, Digest, RepositoryName};

use super::paging::ListPaging;
use crate::http::{
    context::HandlerContext,
    error::HttpRefusal,
    header::{OCI_FILTERS_APPLIED, OCI_INDEX},
    response::render::json,
    route::Route,
};

/// The parameter that filters, as `OCI-Filters-Applied` names it too.
const FILTER: &str = "artifactType";
/// The maximum number of result pages of the registry that are read for one page of a filtered
/// list: 160,000 referrers, or 64 MiB of them.
const PAGES_SCANNED_MAX: usize = 16;

/// An image index, as the specification asks for.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReferrersResponse<'a> {
    schema_version: u32,
    media_type: &'static str,
    manifests: &'a [Descriptor],
}

/// `GET /v2/<name>/referrers/<digest>`, filtered by `artifactType` if that is given.
pub(crate) async fn list(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    subject: &Digest,
) -> Result<Response, HttpRefusal> {
    let query = call.query()?;
    let wanted: Vec<&str> = query.all(FILTER).filter(|wanted| !wanted.is_empty()).collect();
    let paging = ListPaging::of(call)?.filtered(FILTER, &wanted);
    let PageRequest { after, entries_max, by_digest } = paging.request();
    let request = PageRequest {
        after: after.map(|after| after.parse()).transpose()?,
        entries_max,
        by_digest,
    };
    let listed = match wanted.is_empty() {
        true => all(call, repository, subject, &request).await?,
        false => of_types(call, repository, subject, request, &wanted).await?,
    };
    let index = ReferrersResponse {
        schema_version: 2,
        media_type: "application/vnd.oci.image.index.v1+json",
        manifests: paging.entries(&listed.page),
    };
    let mut response =
        json(OCI_INDEX, serde_json::to_vec(&index).map_err(RegistryError::internal)?);
    if !wanted.is_empty() {
        response.headers_mut().insert(OCI_FILTERS_APPLIED, HeaderValue::from_static(FILTER));
    }
    let route = Route::Referrers { repository: repository.clone(), subject: *subject };
    if let Some(link) = listed.next_after.and_then(|last| paging.link_after(route, &last)) {
        response.headers_mut().insert(header::LINK, link);
    }
    Ok(response)
}

/// A result page, and the last referrer before the next one, if there is one.
struct ReferrersCursorPage {
    page: ListPage<Descriptor>,
    next_after: Option<Digest>,
}

async fn all(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    subject: &Digest,
    request: &PageRequest<Digest>,
) -> Result<ReferrersCursorPage, HttpRefusal> {
    let page = call.registry.list_referrers(call.cx, repository, subject, request).await?;
    let next_after = page.entries.last().filter(|_| page.more).map(|last| last.digest);
    Ok(ReferrersCursorPage { page, next_after })
}

/// A result page of the referrers of the types `wanted`. If these are few of very many, the page
/// ends early, and the next request continues there.
async fn of_types(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    subject: &Digest,
    mut request: PageRequest<Digest>,
    wanted: &[&str],
) -> Result<ReferrersCursorPage, HttpRefusal> {
    let mut gathered = ReferrersPage::new(request.entries_max);
    request.entries_max = call.options.page_entries_max;
    for _ in 0..PAGES_SCANNED_MAX {
        let page = call.registry.list_referrers(call.cx, repository, subject, &request).await?;
        for entry in page.entries {
            let digest = entry.digest;
            let is_wanted =
                entry.artifact_type.as_deref().is_some_and(|found| wanted.contains(&found));
            if is_wanted && !gathered.take(entry) {
                return Ok(ReferrersCursorPage {
                    page: gathered.done(),
                    next_after: request.after,
                });
            }
            request.after = Some(digest);
        }
        if !page.more {
            return Ok(ReferrersCursorPage { page: gathered.done(), next_after: None });
        }
    }
    Ok(ReferrersCursorPage { page: gathered.done(), next_after: request.after })
}
