//! Serves a registry and a node's part of the cluster.

mod blobs;
mod catalog;
mod cluster;
mod uploads;

use std::sync::Arc;

use futures::stream::BoxStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use zot_contract::Registry;
use zot_proto::v1::{
    admin_service_server::AdminServiceServer, blob_service_server::BlobServiceServer,
    catalog_service_server::CatalogServiceServer, cluster_service_server::ClusterServiceServer,
    image_service_server::ImageServiceServer, manifest_service_server::ManifestServiceServer,
    project_service_server::ProjectServiceServer, upload_service_server::UploadServiceServer,
    user_service_server::UserServiceServer,
};

use self::cluster::ServedCluster;
use crate::{ClusterPlane, MESSAGE_BYTES_MAX, status::Refusal};

pub(crate) use self::cluster::VIEW_REPEATED_EVERY;

/// The response stream of a call.
pub(crate) type ResponseStream<T> = BoxStream<'static, Result<T, Refusal>>;

/// The services of the internal plane.
#[derive(Clone)]
pub struct PlaneServices {
    /// Serves images.
    pub registry: Arc<dyn Registry>,
    /// Serves the cluster, if there is one.
    pub cluster: Option<Arc<dyn ClusterPlane>>,
}

/// Returns the services. The registry and the cluster's plane check the callers themselves. Endless
/// streams end with `stop`.
pub(crate) fn routes(services: PlaneServices, stop: &CancellationToken) -> Routes {
    let content = content(services.registry);
    let Some(plane) = services.cluster else {
        return content;
    };
    let served = ServedCluster { plane, stop: stop.clone() };
    content
        .add_service(ClusterServiceServer::new(served).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

fn content(registry: Arc<dyn Registry>) -> Routes {
    let served = GrpcRegistry { registry };
    Routes::new(BlobServiceServer::new(served.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(
            UploadServiceServer::new(served.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(
            ManifestServiceServer::new(served.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(
            ImageServiceServer::new(served.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(
            UserServiceServer::new(served.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(
            ProjectServiceServer::new(served.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(
            AdminServiceServer::new(served.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(CatalogServiceServer::new(served).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// The served registry.
#[derive(Clone)]
pub(crate) struct GrpcRegistry {
    pub(crate) registry: Arc<dyn Registry>,
}
