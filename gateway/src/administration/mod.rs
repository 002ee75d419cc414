//! The administrative operations of a gateway. It executes those on pull policies and on the
//! cluster's members itself, and passes all others to the nodes.

mod membership;
mod newest_status;
mod status;

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, watch};
use zot_admin::{
    AdminCall, AdminEvent, AdminOperation, AdminStream, Administration, OperationTarget, failure,
    start_operation,
};
use zot_config::Config;
use zot_contract::Registry;
use zot_macros::boxed;

pub use self::membership::ClusterMembership;
use crate::pull_rules::PullRuleReport;

/// The most operations at a time. Further ones fail.
const OPERATIONS_MAX: usize = 16;

/// Executes the operations of the management API.
pub(crate) struct GatewayAdministration {
    configurations: watch::Receiver<Arc<Config>>,
    registry: Arc<dyn Registry>,
    nodes: Arc<dyn Administration>,
    running: Arc<Semaphore>,
}

impl GatewayAdministration {
    pub(crate) fn new(
        configurations: watch::Receiver<Arc<Config>>,
        registry: Arc<dyn Registry>,
        nodes: Arc<dyn Administration>,
    ) -> Self {
        Self { configurations, registry, nodes, running: Arc::new(Semaphore::new(OPERATIONS_MAX)) }
    }

    fn execute_here(&self, operation: AdminOperation) -> AdminStream {
        let config = Arc::clone(&self.configurations.borrow());
        let registry = Arc::clone(&self.registry);
        start_operation(|responses| {
            async move {
                let items = match &operation {
                    AdminOperation::CheckRules { .. } | AdminOperation::ListRefusedImages => {
                        check_rules(&config, registry, &operation).await?
                    }
                    _ => {
                        let cluster =
                            config.cluster.as_ref().ok_or("this registry is not a cluster")?;
                        let source = "the gateway's configuration".to_owned();
                        let members = ClusterMembership { cluster, source, node: None };
                        vec![members.execute(&operation).await?]
                    }
                };
                for item in items {
                    responses.send(AdminEvent::Item(item)).await?;
                }
                Ok(())
            }
            .boxed()
        })
    }
}

impl Administration for GatewayAdministration {
    fn execute(&self, call: AdminCall) -> AdminStream {
        let Ok(permit) = Arc::clone(&self.running).try_acquire_owned() else {
            return failure(format!(
                "{OPERATIONS_MAX} administrative operations are running: wait for one to end"
            ));
        };
        let messages = match call.operation.remote() {
            Some((_, OperationTarget::Gateway)) => self.execute_here(call.operation),
            Some(_) => self.nodes.execute(call),
            None => failure("this operation runs only on the registry's own host"),
        };
        let holding = messages.inspect(move |_| {
            let _held = &permit;
        });
        holding.boxed()
    }
}

/// Executes an operation on the pull policies of a configuration, and returns its items.
#[boxed]
pub async fn check_rules(
    config: &Config,
    registry: Arc<dyn Registry>,
    operation: &AdminOperation,
) -> anyhow::Result<Vec<Value>> {
    let report = PullRuleReport::new(config, registry)?;
    Ok(match operation {
        AdminOperation::CheckRules { repository, reference } => {
            report.of_image(repository, reference).await?.iter().map(|it| json!(it)).collect()
        }
        AdminOperation::ListRefusedImages => {
            report.refused().await?.iter().map(|it| json!(it)).collect()
        }
        other => anyhow::bail!("{other:?} is no operation on pull policies"),
    })
}
