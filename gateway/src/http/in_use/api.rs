//! `/zot/api/v1/in-use/…`: a section of the management API.

use std::future::ready;

use axum::{
    Extension,
    extract::RawPathParams,
    http::{Method, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit};
use zot_admin::ImageReference;
use zot_contract::CallContext;
use zot_macros::boxed;
use zot_pages::{UseQuery, UseSourceView, UsedImageView};
use zot_project_service::{
    ProjectError,
    api::{ApiMethod, ApiOperation, ApiQuery, ApiSection, JsonBody},
};
use zot_runtime::telemetry::AUDITED;
use zot_timing::rfc3339;

use super::{images::search_images, reports, sources};
use crate::http::{
    access::vouch,
    context::HandlerContext,
    disabled_changes,
    error::HttpRefusal,
    request::body::RequestBody,
    response::render::empty,
    route::{AccessRequirement, Route},
};

const REPORT_ID: &str = "ReportUse";
const REPORT_BYTES_MAX: u64 = 16 << 20;
const PAGE_IMAGES_MAX: usize = 1000;

/// The reports that a process parses at a time. All clusters tend to report in the same second.
static REPORT_TURNS: Semaphore = Semaphore::const_new(4);

#[derive(Clone, Copy)]
enum InUseOperation {
    BeginListing,
    Report,
    ListSources,
    RemoveSource,
    ListImages,
    ForceDelete,
}

/// A request that the router has checked. It leaves the router in a response, because serving it
/// needs the [`HandlerContext`], which an axum handler cannot borrow.
#[derive(Clone)]
pub(crate) struct InUseRequest {
    operation: InUseOperation,
    source: String,
    query: ApiQuery,
    body: JsonBody,
}

fn operations() -> [(InUseOperation, ApiOperation); 6] {
    use ApiMethod::{Delete, Get, Post, Put};
    let new = ApiOperation::new;
    [
        (
            InUseOperation::Report,
            ApiOperation {
                request: "UseReport",
                body_bytes_max: REPORT_BYTES_MAX,
                response: "UseReportResult",
                ..new(
                    REPORT_ID,
                    Put,
                    "/in-use/sources/{source}",
                    "Replaces the images that a source uses. It protects the repositories on which the caller has `reportUse`. A source belongs to its first caller.",
                )
            },
        ),
        (
            InUseOperation::BeginListing,
            ApiOperation {
                response: "UseListing",
                ..new(
                    "BeginUseListing",
                    Post,
                    "/in-use/sources/{source}/listings",
                    "Notes that a source is about to list its workloads, and returns a ticket for the report. Needs `reportUse`.",
                )
            },
        ),
        (
            InUseOperation::ListSources,
            ApiOperation {
                response: "UseSourceList",
                ..new(
                    "ListUseSources",
                    Get,
                    "/in-use/sources",
                    "Lists the caller's sources, and those of projects in which it has `viewWorkloads`. Administrators see all.",
                )
            },
        ),
        (
            InUseOperation::RemoveSource,
            ApiOperation {
                status: 204,
                ..new(
                    "RemoveUseSource",
                    Delete,
                    "/in-use/sources/{source}",
                    "Removes a source. For its reporter, and for those with `manageRetention` and `delete` on all its repositories.",
                )
            },
        ),
        (
            InUseOperation::ListImages,
            ApiOperation {
                query: &["image", "vulnerability", "blocked", "limit", "cursor"],
                response: "UsedImageList",
                ..new(
                    "ListUsedImages",
                    Get,
                    "/in-use/images",
                    "Lists the images in use with their workloads. Needs `read`, and `viewWorkloads` for the names.",
                )
            },
        ),
        (
            InUseOperation::ForceDelete,
            ApiOperation {
                query: &["image"],
                status: 204,
                ..new(
                    "ForceDelete",
                    Delete,
                    "/in-use/images",
                    "Deletes a tag or a manifest, even if it is in use. Needs `delete`.",
                )
            },
        ),
    ]
}

pub(crate) fn section() -> ApiSection {
    // The tests of the description fail if the text is malformed.
    let components = serde_json::from_str(include_str!("schemas.json")).unwrap_or_default();
    operations().into_iter().fold(ApiSection::new(components), |section, (operation, declared)| {
        section.route(declared, move |names: RawPathParams, query: ApiQuery, body: JsonBody| {
            let source = names.iter().map(|(_, name)| name).collect();
            ready(Extension(InUseRequest { operation, source, query, body }))
        })
    })
}

/// Reads the body of any operation. That of a report is large, so it needs a permission and a turn.
pub(crate) async fn read_body(
    call: &HandlerContext<'_>,
    operation: &ApiOperation,
    body: RequestBody,
) -> Result<(Bytes, Option<SemaphorePermit<'static>>), HttpRefusal> {
    let is_report = operation.id == REPORT_ID;
    if is_report {
        reports::require_scope(call).await?;
    }
    let body = body.collect(operation.body_bytes_max).await?;
    Ok((body, if is_report { REPORT_TURNS.acquire().await.ok() } else { None }))
}

impl InUseRequest {
    #[boxed]
    pub(crate) async fn serve(self, call: &HandlerContext<'_>) -> Result<Response, HttpRefusal> {
        let Self { operation, source, query, body } = self;
        call.access.require_projects(!call.method().is_safe()).await?;
        let body = match operation {
            InUseOperation::BeginListing => reports::begin(call, source).await?,
            InUseOperation::Report => reports::replace(call, source, body.0).await?,
            InUseOperation::ListSources => {
                let sources = sources::list_sources(call).await?;
                json!({ "sources": sources.iter().map(render_source).collect::<Value>() })
            }
            InUseOperation::ListImages => list_images(call, &query).await?,
            InUseOperation::RemoveSource => {
                sources::remove_source(call, source).await?;
                return Ok(empty(StatusCode::NO_CONTENT));
            }
            InUseOperation::ForceDelete => return force_delete(call, &query).await,
        };
        Ok(([(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response())
    }
}

fn render_source(view: &UseSourceView) -> Value {
    let source = &view.source;
    let scope = source.scope.iter().map(|it| json!({ "pattern": it.pattern, "except": it.except }));
    json!({
        "name": source.name,
        "reporter": source.reporter,
        "scope": scope.collect::<Value>(),
        "reportedAt": source.reported_unix_ms.map(|time| rfc3339(time).to_string()),
        "silent": source.is_silent,
        "images": source.images,
        "workloads": source.workloads,
        "missing": source.missing,
        "missingImages": source.missing_images,
    })
}

async fn list_images(call: &HandlerContext<'_>, query: &ApiQuery) -> Result<Value, ProjectError> {
    let limit = query.parsed("limit")?.unwrap_or(100);
    if !(1..=PAGE_IMAGES_MAX).contains(&limit) {
        return Err(ProjectError::Invalid(format!(
            "parameter `limit` must be 1 to {PAGE_IMAGES_MAX}"
        )));
    }
    let text = |name: &str| match query.text(name) {
        Some("") => Err(ProjectError::Invalid(format!("parameter `{name}` is empty"))),
        text => Ok(text.unwrap_or_default().to_owned()),
    };
    let wanted = UseQuery {
        image: text("image")?,
        vulnerability: text("vulnerability")?,
        is_blocked: query.flag("blocked")?,
        cursor: text("cursor")?,
    };
    let found = search_images(call, &wanted, limit).await?;
    // The sources need every node, but the workloads of one repository only its owner.
    let is_by_name = !wanted.image.is_empty() && wanted.vulnerability.is_empty();
    let sources = if is_by_name { Vec::new() } else { sources::list_sources(call).await? };
    let missing: u64 = sources.iter().map(|it| it.source.missing).sum();
    let images = found.images.iter().map(|UsedImageView { repository, used, refusal }| {
        let named = used.named.iter().map(|it| json!({ "source": it.source, "name": it.name }));
        json!({
            "repository": repository,
            "digest": used.digest,
            "tags": used.tags,
            "sourceCount": used.sources,
            "workloadCount": used.workloads,
            "workloads": named.collect::<Value>(),
            "refusal": refusal.as_ref().map(|it| json!({ "rule": it.rule, "dryRun": it.dry_run, "reason": it.reason })),
        })
    });
    Ok(
        json!({ "images": images.collect::<Value>(), "unscanned": found.unscanned, "missing": missing, "next": found.next }),
    )
}

/// Passes all checks of `DELETE /v2/<name>/manifests/<reference>`, except that for use.
async fn force_delete(
    call: &HandlerContext<'_>,
    query: &ApiQuery,
) -> Result<Response, HttpRefusal> {
    let missing = || ProjectError::Invalid("parameter `image` is required".to_owned());
    let ImageReference { repository, reference } = query.parsed("image")?.ok_or_else(missing)?;
    let route = Route::Manifest { repository: repository.clone(), reference: reference.clone() };
    let (permit, requirement) = (call.permit, AccessRequirement::of(&route, &Method::DELETE));
    permit.admit(&requirement, &route).await?;
    disabled_changes::refuse(call.options, &route, &Method::DELETE)?;
    let claim =
        call.claims.and_then(|it| vouch::claim(it, permit, &route, &requirement, call.head));
    let cx = CallContext { claim, is_forced: true, ..call.cx.clone() };
    call.registry
        .delete_manifest(&cx, &repository, &reference, permit.collisions(&repository))
        .await?;
    tracing::info!(target: AUDITED, %repository, %reference, user = permit.who.user(), request = %cx.request, "forced the deletion of an image");
    Ok(empty(StatusCode::NO_CONTENT))
}
