//! Responds to the callers of a starting node. They learn its progress, and fail over to another
//! node.

use std::{convert::Infallible, future, sync::Arc, time::Duration};

use tokio::{net::TcpListener, sync::mpsc, time::sleep};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::service_fn;
use zot_macros::boxed;
use zot_runtime::tls::TlsSource;

use crate::{status, transport};

/// How long callers may take to close their connections. They have a response already.
const CLOSED_WITHIN: Duration = Duration::from_millis(500);

/// Responds to every call with what `doing` returns, until `stop` is cancelled.
#[boxed]
pub async fn serve_start(
    listener: Arc<TcpListener>,
    tls: Option<Arc<TlsSource>>,
    doing: Arc<dyn Fn() -> String + Send + Sync>,
    stop: CancellationToken,
) {
    // A caller whose lane is closed uses gRPC.
    let (lanes, _) = mpsc::channel(1);
    let incoming = transport::sorted(transport::incoming(listener, tls), lanes);
    let response = service_fn(move |_| {
        future::ready(Ok::<_, Infallible>(status::refusal_of_start(doing()).into_http::<Body>()))
    });
    let answering =
        transport::server().serve_with_incoming_shutdown(response, incoming, stop.cancelled());
    let overdue = async {
        stop.cancelled().await;
        sleep(CLOSED_WITHIN).await;
    };
    tokio::select! {
        answered = answering => {
            if let Err(error) = answered {
                tracing::debug!(%error, "could not respond to callers while the node is starting");
            }
        }
        () = overdue => {}
    }
}
