//! The client for a node's cluster service.

use std::time::Duration;

use futures::{StreamExt as _, stream, stream::BoxStream};
use prost::Message as _;
use tokio::time::timeout;
use tonic::{Response, transport::Channel};
use zot_admin::{AdminCall, AdminMessage, AdminStream, SILENCE_MAX};
use zot_cluster::{
    AuditedChange, BackgroundActivity, ClusterState, ClusterView, ContentLossPolicy, NodeId,
};
use zot_contract::RegistryChanges;
use zot_macros::boxed;
use zot_proto::v1::{self, cluster_service_client::ClusterServiceClient};
use zot_runtime::telemetry::chain;

use crate::{
    InvalidAddress, MESSAGE_BYTES_MAX, NodeDialer, PlaneError,
    convert::{WireForm, parse_state, parse_view},
    proof::RequestProver,
    server::VIEW_REPEATED_EVERY,
    status::{RpcResult, is_unknown_method, plane_error, plane_overdue},
};

/// How long a call without a stream may take.
const DEADLINE: Duration = Duration::from_secs(10);
/// How long a stream of views may be silent before it counts as broken.
const VIEW_IDLE_MAX: Duration = VIEW_REPEATED_EVERY.saturating_mul(4);

/// Queries a node about its cluster, and sends it commands.
#[derive(Clone, Debug)]
pub struct ClusterClient {
    client: ClusterServiceClient<Channel>,
    prover: RequestProver,
}

impl ClusterClient {
    /// Returns a client of the node at `address`. Needs a tokio runtime.
    pub fn dial(dialer: &NodeDialer, address: &str) -> Result<Self, InvalidAddress> {
        let client = ClusterServiceClient::new(dialer.channel(address)?);
        Ok(Self {
            client: client.max_decoding_message_size(MESSAGE_BYTES_MAX),
            prover: dialer.prover(),
        })
    }

    /// Returns the node's view, then each newer one; the node repeats the same view now and then.
    /// The stream ends with an error when the node stops or falls silent.
    #[boxed]
    pub async fn watch_views(
        &self,
    ) -> Result<BoxStream<'static, Result<ClusterView, PlaneError>>, PlaneError> {
        let mut client = self.client.clone();
        let views = self
            .await_response(client.watch_views(self.prover.request(v1::WatchViewsRequest {})))
            .await?;
        let next = async |mut views: tonic::Streaming<v1::View>| {
            let message = timeout(VIEW_IDLE_MAX, views.message())
                .await
                .map_err(|_| plane_overdue(VIEW_IDLE_MAX))?;
            let view = message.map_err(|refusal| plane_error(&refusal))?;
            view.map(|view| parse_view(view).map(|view| (view, views)))
                .transpose()
                .map_err(|error| PlaneError::Unavailable(error.into()))
        };
        Ok(stream::try_unfold(views, next).boxed())
    }

    /// Returns what the node changes in the stores, from now on. It is empty now and then, and at
    /// first. The stream ends with an error when the node stops or falls silent.
    #[boxed]
    pub async fn watch_changes(
        &self,
    ) -> Result<BoxStream<'static, Result<RegistryChanges, PlaneError>>, PlaneError> {
        let mut client = self.client.clone();
        let asked = client.watch_changes(self.prover.request(v1::WatchChangesRequest {}));
        let changes = self.await_response(asked).await?;
        let next = async |mut changes: tonic::Streaming<v1::Changes>| {
            let message = timeout(VIEW_IDLE_MAX, changes.message())
                .await
                .map_err(|_| plane_overdue(VIEW_IDLE_MAX))?;
            let report = message.map_err(|refusal| plane_error(&refusal))?;
            let report = report
                .map(|report| RegistryChanges::try_from(report).map(|report| (report, changes)))
                .transpose();
            report.map_err(|error| PlaneError::Unavailable(error.into()))
        };
        Ok(stream::try_unfold(changes, next).boxed())
    }

    /// Returns what the node knows about the cluster.
    #[boxed]
    pub async fn status(&self) -> Result<ClusterState, PlaneError> {
        let status = self
            .await_response(
                self.client.clone().status(self.prover.request(v1::StatusRequest::default())),
            )
            .await?;
        parse_state(status).map_err(|error| PlaneError::Unavailable(error.into()))
    }

    /// Makes the node read from each of its stores, and returns the failures. Older releases report
    /// none.
    #[boxed]
    pub async fn probe_stores(&self) -> Result<Vec<String>, PlaneError> {
        let request = self.prover.request(v1::StatusRequest { probe_stores: true });
        Ok(self.await_response(self.client.clone().status(request)).await?.store_failures)
    }

    /// Returns what the node does in the background.
    #[boxed]
    pub async fn activity(&self) -> Result<BackgroundActivity, PlaneError> {
        let request = self.prover.request(v1::ActivityRequest {});
        self.await_response(self.client.clone().activity(request)).await.map(WireForm::from_message)
    }

    /// Reports the last changes in the audit log of this gateway.
    #[boxed]
    pub async fn report_audit(&self, changes: Vec<AuditedChange>) -> Result<(), PlaneError> {
        let changes = changes.into_message();
        let content = v1::AuditedChanges { changes }.encode_to_vec().into();
        let request = self.prover.request(v1::AuditReport { content });
        let response = self.await_response(self.client.clone().report_audit(request)).await;
        response.map(|v1::AuditReportResponse {}| ())
    }

    /// Moves a member's repositories to the others. It finishes requests in progress.
    #[boxed]
    pub async fn drain(&self, node: NodeId) -> Result<(), PlaneError> {
        let request = self.prover.request(v1::DrainRequest { node: node.0 });
        self.await_response(self.client.clone().drain(request)).await.map(|v1::DrainResponse {}| ())
    }

    /// Gives a draining member its share again.
    #[boxed]
    pub async fn undrain(&self, node: NodeId) -> Result<(), PlaneError> {
        let request = self.prover.request(v1::UndrainRequest { node: node.0 });
        self.await_response(self.client.clone().undrain(request))
            .await
            .map(|v1::UndrainResponse {}| ())
    }

    /// Removes a member from the cluster.
    #[boxed]
    pub async fn remove(&self, node: NodeId, loss: ContentLossPolicy) -> Result<(), PlaneError> {
        let request = self.prover.request(v1::RemoveRequest {
            node: node.0,
            loss_accepted: loss == ContentLossPolicy::Accepted,
        });
        self.await_response(self.client.clone().remove(request))
            .await
            .map(|v1::RemoveResponse {}| ())
    }

    /// Has the node invite the one at `address` to its cluster.
    #[boxed]
    pub async fn join(&self, address: &str) -> Result<(), PlaneError> {
        let request = self.prover.request(v1::JoinRequest { address: address.to_owned() });
        self.await_response(self.client.clone().join(request)).await.map(|v1::JoinResponse {}| ())
    }

    /// Starts an administrative operation on the node. If that fails, the node may still have
    /// begun it.
    #[boxed]
    pub async fn run_operation(&self, call: &AdminCall) -> Result<AdminStream, PlaneError> {
        let content = serde_json::json!(call).to_string().into();
        let request = self.prover.request(v1::RunOperationRequest { content });
        let mut client = self.client.clone();
        let started = timeout(DEADLINE, client.run_operation(request)).await;
        let lines = match started.map_err(|_| plane_overdue(DEADLINE))? {
            Ok(response) => response.into_inner(),
            Err(refusal) if is_unknown_method(&refusal) => {
                let reason =
                    "it runs an earlier release, which does not know this request: upgrade it";
                return Err(PlaneError::Refused { reason: reason.to_owned() });
            }
            Err(refusal) => return Err(plane_error(&refusal)),
        };
        let messages = stream::unfold(Some(lines), |lines| async move {
            let mut lines = lines?;
            let message = next_message(&mut lines).await;
            let message = message.unwrap_or_else(|it| AdminMessage::Failed(chain(&it).to_string()));
            let is_last = matches!(message, AdminMessage::Done {} | AdminMessage::Failed(_));
            Some((message, (!is_last).then_some(lines)))
        });
        Ok(messages.boxed())
    }

    async fn await_response<T>(
        &self,
        call: impl Future<Output = RpcResult<T>>,
    ) -> Result<T, PlaneError> {
        let response = timeout(DEADLINE, call).await.map_err(|_| plane_overdue(DEADLINE))?;
        response.map(Response::into_inner).map_err(|refusal| plane_error(&refusal))
    }
}

async fn next_message(
    lines: &mut tonic::Streaming<v1::OperationLine>,
) -> Result<AdminMessage, PlaneError> {
    let line =
        timeout(SILENCE_MAX, lines.message()).await.map_err(|_| plane_overdue(SILENCE_MAX))?;
    let line = line.map_err(|refusal| plane_error(&refusal))?;
    let line = line.ok_or_else(|| PlaneError::Unavailable("the node is stopping".into()))?;
    serde_json::from_slice(&line.content).map_err(|error| PlaneError::Unavailable(error.into()))
}
