//! Lists all repositories for the node's own work.

use zot_contract::{CallContext, Registry, Result, list_all};
use zot_oci::RepositoryName;

/// Returns the names of all repositories of a registry.
pub(crate) async fn all_repositories(registry: &dyn Registry) -> Result<Vec<RepositoryName>> {
    let cx = &CallContext::internal();
    list_all(|page| async move { registry.list_repositories(cx, &page).await }).await
}
