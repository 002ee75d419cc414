//! A registry in another process.

mod blobs;
mod catalog;
mod cluster;
mod named_nodes;
mod notify;
mod peers;
mod stream_limit;
mod uploads;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use prost::Message;
use tokio::time::timeout;
use tonic::{Request, Response, transport::Channel};
use zot_contract::RegistryError;
use zot_macros::boxed;
use zot_proto::v1::{
    self, admin_service_client::AdminServiceClient, blob_service_client::BlobServiceClient,
    catalog_service_client::CatalogServiceClient, cluster_service_client::ClusterServiceClient,
    image_service_client::ImageServiceClient, lane_request::Kind as Question,
    manifest_service_client::ManifestServiceClient, project_service_client::ProjectServiceClient,
    upload_service_client::UploadServiceClient, user_service_client::UserServiceClient,
};

use self::stream_limit::StreamLimit;
use crate::{
    InvalidAddress, MESSAGE_BYTES_MAX, NodeDialer,
    lanes::LanePool,
    proof::RequestProver,
    status::{self, RpcResult, UNNAMED_NODE, UnreachablePeer},
};

pub use cluster::ClusterClient;
pub use named_nodes::{LostNodes, fetch_views};
pub use notify::notify_members;
pub use peers::{PeerError, PeerTransport};

/// How long a call without a stream may take. [`RemoteRegistry::with_deadline`] changes it.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// How long a node may take to store a manifest or to mount a blob. It first fetches blobs that
/// only an upstream has, and copies a blob if repositories do not share their bytes.
const COPIED_WITHIN: Duration = Duration::from_secs(60 * 60);

/// The number of connections for streams. One connection uses one core at a time.
const STREAM_CONNECTIONS: usize = 2;

/// A [`zot_contract::Registry`] that sends its calls to another process. Cloning is cheap; clones
/// share the connections.
///
/// A connection is made by the first call, and again after it was lost. A call that fails because
/// of its connection returns [`zot_contract::RegistryError::Unavailable`] and is not repeated.
#[derive(Clone)]
pub struct RemoteRegistry {
    address: Arc<str>,
    /// For calls without a body, so that blobs do not delay them.
    pub(crate) calls: Channel,
    streams: Arc<BodyChannels>,
    /// Limits the calls on `calls`.
    unary_calls: StreamLimit,
    /// Limits the downloads on `streams` that have not begun.
    downloads: StreamLimit,
    lanes: LanePool,
    prover: RequestProver,
    deadline: Duration,
}

/// The connections for bodies, used in turn.
struct BodyChannels {
    channels: [Channel; STREAM_CONNECTIONS],
    next: AtomicUsize,
}

impl BodyChannels {
    fn next(&self) -> Channel {
        let [first, second] = &self.channels;
        let turn = self.next.fetch_add(1, Ordering::Relaxed);
        if turn.is_multiple_of(2) { first.clone() } else { second.clone() }
    }
}

impl RemoteRegistry {
    /// Returns the registry at `address`, such as `127.0.0.1:5001`. Needs a tokio runtime.
    pub fn dial(dialer: &NodeDialer, address: &str) -> Result<Self, InvalidAddress> {
        let channels = [dialer.channel(address)?, dialer.channel(address)?];
        let streams = Arc::new(BodyChannels { channels, next: AtomicUsize::new(0) });
        let lanes = LanePool::new(dialer.destination(address)?);
        Ok(Self {
            calls: dialer.channel(address)?,
            address: address.into(),
            streams,
            unary_calls: StreamLimit::new(1),
            downloads: StreamLimit::new(STREAM_CONNECTIONS),
            lanes,
            prover: dialer.prover(),
            deadline: DEADLINE,
        })
    }

    /// Returns the same registry with another deadline for calls without a stream.
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Returns the same registry with a deadline for calls in which the node may copy blobs or read
    /// a whole repository.
    pub(crate) fn patient(&self) -> Self {
        self.clone().with_deadline(self.deadline.max(COPIED_WITHIN))
    }

    /// Returns whether the process responds within a time and accepts calls of this one. It does
    /// not use its stores for that.
    #[boxed]
    pub async fn responds_within(&self, within: Duration) -> bool {
        let mut client = ClusterServiceClient::new(self.calls.clone());
        match timeout(within, client.watch_views(self.prover.request(v1::WatchViewsRequest {})))
            .await
        {
            Ok(Err(refusal)) => !UnreachablePeer::caused(&status::error(&refusal)),
            answered => answered.is_ok(),
        }
    }

    pub(crate) fn blobs(&self) -> BlobServiceClient<Channel> {
        BlobServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn blob_streams(&self) -> BlobServiceClient<Channel> {
        BlobServiceClient::new(self.streams.next()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn uploads(&self) -> UploadServiceClient<Channel> {
        UploadServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn upload_streams(&self) -> UploadServiceClient<Channel> {
        UploadServiceClient::new(self.streams.next()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn manifests(&self) -> ManifestServiceClient<Channel> {
        ManifestServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn catalog(&self) -> CatalogServiceClient<Channel> {
        CatalogServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn images(&self) -> ImageServiceClient<Channel> {
        ImageServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn users(&self) -> UserServiceClient<Channel> {
        UserServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn projects(&self) -> ProjectServiceClient<Channel> {
        ProjectServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.calls.clone())
    }

    /// Returns a request that tells the server its deadline.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.deadline);
        request
    }

    /// Sends a frequent request over a lane, or over gRPC when no lane is available. HTTP/2 makes
    /// such a request up to twice as expensive.
    pub(crate) async fn often<Q: Clone, A: Message + Default>(
        &self,
        message: Q,
        question: fn(Q) -> Question,
        call: impl AsyncFnOnce(Request<Q>) -> RpcResult<A>,
    ) -> Result<A, RegistryError> {
        match timeout(self.deadline, self.lanes.send_request(question(message.clone()))).await {
            Ok(Some(answer)) => answer.map_err(|error| self.named(error)),
            Ok(None) => self.await_response(call(self.request(message))).await,
            Err(_) => Err(status::overdue(self.deadline)),
        }
    }

    /// Returns the response to a call without a stream, or an error at its deadline.
    pub(crate) async fn await_response<T>(
        &self,
        call: impl Future<Output = RpcResult<T>>,
    ) -> Result<T, RegistryError> {
        let _stream = self.unary_calls.acquire(self.deadline).await?;
        let response =
            timeout(self.deadline, call).await.map_err(|_| status::overdue(self.deadline))?;
        response.map(Response::into_inner).map_err(|refusal| self.named(status::error(&refusal)))
    }

    /// Like `await_response`, but tells a node of a release without the method from one that fails.
    pub(crate) async fn await_new_method<T>(
        &self,
        call: impl Future<Output = RpcResult<T>>,
    ) -> Result<T, RegistryError> {
        let mut is_older = false;
        let noting = async {
            let response = call.await;
            is_older = response.as_ref().is_err_and(status::is_unknown_method);
            response
        };
        let response = self.await_response(noting).await;
        if is_older {
            return Err(RegistryError::OlderMember { member: self.address.to_string() });
        }
        response
    }

    /// Adds the address of the node to the error of an older release, which does not say it.
    fn named(&self, error: RegistryError) -> RegistryError {
        match error {
            RegistryError::OlderMember { member } if member == UNNAMED_NODE => {
                RegistryError::OlderMember { member: self.address.to_string() }
            }
            error => error,
        }
    }
}

impl fmt::Debug for RemoteRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteRegistry")
            .field("address", &self.address)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}
