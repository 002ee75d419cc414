//! The parts of a gateway that exist only after startup.

use std::sync::Arc;

use arc_swap::ArcSwap;
use zot_admin::AdminExecutor;
use zot_auth::{AuthService, rate::RateLimits};
use zot_cluster::ClaimSealer;
use zot_contract::Registry;

use super::search_extension::SearchExtension;
use crate::{
    StorageOverviewSource, pull_rules::PullRuleJudge, signature_verifier::ImageSignatureVerifier,
};

/// The parts of a gateway that it needs to serve requests, and that exist only after startup.
pub struct GatewayServices {
    /// The registry.
    pub registry: Arc<dyn Registry>,
    /// The search, if it is configured.
    pub finder: Option<SearchExtension>,
    /// Verifies signatures, if that is configured.
    pub signatures: Option<ImageSignatureVerifier>,
    /// Decides which images can be pulled where rules say that.
    pub pull_rules: PullRuleJudge,
    /// The logins and rules. A reload replaces them.
    pub access: ArcSwap<AuthService>,
    /// The rate limits, if there are any.
    pub rate: Option<Arc<RateLimits>>,
    /// Signs the claims for nodes, if there are other processes.
    pub claims: Option<Arc<ClaimSealer>>,
    /// Describes the processes that store images.
    pub storage_overview: StorageOverviewSource,
    /// Executes administrative operations.
    pub administration: Arc<dyn AdminExecutor>,
}
