//! Refuses the changes that the configuration disables for all clients, whatever their permissions.

use axum::http::{HeaderValue, Method, StatusCode, header};
use zot_oci::ErrorCode;

use super::{context::GatewayOptions, error::HttpRefusal, route::Route};

/// Refuses pushes and deletions in read-only mode, and deletions if they are off
/// (distribution-spec, "Content Management").
pub(super) fn refuse(
    options: &GatewayOptions,
    route: &Route,
    method: &Method,
) -> Result<(), HttpRefusal> {
    let (is_content, writable) = match route {
        Route::Manifest { .. } => (true, "GET, HEAD, PUT"),
        Route::Blob { .. } => (true, "GET, HEAD"),
        Route::Uploads { .. } | Route::Upload { .. } | Route::RestoredTag { .. } => (false, ""),
        _ => return Ok(()),
    };
    let (reason, allow) = if options.is_read_only && !method.is_safe() {
        let has_none = matches!(route, Route::Uploads { .. } | Route::RestoredTag { .. });
        let readable = if has_none { "" } else { "GET, HEAD" };
        ("the registry is read-only", readable)
    } else if !options.allows_delete && is_content && method == Method::DELETE {
        ("deletion is disabled in the registry's configuration", writable)
    } else {
        return Ok(());
    };
    Err(HttpRefusal::new(StatusCode::METHOD_NOT_ALLOWED, ErrorCode::Unsupported)
        .detail("reason", reason)
        .header(header::ALLOW, HeaderValue::from_static(allow)))
}
