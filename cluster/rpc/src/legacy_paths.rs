//! Compatibility with release `2919b011`, which has the methods of `AdminService` in
//! `ManifestService`. The messages are the same, so both ends only rewrite the path.
//!
//! Delete this module when rolling upgrades from that release are no longer supported.

use std::convert::identity;

use tonic::{
    body::Body,
    codegen::http::{Request, Uri},
    transport::Channel,
};
use tower::util::MapRequest;
use zot_proto::v1::admin_service_client::AdminServiceClient;

use crate::{
    MESSAGE_BYTES_MAX,
    status::{RpcResult, is_unknown_method},
};

/// The legacy path and the current path of each method that has moved.
const MOVED: [(&str, &str); 2] = [
    ("/zot.v1.ManifestService/AnswerSite", "/zot.v1.AdminService/AnswerSite"),
    ("/zot.v1.ManifestService/AcceptImage", "/zot.v1.AdminService/AcceptImage"),
];

type PathRewrite = fn(Request<Body>) -> Request<Body>;

/// A client that calls either the current or the legacy paths.
pub(crate) type AdminClient = AdminServiceClient<MapRequest<Channel, PathRewrite>>;

/// Makes a call at its current path, and repeats it at the legacy path if the node does not have
/// the method. Such a node has not run the call, so it runs once.
pub(crate) async fn with_fallback<T, F>(
    channel: &Channel,
    call: impl Fn(AdminClient) -> F,
) -> RpcResult<T>
where
    F: Future<Output = RpcResult<T>>,
{
    let client = |rewrite: PathRewrite| {
        AdminServiceClient::new(MapRequest::new(channel.clone(), rewrite))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    };
    match call(client(identity)).await {
        Err(status) if is_unknown_method(&status) => {}
        response => return response,
    }
    call(client(to_legacy)).await
}

/// Directs the request of an older gateway or command to the current path.
pub(crate) fn to_current(request: Request<Body>) -> Request<Body> {
    match MOVED.iter().find(|(legacy, _)| *legacy == request.uri().path()) {
        Some((_, current)) => with_path(request, current),
        None => request,
    }
}

fn to_legacy(request: Request<Body>) -> Request<Body> {
    match MOVED.iter().find(|(_, current)| *current == request.uri().path()) {
        Some((legacy, _)) => with_path(request, legacy),
        None => request,
    }
}

/// The URI needs no scheme or authority: the channel adds them, and the server ignores them.
fn with_path(mut request: Request<Body>, path: &'static str) -> Request<Body> {
    *request.uri_mut() = Uri::from_static(path);
    request
}
