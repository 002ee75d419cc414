//! CORS: which origins may read lists and manifests. Other origins get no blobs and cannot upload.

use axum::{
    http::{
        HeaderName, HeaderValue, Method, StatusCode, header, header::InvalidHeaderValue,
        request::Parts,
    },
    response::Response,
};

use super::render::empty;
use crate::http::{
    header::value,
    route::{ExtensionEndpoint, Route},
};

/// Headers that a page may send; zot's list, by which other tools recognise it.
const ALLOWED_HEADERS: HeaderValue =
    HeaderValue::from_static("Authorization,content-type,X-ZOT-API-CLIENT");
/// Headers that a page may read, beside those that browsers always show.
const READABLE_HEADERS: HeaderValue = HeaderValue::from_static("Link,Docker-Content-Digest");

/// The methods that pages of other origins may use at an endpoint, if there are any.
fn methods(route: &Route) -> Option<HeaderValue> {
    match route {
        Route::Base
        | Route::Catalog
        | Route::Discover
        | Route::Tags { .. }
        | Route::Referrers { .. } => Some(HeaderValue::from_static("GET,OPTIONS")),
        Route::Manifest { .. } => Some(HeaderValue::from_static("HEAD,GET,DELETE,OPTIONS")),
        Route::Extension(ExtensionEndpoint::Search) => {
            Some(HeaderValue::from_static("GET,POST,OPTIONS"))
        }
        Route::Extension(ExtensionEndpoint::Management) => {
            Some(HeaderValue::from_static("GET,OPTIONS"))
        }
        Route::Extension(ExtensionEndpoint::Preferences) => {
            Some(HeaderValue::from_static("PUT,OPTIONS"))
        }
        Route::Logout => Some(HeaderValue::from_static("POST,OPTIONS")),
        Route::Token => Some(HeaderValue::from_static("GET,POST,OPTIONS")),
        Route::Sessions => Some(HeaderValue::from_static("GET,DELETE,OPTIONS")),
        Route::ApiKeys | Route::TrustedKeys(_) => {
            Some(HeaderValue::from_static("GET,POST,DELETE,OPTIONS"))
        }
        Route::Home | Route::Page(_) | Route::Login | Route::Callback { .. } | Route::Metrics => {
            None
        }
        Route::Blob { .. }
        | Route::Uploads { .. }
        | Route::Upload { .. }
        | Route::Replication { .. }
        | Route::AcceptedImage { .. }
        | Route::RestoredTag { .. }
        | Route::Api(_)
        | Route::Live
        | Route::Ready
        | Route::Started => None,
    }
}

/// The response to a preflight request.
pub(crate) fn preflight(route: &Route) -> Option<Response> {
    let methods = methods(route)?;
    let mut response = empty(StatusCode::NO_CONTENT);
    response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
    response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_HEADERS, ALLOWED_HEADERS);
    Some(response)
}

/// The response to a preflight request for any endpoint, which leaves CORS to `http.headers`.
pub(crate) fn plain_preflight(route: &Route) -> Response {
    let mut response = preflight(route).unwrap_or_else(|| empty(StatusCode::OK));
    *response.status_mut() = StatusCode::OK;
    response.headers_mut().insert(header::ALLOW, value(route.allow().to_owned()));
    response
}

/// The origins that may read lists and manifests (`http.allowOrigin`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedOrigins {
    /// Any origin.
    Any,
    /// These origins. Their pages may send the user's credentials.
    These(Vec<HeaderValue>),
}

impl AllowedOrigins {
    /// Parses a comma-separated list; empty or `*` means any.
    pub fn parse(list: &str) -> Result<Self, InvalidHeaderValue> {
        let origins = list.split(',').map(str::trim).filter(|origin| !origin.is_empty());
        let origins = origins.map(HeaderValue::from_str).collect::<Result<Vec<_>, _>>()?;
        let any = origins.is_empty() || origins.iter().any(|origin| origin == "*");
        Ok(if any { Self::Any } else { Self::These(origins) })
    }
}

/// The headers that let pages of the configured origins read a response.
pub(crate) fn exposed(
    asked: &Parts,
    route: &Route,
    allowed: &AllowedOrigins,
) -> Vec<(HeaderName, HeaderValue)> {
    if methods(route).is_none()
        || matches!(route, Route::Manifest { .. }) && asked.method == Method::PUT
    {
        return Vec::new();
    }
    let mut headers = vec![(header::VARY, HeaderValue::from_name(header::ORIGIN))];
    // Only browsers send an origin. Scripts look for a header such as `Docker-Content-Digest` by
    // its name in the whole response, and must find one line.
    if asked.headers.contains_key(header::ORIGIN) {
        headers.push((header::ACCESS_CONTROL_EXPOSE_HEADERS, READABLE_HEADERS));
    }
    match allowed {
        AllowedOrigins::Any => {
            headers.push((header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*")))
        }
        AllowedOrigins::These(origins) => {
            let origin =
                asked.headers.get(header::ORIGIN).filter(|origin| origins.contains(origin));
            if let Some(origin) = origin.or(origins.first()) {
                headers.push((header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()));
                headers.push((
                    header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
                    HeaderValue::from_static("true"),
                ));
            }
        }
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_a_list_and_none_is_any() {
        for any in ["", " ", "*", "https://a.example, *"] {
            assert_eq!(AllowedOrigins::parse(any).unwrap(), AllowedOrigins::Any, "{any:?}");
        }
        let two =
            ["https://a.example", "https://b.example:8443"].map(HeaderValue::from_static).to_vec();
        assert_eq!(
            AllowedOrigins::parse(" https://a.example,https://b.example:8443 ").unwrap(),
            AllowedOrigins::These(two)
        );
        AllowedOrigins::parse("a\nb").unwrap_err();
    }
}
