//! Serves a node's part of the cluster.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use prost::Message as _;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response};
use zot_admin::{AdminCall, AdminMessage, failure};
use zot_cluster::{ClusterView, NodeId};
use zot_contract::RegistryChanges;
use zot_proto::v1::{self, cluster_service_server::ClusterService};
use zot_runtime::fairness::RequestFlow;

use super::ResponseStream;
use crate::{
    ClusterPlane, PlaneError,
    convert::{WireForm, loss_policy, state_message, view_message},
    proof::{self, ProvableMessage},
    status::{Refusal, RpcResult},
};

/// How often an unchanged view is repeated.
pub(crate) const VIEW_REPEATED_EVERY: Duration = Duration::from_secs(1);

/// The served cluster.
#[derive(Clone)]
pub(super) struct ServedCluster {
    pub(super) plane: Arc<dyn ClusterPlane>,
    /// Ends the streams of views, which have no end of their own.
    pub(super) stop: CancellationToken,
}

impl ServedCluster {
    /// Returns the message of a request after checking its proof.
    fn admitted<T: ProvableMessage>(&self, request: Request<T>) -> Result<T, Refusal> {
        let (proofs, caller) = (
            proof::of(&request),
            request.extensions().get::<Option<SocketAddr>>().copied().flatten(),
        );
        let message = request.into_inner();
        self.plane.admit(message.call(), &proofs, caller).map_err(PlaneError::Disbelieved)?;
        Ok(message)
    }
}

#[tonic::async_trait]
impl ClusterService for ServedCluster {
    type WatchViewsStream = ResponseStream<v1::View>;
    type WatchChangesStream = ResponseStream<v1::Changes>;
    type RunOperationStream = ResponseStream<v1::OperationLine>;

    async fn peer(&self, request: Request<v1::PeerMessage>) -> RpcResult<v1::PeerMessage> {
        let content = self.plane.peer(self.admitted(request)?.content).await?;
        Ok(Response::new(v1::PeerMessage { content }))
    }

    async fn watch_views(
        &self,
        request: Request<v1::WatchViewsRequest>,
    ) -> RpcResult<Self::WatchViewsStream> {
        self.admitted(request)?;
        let views = repeated(self.plane.views()).map(|view| Ok(view_message(&view)));
        Ok(Response::new(views.take_until(self.stop.clone().cancelled_owned()).boxed()))
    }

    async fn watch_changes(
        &self,
        request: Request<v1::WatchChangesRequest>,
    ) -> RpcResult<Self::WatchChangesStream> {
        self.admitted(request)?;
        let changes =
            interrupted(self.plane.changes()).map(|changes| Ok(v1::Changes::from(changes)));
        Ok(Response::new(changes.take_until(self.stop.clone().cancelled_owned()).boxed()))
    }

    async fn status(&self, request: Request<v1::StatusRequest>) -> RpcResult<v1::ClusterStatus> {
        let probes = self.admitted(request)?.probe_stores;
        let store_failures = if probes {
            RequestFlow::EXEMPT.scope(self.plane.probe_stores()).await
        } else {
            Vec::new()
        };
        let status = state_message(self.plane.status().await?);
        Ok(Response::new(v1::ClusterStatus { store_failures, ..status }))
    }

    async fn activity(&self, request: Request<v1::ActivityRequest>) -> RpcResult<v1::NodeActivity> {
        self.admitted(request)?;
        Ok(Response::new(self.plane.activity().await.into_message()))
    }

    async fn report_audit(
        &self,
        request: Request<v1::AuditReport>,
    ) -> RpcResult<v1::AuditReportResponse> {
        let report = v1::AuditedChanges::decode(self.admitted(request)?.content);
        let reason = |error: prost::DecodeError| PlaneError::Refused { reason: error.to_string() };
        let changes = report.map_err(reason)?.changes;
        self.plane.note_audited(WireForm::from_message(changes));
        Ok(Response::new(v1::AuditReportResponse {}))
    }

    async fn drain(&self, request: Request<v1::DrainRequest>) -> RpcResult<v1::DrainResponse> {
        self.plane.drain(NodeId(self.admitted(request)?.node)).await?;
        Ok(Response::new(v1::DrainResponse {}))
    }

    async fn undrain(
        &self,
        request: Request<v1::UndrainRequest>,
    ) -> RpcResult<v1::UndrainResponse> {
        self.plane.undrain(NodeId(self.admitted(request)?.node)).await?;
        Ok(Response::new(v1::UndrainResponse {}))
    }

    async fn remove(&self, request: Request<v1::RemoveRequest>) -> RpcResult<v1::RemoveResponse> {
        let request = self.admitted(request)?;
        self.plane.remove(NodeId(request.node), loss_policy(&request)).await?;
        Ok(Response::new(v1::RemoveResponse {}))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> RpcResult<v1::JoinResponse> {
        self.plane.join(&self.admitted(request)?.address).await?;
        Ok(Response::new(v1::JoinResponse {}))
    }

    async fn run_operation(
        &self,
        request: Request<v1::RunOperationRequest>,
    ) -> RpcResult<Self::RunOperationStream> {
        let call = serde_json::from_slice::<AdminCall>(&self.admitted(request)?.content);
        let messages = match (call, self.plane.administration()) {
            (Ok(call), Some(node))
                if call.operation.remote().is_some() || call.operation.is_internal() =>
            {
                node.execute(call)
            }
            (Ok(_), _) => failure("this operation runs only on the node's own host"),
            (Err(error), _) => {
                failure(format!("it does not know this operation ({error}): upgrade it"))
            }
        };
        let line = |message: AdminMessage| {
            let content = serde_json::json!(message).to_string().into();
            Ok(v1::OperationLine { content })
        };
        let lines = messages.map(line).take_until(self.stop.clone().cancelled_owned());
        Ok(Response::new(lines.boxed()))
    }
}

/// Adds an empty report whenever there is none for a while, beginning with one.
fn interrupted(
    changes: BoxStream<'static, RegistryChanges>,
) -> impl Stream<Item = RegistryChanges> + Send {
    let next = async |mut changes: BoxStream<'static, RegistryChanges>| {
        let next = timeout(VIEW_REPEATED_EVERY, changes.next()).await;
        Some((next.unwrap_or_else(|_| Some(RegistryChanges::default()))?, changes))
    };
    stream::iter([RegistryChanges::default()]).chain(stream::unfold(changes, next))
}

/// Repeats each view until there is a newer one.
fn repeated(views: BoxStream<'static, ClusterView>) -> impl Stream<Item = ClusterView> + Send {
    let next = async |(mut views, last): (BoxStream<'static, ClusterView>, Option<ClusterView>)| {
        let view = match (timeout(VIEW_REPEATED_EVERY, views.next()).await, last) {
            (Ok(newer), _) => newer?,
            (Err(_), Some(last)) => last,
            (Err(_), None) => views.next().await?,
        };
        Some((view.clone(), (views, Some(view))))
    };
    stream::unfold((views, None), next)
}
