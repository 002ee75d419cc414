//! The management API as an axum router, without a server: the gateway authenticates a request,
//! reads its body, and passes it here.
//!
//! An [`ApiSection`] pairs each [`ApiOperation`] with its handler, so the routes and the OpenAPI
//! description cannot differ. [`project_section`] has the operations of this crate.

mod handlers;
mod input;
mod openapi;
mod operation;
mod operations;
mod query;
mod render;
mod reply;
mod route;
mod section;

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    http::{StatusCode, header},
    response::Response,
};
use tower::ServiceExt as _;
use zot_macros::boxed;

pub use self::{
    input::{IfMatch, JsonBody},
    operation::{API_PREFIX, ApiAccess, ApiMethod, ApiOperation, RevisionUse},
    operations::project_section,
    query::ApiQuery,
    route::ApiRoute,
    section::ApiSection,
};
use self::{openapi::ApiDescription, route::RouteIndex};
use crate::{error::ProjectError, service::ProjectService};

/// All operations of the API, with their description.
pub struct ManagementApi {
    router: Router,
    routes: RouteIndex,
    description: ApiDescription,
}

impl ManagementApi {
    /// Builds the API from a section, into which all others have been merged.
    pub fn new(section: ApiSection) -> Self {
        Self {
            routes: RouteIndex::new(&section.operations),
            description: ApiDescription::new(&section.operations, &section.components),
            // Otherwise axum turns a handler into a service for each request.
            router: section.router.with_state(()),
        }
    }

    /// The route of a path that is still percent-encoded: a slash in a project's name is `%2F`.
    pub fn route(&self, path: &str) -> Option<ApiRoute> {
        self.routes.find(path)
    }

    /// Serves a request whose [route](Self::route) has its method, and whose body is within the
    /// operation's limit. Handlers get `service`, and with it the caller, as an
    /// `Extension<Arc<ProjectService>>`.
    #[boxed]
    pub async fn serve(
        &self,
        service: ProjectService,
        mut request: Request,
    ) -> Result<Response, ProjectError> {
        request.extensions_mut().insert(Arc::new(service));
        request.extensions_mut().insert(self.description.clone());
        let Ok(mut response) = self.router.clone().oneshot(request).await;
        if response.status() == StatusCode::NO_CONTENT {
            // axum adds the header, which RFC 9110 section 8.6 forbids here.
            response.headers_mut().remove(header::CONTENT_LENGTH);
        }
        reply::into_result(response)
    }
}
