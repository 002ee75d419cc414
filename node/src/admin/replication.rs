//! `zot replication status`: the progress of sites and targets.

use zot_admin::{AdminResponses, ReplicationLine};
use zot_contract::BoxError;

use super::execute::NodeAdministration;

impl NodeAdministration {
    pub(super) async fn show_replication(
        &self,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        let replicator =
            self.node.replicator().ok_or("the configuration has no `extensions.replication`")?;
        if !self.is_running {
            return Err("no registry runs with this configuration on this host: run this command beside the registry, or with `--registry`".into());
        }
        for mut site in replicator.status_with_matches().await {
            let name = site.name.clone();
            let repositories = std::mem::take(&mut site.repositories);
            responses.item(&ReplicationLine::Site(site)).await?;
            for status in repositories {
                responses.item(&ReplicationLine::Repository { site: name.clone(), status }).await?;
            }
        }
        Ok(())
    }
}
