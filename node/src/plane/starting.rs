//! Listens on the address of a node's internal plane while the node starts.

use std::{borrow::Cow, io, sync::Arc};

use anyhow::Context as _;
use parking_lot::Mutex;
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use zot_rpc::serve_start;
use zot_runtime::{listening, tasks::spawn, tls::TlsSource};

use super::address::NodeEndpoint;

/// Reports the progress of a starting node to its callers. Gateways ask another member then, and
/// show the progress if there is none.
#[derive(Debug)]
pub struct StartingPlane {
    place: NodeEndpoint,
    listener: Arc<TcpListener>,
    doing: Arc<Mutex<Cow<'static, str>>>,
    answering: JoinHandle<()>,
    stop: CancellationToken,
}

impl StartingPlane {
    /// Starts to listen.
    pub(super) async fn listen(
        place: NodeEndpoint,
        tls: Option<Arc<TlsSource>>,
    ) -> io::Result<Self> {
        let listener = Arc::new(listening::bind(&place.listen).await?.listen(listening::BACKLOG)?);
        let (doing, stop) =
            (Arc::new(Mutex::new(Cow::Borrowed("opening the storage"))), CancellationToken::new());
        let shared = Arc::clone(&doing);
        let answering = serve_start(
            Arc::clone(&listener),
            tls,
            Arc::new(move || shared.lock().to_string()),
            stop.clone(),
        );
        Ok(Self { place, listener, doing, answering: spawn(answering), stop })
    }

    /// Sets the current step of the start.
    pub fn is_doing(&self, what: impl Into<Cow<'static, str>>) {
        *self.doing.lock() = what.into();
    }

    /// The place of the node.
    pub(super) fn endpoint(&self) -> &NodeEndpoint {
        &self.place
    }

    /// Stops responding. Connections that come now wait for whoever accepts them next.
    pub(super) async fn end(self) -> anyhow::Result<(NodeEndpoint, Arc<TcpListener>)> {
        self.stop.cancel();
        self.answering.await.context("report the startup progress to callers")?;
        Ok((self.place, self.listener))
    }
}
