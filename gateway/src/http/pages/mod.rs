//! Serves the web UI: parses its requests, and responds with pages and their security headers.

mod brand;
mod compression;
mod file_policies;
mod image_page;
mod in_use_page;
mod operations_page;
mod parameters;
mod policy_effects;
mod project_list;
mod project_pages;
mod push_hint;
mod reader;
mod repository_page;
mod show;
mod web_ui_directory;

use axum::{
    http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts},
    response::Response,
};
use zot_auth::{ClientPeer, sessions::has_session_cookie};
use zot_pages::{PageFrame, trouble};
use zot_timing::now_unix_ms;

use super::{
    context::PageSettings,
    header::{NO_STORE, ZOT_API_CLIENT, ZOT_UI, value},
    response::render::{empty, response},
    uri::{host::address, percent::encode_query},
};

pub(crate) use show::show;

const HTML: HeaderValue = HeaderValue::from_static("text/html; charset=utf-8");
/// Pages load and run only files of their own origin, and nothing that is written into them.
const OWN_FILES: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
);
const NO_FRAMES: HeaderValue = HeaderValue::from_static("DENY");
const SAME_ORIGIN: HeaderValue = HeaderValue::from_static("same-origin");

/// The headers of a browser that opens a page. It cannot add the one by which pages show that they
/// sent a request, and without which no session counts. Opening a page changes nothing, so its
/// session counts all the same.
pub(crate) fn as_from_pages(headers: &HeaderMap) -> HeaderMap {
    let mut headers = headers.clone();
    headers.insert(ZOT_API_CLIENT, ZOT_UI);
    headers
}

/// The response to a browser whose request for a page failed: the login if the user has none, or an
/// error page.
pub(crate) fn refused(
    pages: &PageSettings,
    head: &Parts,
    peer: &ClientPeer,
    status: StatusCode,
    user: Option<&str>,
) -> Response {
    let is_denial = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
    if is_denial && user.is_none() && pages.have_logins() {
        let mut login = format!("/login?back={}", encode_query(here(head)));
        if has_session_cookie(&head.headers) {
            login += "&ended=on";
        }
        let mut response = empty(StatusCode::SEE_OTHER);
        response.headers_mut().insert(header::LOCATION, value(login));
        response.headers_mut().insert(header::CACHE_CONTROL, NO_STORE);
        return response;
    }
    let (title, text) = match status {
        _ if is_denial && head.uri.path().starts_with("/operations") => {
            ("Access denied", "The Operations page is for administrators.")
        }
        StatusCode::FORBIDDEN if head.uri.path().starts_with("/user") => (
            "Access denied",
            "Log in with a password, a provider or a certificate to see your account, not with an API key or a token.",
        ),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            ("Access denied", "You do not have permission to view this page.")
        }
        StatusCode::SERVICE_UNAVAILABLE => {
            ("Temporarily unavailable", "Part of the registry is not responding. Try again soon.")
        }
        StatusCode::TOO_MANY_REQUESTS => ("Too many requests", "Wait a moment, then try again."),
        _ => (
            "Something went wrong",
            "The registry could not render this page. Its log has the details.",
        ),
    };
    let frame = PageFrame { user: user.map(str::to_owned), ..frame(pages, head, peer) };
    page(status, trouble(&frame, title, text))
}

/// The path and query that a browser asks for.
fn here(head: &Parts) -> &str {
    head.uri.path_and_query().map_or("/home", |target| target.as_str())
}

fn frame(pages: &PageSettings, head: &Parts, peer: &ClientPeer) -> PageFrame {
    PageFrame {
        address: address(head, peer.tls.is_some()),
        now_unix_ms: now_unix_ms().cast_signed(),
        can_log_in: pages.have_logins(),
        here: here(head).to_owned(),
        brand: pages.brand.clone(),
        has_logo: pages.logo.is_some(),
        ..PageFrame::default()
    }
}

fn page(status: StatusCode, html: String) -> Response {
    let mut response = response(status, html);
    response.headers_mut().insert(header::CONTENT_TYPE, HTML);
    response.headers_mut().insert(header::CACHE_CONTROL, NO_STORE);
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, OWN_FILES);
    response.headers_mut().insert(header::X_FRAME_OPTIONS, NO_FRAMES);
    response.headers_mut().insert(header::REFERRER_POLICY, SAME_ORIGIN);
    response
}
