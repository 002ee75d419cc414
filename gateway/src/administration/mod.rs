//! The administrative operations of a gateway. It executes the doctor, and those on pull policies and
//! on the cluster's members itself, and passes all others to the nodes.

mod doctor;
mod membership;
mod newest_status;
mod status;
mod survey;

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, watch};
use zot_admin::{
    AdminCall, AdminEvent, AdminExecutor, AdminOperation, AdminStream, OperationTarget, failure,
    start_operation,
};
use zot_config::Config;
use zot_contract::Registry;
use zot_macros::boxed;

pub use self::membership::ClusterMembership;
pub(crate) use self::{doctor::GatewayDoctor, survey::survey_nodes};
use crate::pull_rules::PullRuleReport;

/// The most operations at a time. Further ones fail.
const OPERATIONS_MAX: usize = 16;

/// Executes the operations of the management API.
pub(crate) struct GatewayAdministration {
    configurations: watch::Receiver<Arc<Config>>,
    registry: Arc<dyn Registry>,
    nodes: Arc<dyn AdminExecutor>,
    doctor: Arc<GatewayDoctor>,
    running: Arc<Semaphore>,
}

impl GatewayAdministration {
    pub(crate) fn new(
        configurations: watch::Receiver<Arc<Config>>,
        registry: Arc<dyn Registry>,
        nodes: Arc<dyn AdminExecutor>,
        doctor: Arc<GatewayDoctor>,
    ) -> Self {
        Self {
            configurations,
            registry,
            nodes,
            doctor,
            running: Arc::new(Semaphore::new(OPERATIONS_MAX)),
        }
    }

    fn diagnose(&self, has_configuration: bool) -> AdminStream {
        let config = Arc::clone(&self.configurations.borrow());
        let doctor = Arc::clone(&self.doctor);
        start_operation(|responses| {
            async move {
                let mut diagnosis = doctor.diagnose().await;
                diagnosis.configuration = has_configuration.then(|| json!(*config));
                responses.item(&diagnosis).await
            }
            .boxed()
        })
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

impl AdminExecutor for GatewayAdministration {
    fn execute(&self, call: AdminCall) -> AdminStream {
        // The doctor is needed most when operations hang.
        let is_bundle = call.operation == AdminOperation::DiagnoseWithConfiguration;
        if is_bundle || call.operation == AdminOperation::Diagnose {
            return self.diagnose(is_bundle);
        }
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
