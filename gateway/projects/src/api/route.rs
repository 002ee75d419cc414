//! Finds the operations of a path without running them. The gateway needs them before it
//! authenticates the client: for the access check, for 404 and 405, and for the audit log.

use std::{collections::BTreeMap, fmt, future::ready, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::RawPathParams,
    http::{Method, Request, StatusCode},
    response::{IntoResponse as _, Response},
    routing::any,
};
use futures::FutureExt as _;
use tower::ServiceExt as _;

use super::operation::{API_PREFIX, ApiMethod, ApiOperation};

/// The longest name in a path. No record has a longer one.
const NAME_BYTES_MAX: usize = 256;

/// A path of the API, whatever the method. Its `Display` is the path, with its names in braces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiRoute {
    path: &'static str,
    allow: Arc<str>,
    operations: Arc<[ApiOperation]>,
}

impl ApiRoute {
    fn new(path: &'static str, operations: Vec<ApiOperation>) -> Self {
        let methods = operations.iter().map(|operation| match operation.method {
            ApiMethod::Get => "GET, HEAD",
            method => method.as_str(),
        });
        let allow = methods.collect::<Vec<_>>().join(", ");
        Self { path, allow: allow.into(), operations: operations.into() }
    }

    /// The methods of the path, as the header `Allow` lists them.
    pub fn allow(&self) -> &str {
        &self.allow
    }

    /// The operation of a method, if the path has that method.
    pub fn operation(&self, method: &Method) -> Option<&ApiOperation> {
        let method = if *method == Method::HEAD { "GET" } else { method.as_str() };
        self.operations.iter().find(|operation| operation.method.as_str() == method)
    }
}

impl fmt::Display for ApiRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{API_PREFIX}{}", self.path)
    }
}

/// A router with the paths of the API, each of which responds with its [`ApiRoute`]. axum has no
/// other way to match a path without running the handler.
pub(super) struct RouteIndex(Router);

impl RouteIndex {
    pub(super) fn new(operations: &[ApiOperation]) -> Self {
        let mut paths = BTreeMap::<&'static str, Vec<ApiOperation>>::new();
        for operation in operations {
            paths.entry(operation.path).or_default().push(*operation);
        }
        let mut router: Router = Router::new();
        for (path, operations) in paths {
            let route = ApiRoute::new(path, operations);
            let template = route.to_string();
            let handler = move |names: RawPathParams| ready(respond_with(route, &names));
            router = router.route(&template, any(handler));
        }
        Self(router.with_state(()))
    }

    pub(super) fn find(&self, path: &str) -> Option<ApiRoute> {
        let request = Request::get(path).body(Body::empty()).ok()?;
        // Nothing in this router waits.
        let Ok(mut response) = self.0.clone().oneshot(request).now_or_never()?;
        response.extensions_mut().remove::<ApiRoute>()
    }
}

fn respond_with(route: ApiRoute, names: &RawPathParams) -> Response {
    if !names.iter().all(|(_, name)| is_name(name)) {
        return StatusCode::NOT_FOUND.into_response();
    }
    let mut response = Response::new(Body::empty());
    response.extensions_mut().insert(route);
    response
}

fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}
