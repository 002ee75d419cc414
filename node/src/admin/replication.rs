//! `zot replication status`: the progress of sites and targets.

use serde::{Deserialize, Serialize};
use zot_replication::{PeerStatus, RepositoryStatus};

use super::{
    execute::{BoxError, ControlExecutor},
    response::ControlResponseSender,
};

/// A row of the status: a site or a target, or one of its repositories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum ReplicationLine {
    /// A site or a target, with the sums of its repositories.
    Site(PeerStatus),
    /// A repository.
    Repository {
        /// The name of the site or target.
        site: String,
        /// Its state.
        #[serde(flatten)]
        status: RepositoryStatus,
    },
}

impl ControlExecutor {
    pub(super) async fn show_replication(
        &self,
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        let replicator =
            self.node.replicator().ok_or("the configuration has no `extensions.replication`")?;
        if !self.is_running {
            return Err("no registry runs with this configuration on this host: run this command beside the registry, or beside a node of its cluster".into());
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
