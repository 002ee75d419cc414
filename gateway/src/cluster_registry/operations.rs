//! Sends each administrative operation to the nodes that it concerns, and combines their results.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, future::join_all};
use serde_json::Value;
use tokio::time::timeout;
use zot_admin::{
    AdminCall, AdminEvent, AdminExecutor, AdminMessage, AdminResponses, AdminStream,
    OperationTarget, SILENCE_MAX, start_operation,
};
use zot_cluster::{ClusterView, Member, MemberStorage, RepositoryPlacement};
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_rpc::{ClusterClient, NodeDialer, PlaneError};
use zot_runtime::telemetry::chain;

use super::ClusterRegistry;

/// How long a node may take to respond before another one gets the operation.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl AdminExecutor for ClusterRegistry {
    fn execute(&self, call: AdminCall) -> AdminStream {
        let cluster = self.clone();
        start_operation(|responses| {
            async move {
                for operation in call.operation.clone().parts() {
                    let placement = cluster.directory.placement()?;
                    let call = AdminCall { operation, ..call.clone() };
                    run(cluster.members.dialer(), &placement, &call, &responses).await?;
                }
                Ok(())
            }
            .boxed()
        })
    }
}

/// Returns the candidates for each run of an operation. The first one that responds executes it.
fn candidates<'a>(
    placement: &'a RepositoryPlacement,
    target: OperationTarget<'_>,
) -> Vec<Vec<&'a Member>> {
    let view = placement.view();
    let is_shared = view.storage == MemberStorage::Shared;
    match target {
        OperationTarget::Repository(name) => {
            let candidates = placement.candidates(name);
            vec![candidates.take(if is_shared { usize::MAX } else { 1 }).collect()]
        }
        OperationTarget::Stores if is_shared => vec![view.owners().collect()],
        OperationTarget::Stores | OperationTarget::Owners => {
            view.owners().map(|member| vec![member]).collect()
        }
        OperationTarget::Gateway => Vec::new(),
    }
}

#[boxed]
async fn run(
    dialer: &NodeDialer,
    placement: &RepositoryPlacement,
    call: &AdminCall,
    responses: &AdminResponses,
) -> Result<(), BoxError> {
    let target = call.operation.remote().map_or(OperationTarget::Gateway, |(_, target)| target);
    let runs = candidates(placement, target);
    if runs.iter().all(Vec::is_empty) {
        return Err("no node is up: `zot cluster status` shows the nodes".into());
    }
    let view = placement.view();
    let merger = call.operation.merger();
    let relay = OperationRelay { dialer, view, call, responses, keeps_items: merger.is_some() };
    let mut running = Vec::new();
    for candidates in &runs {
        running.push(relay.run(candidates, runs.len() > 1));
    }
    let mut items = Vec::new();
    let mut failures = Vec::new();
    for outcome in join_all(running).await {
        match outcome {
            Ok(kept) => items.extend(kept),
            Err(failure) => failures.push(failure),
        }
    }
    if let Some(merge) = merger {
        for item in merge(items, view.storage)? {
            responses.send(AdminEvent::Item(item)).await?;
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(describe(&failures).into()) }
}

/// Why a node did not complete an operation.
struct NodeFailure {
    node: String,
    reason: String,
}

/// Names each reason once, with its nodes.
fn describe(failures: &[NodeFailure]) -> String {
    let groups = failures.chunk_by(|one, other| one.reason == other.reason).map(|group| {
        let nodes: Vec<&str> = group.iter().map(|failure| failure.node.as_str()).collect();
        format!("{}: {}", nodes.join(", "), group[0].reason)
    });
    groups.collect::<Vec<_>>().join("; ")
}

/// Passes the messages of nodes on to the caller of an operation.
struct OperationRelay<'a> {
    dialer: &'a NodeDialer,
    view: &'a ClusterView,
    call: &'a AdminCall,
    responses: &'a AdminResponses,
    /// Whether the items are merged before the caller gets them.
    keeps_items: bool,
}

impl OperationRelay<'_> {
    /// Runs the operation on one of the candidates. Returns the items that it kept.
    async fn run(
        &self,
        candidates: &[&Member],
        has_others: bool,
    ) -> Result<Vec<Value>, NodeFailure> {
        let (node, mut messages) = self.start(candidates).await?;
        let mut kept = Vec::new();
        let reason = loop {
            let event = match messages.next().await {
                Some(AdminMessage::Heartbeat {}) => continue,
                Some(AdminMessage::Done {}) => return Ok(kept),
                Some(AdminMessage::Failed(reason)) => break reason,
                None => break "the connection was lost".to_owned(),
                Some(AdminMessage::Event(AdminEvent::Item(item))) if self.keeps_items => {
                    kept.push(item);
                    continue;
                }
                Some(AdminMessage::Event(AdminEvent::Remark(remark))) if has_others => {
                    AdminEvent::Remark(format!("{node}: {remark}"))
                }
                Some(AdminMessage::Event(event)) => event,
            };
            if let Err(error) = self.responses.send(event).await {
                break error.to_string();
            }
        };
        Err(NodeFailure { node, reason })
    }

    /// Starts the operation. It goes to the next candidate only if the last one cannot have begun it.
    async fn start(&self, candidates: &[&Member]) -> Result<(String, AdminStream), NodeFailure> {
        let mut last = NodeFailure { node: String::new(), reason: String::new() };
        for (index, member) in candidates.iter().enumerate() {
            let node = self.view.name_of(member.id);
            // A node that nobody can replace may be slow.
            let within = if index + 1 < candidates.len() { RESPONSE_TIMEOUT } else { SILENCE_MAX };
            let client = match self.connect(member, within).await {
                Ok(client) => client,
                Err(reason) => {
                    last = NodeFailure { node, reason };
                    continue;
                }
            };
            let call = AdminCall { node: Some(node.clone()), ..self.call.clone() };
            match client.run_operation(&call).await {
                Ok(messages) => return Ok((node, messages)),
                Err(PlaneError::Refused { reason }) => last = NodeFailure { node, reason },
                Err(error) => return Err(NodeFailure { node, reason: chain(&error).to_string() }),
            }
        }
        Err(last)
    }

    async fn connect(&self, member: &Member, within: Duration) -> Result<ClusterClient, String> {
        let client = ClusterClient::dial(self.dialer, &member.address);
        let client = client.map_err(|error| error.to_string())?;
        match timeout(within, client.status()).await {
            Ok(Ok(_)) => Ok(client),
            Ok(Err(PlaneError::Unavailable(cause))) => {
                Err(format!("it does not respond: {}", chain(&*cause)))
            }
            Ok(Err(error)) => Err(chain(&error).to_string()),
            Err(_) => Err("it does not respond".to_owned()),
        }
    }
}
