//! Redirects paths like `//v2/app/tags/list/` to their endpoint, as Distribution does.
//!
//! The gateway does not serve such a path itself: a proxy in front of it may restrict access by the
//! clean one.

use axum::{
    http::{HeaderValue, Method, StatusCode, Uri, header::LOCATION},
    response::Response,
};

use super::{response::render::empty, route::Route};

/// Returns the redirect for a path that is no endpoint, if its clean form is one below `/v2/`.
pub(super) fn redirect(method: &Method, uri: &Uri) -> Option<Response> {
    // The location is made from the route, so it cannot name another host.
    let path = Route::parse(&clean(uri.path())).ok()?.to_string();
    if !path.starts_with("/v2/") {
        return None;
    }
    let location = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    // After a 301, many clients change the method to GET, and take its success for that of a DELETE.
    let mut response = empty(match *method {
        Method::GET | Method::HEAD => StatusCode::MOVED_PERMANENTLY,
        _ => StatusCode::PERMANENT_REDIRECT,
    });
    response.headers_mut().insert(LOCATION, HeaderValue::try_from(location).ok()?);
    Some(response)
}

/// Removes empty segments and dot segments (RFC 3986 section 5.2.4).
fn clean(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            segment => segments.push(segment),
        }
    }
    format!("/{}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(target: &str) -> Option<String> {
        let response = redirect(&Method::GET, &target.parse().unwrap())?;
        Some(response.headers()[LOCATION].to_str().unwrap().to_owned())
    }

    #[test]
    fn the_location_is_the_clean_path_with_the_query() {
        for (target, expected) in [
            ("//v2/", "/v2/"),
            ("/v2/_catalog/?n=1&last=a%2Fb", "/v2/_catalog?n=1&last=a%2Fb"),
            ("/v2//a///b/tags/list/", "/v2/a/b/tags/list"),
            ("/v2/a/./b/../manifests/v1", "/v2/a/manifests/v1"),
            ("/../v2/a/blobs//uploads/?from=b", "/v2/a/blobs/uploads/?from=b"),
            ("//other.example/../v2/", "/v2/"),
            ("http://other.example//v2/", "/v2/"),
        ] {
            assert_eq!(location(target).as_deref(), Some(expected), "{target}");
        }
    }

    #[test]
    fn only_endpoints_of_the_distribution_api_are_targets() {
        for target in [
            "/",
            "//other.example/v2/",
            "/v2/..//other.example",
            "/v2/%2e%2e/a/tags/list",
            "/v2//a%2f..%2fb/tags/list",
            "/v2/../zot/auth/login",
            "//v2/UPPER/tags/list",
        ] {
            assert_eq!(location(target), None, "{target}");
        }
    }

    #[test]
    fn changes_keep_their_method() {
        let uri = Uri::from_static("//v2/a/manifests/v1");
        let statuses = [Method::GET, Method::HEAD, Method::PUT, Method::DELETE]
            .map(|method| redirect(&method, &uri).unwrap().status().as_u16());
        assert_eq!(statuses, [301, 301, 308, 308]);
    }
}
