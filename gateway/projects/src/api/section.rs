//! A group of operations with their handlers and schemas.

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    handler::Handler,
    middleware::from_fn_with_state,
    response::Response,
    routing::{MethodRouter, on},
};
use futures::future::BoxFuture;
use serde_json::Value;

use super::{
    input::parse_input,
    operation::{API_PREFIX, ApiOperation},
};

type ResponseFuture = BoxFuture<'static, Response>;

/// All handlers have this one type, so that axum's services are compiled once and not for each.
type BoxedHandler = Arc<dyn Fn(Request) -> ResponseFuture + Send + Sync>;

/// A part of the API.
pub struct ApiSection {
    /// The routes, to add layers to. They run before the input is checked. A route that does not
    /// come from [`Self::route`] is unreachable.
    pub router: Router,
    pub(super) operations: Vec<ApiOperation>,
    pub(super) components: Value,
}

impl ApiSection {
    /// A section without operations. `components` is the OpenAPI object of that name, with the
    /// `schemas` and `parameters` to which the operations refer.
    pub fn new(components: Value) -> Self {
        Self { router: Router::new(), operations: Vec::new(), components }
    }

    /// Adds an operation. Its handler runs only if the query, the body and `If-Match` fit it.
    pub fn route<H: Handler<T, ()>, T: 'static>(self, operation: ApiOperation, handler: H) -> Self {
        let handler = move |request: Request| -> ResponseFuture {
            Box::pin(handler.clone().call(request, ()))
        };
        self.route_boxed(operation, Arc::new(handler))
    }

    fn route_boxed(mut self, operation: ApiOperation, handler: BoxedHandler) -> Self {
        let handler = move |request: Request| handler(request);
        let endpoint: MethodRouter = on(operation.method.filter(), handler);
        let endpoint = endpoint.route_layer(from_fn_with_state(operation, parse_input));
        self.router = self.router.route(&format!("{API_PREFIX}{}", operation.path), endpoint);
        self.operations.push(operation);
        self
    }

    /// Adds the operations of another section. The sections share their components; if both define
    /// a name, this section's definition stays.
    pub fn merge(mut self, other: Self) -> Self {
        for (kind, components) in other.components.as_object().into_iter().flatten() {
            for (name, component) in components.as_object().into_iter().flatten() {
                let entry = &mut self.components[kind][name];
                if entry.is_null() {
                    *entry = component.clone();
                }
            }
        }
        self.router = self.router.merge(other.router);
        self.operations.extend(other.operations);
        self
    }
}
