//! The arguments of every handler: the request, and the parts of the gateway that serve it. Nothing
//! here knows a handler.

mod brand_logo;
mod options;
mod page_settings;
mod search_extension;
mod services;

use std::sync::Arc;

use axum::http::{HeaderMap, Method, request::Parts};
use zot_admin::AdminExecutor;
use zot_auth::AuthService;
use zot_cluster::ClaimSealer;
use zot_contract::{CallContext, Registry};
use zot_project_service::ProjectService;

use super::{
    access::{client_rights::ClientRights, project_service::project_service},
    error::HttpRefusal,
    outages::DatabaseOutages,
    tenants::consumers::RecentConsumers,
    uri::query::QueryParameters,
};
use crate::{
    StorageOverviewSource, pull_rules::PullRuleJudge, signature_verifier::ImageSignatureVerifier,
    transfers::TransferLimits, zero_copy_queue::ZeroCopyQueue,
};

pub(crate) use self::brand_logo::BrandLogo;
pub use self::{
    options::GatewayOptions, page_settings::PageSettings, search_extension::SearchExtension,
    services::GatewayServices,
};

/// One request, without its body.
pub(crate) struct HandlerContext<'a> {
    /// The registry.
    pub(crate) registry: &'a Arc<dyn Registry>,
    /// The logins and rules.
    pub(crate) access: &'a Arc<AuthService>,
    /// The search, if it is configured.
    pub(crate) finder: Option<&'a SearchExtension>,
    /// Verifies signatures, if that is configured.
    pub(crate) signatures: Option<&'a ImageSignatureVerifier>,
    /// Decides which images can be pulled where rules say that.
    pub(crate) pull_rules: &'a PullRuleJudge,
    /// The repositories whose database is unreachable.
    pub(crate) outages: &'a DatabaseOutages,
    /// The recent usage of clients, if it is counted.
    pub(crate) consumers: Option<&'a RecentConsumers>,
    /// Describes the processes that store images.
    pub(crate) storage_overview: &'a StorageOverviewSource,
    /// Executes administrative operations.
    pub(crate) administration: &'a Arc<dyn AdminExecutor>,
    /// Signs the claims for nodes, if there are other processes.
    pub(crate) claims: Option<&'a Arc<ClaimSealer>>,
    /// The gateway's options.
    pub(crate) options: &'a GatewayOptions,
    /// The permissions of the client.
    pub(crate) permit: &'a ClientRights<'a>,
    /// The context for calls of the registry.
    pub(crate) cx: &'a CallContext,
    /// The resources that downloads share.
    pub(crate) transfers: &'a Arc<TransferLimits>,
    /// Sends bytes past this process's memory, if the connection can.
    pub(crate) outlet: Option<ZeroCopyQueue>,
    /// The request's head.
    pub(crate) head: &'a Arc<Parts>,
}

impl HandlerContext<'_> {
    /// The request's method.
    pub(crate) fn method(&self) -> &Method {
        &self.head.method
    }

    /// The request's headers.
    pub(crate) fn headers(&self) -> &HeaderMap {
        &self.head.headers
    }

    /// The operations on projects, with the client as their caller.
    pub(crate) fn projects(&self) -> ProjectService {
        project_service(self.registry, self.claims, &self.options.file, self.permit, self.cx)
    }

    /// The request's query.
    pub(crate) fn query(&self) -> Result<QueryParameters<'_>, HttpRefusal> {
        Ok(QueryParameters::parse(self.head.uri.query())?)
    }
}
