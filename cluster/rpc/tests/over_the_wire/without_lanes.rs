//! A node that responds over gRPC and has no lane free.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use zot_contract::Registry;
use zot_rpc::{NodeDialer, RemoteRegistry};

use crate::wire::Server;

/// Passes gRPC on, and closes every lane.
pub(crate) struct NodeWithoutLanes {
    address: SocketAddr,
    /// The number of closed lanes.
    pub(crate) refused: Arc<AtomicUsize>,
    task: JoinHandle<()>,
    _server: Server,
}

impl NodeWithoutLanes {
    pub(crate) async fn start(registry: Arc<dyn Registry>) -> Self {
        let server = Server::start(registry, 0).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, behind, refused) =
            (listener.local_addr().unwrap(), server.address.clone(), Arc::new(AtomicUsize::new(0)));
        let count = Arc::clone(&refused);
        let task = tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(pass(caller, behind.clone(), Arc::clone(&count)));
            }
        });
        Self { address, refused, task, _server: server }
    }

    pub(crate) fn remote(&self) -> RemoteRegistry {
        RemoteRegistry::dial(&NodeDialer::plain(), &self.address.to_string()).unwrap()
    }
}

impl Drop for NodeWithoutLanes {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn pass(
    mut caller: TcpStream,
    behind: String,
    refused: Arc<AtomicUsize>,
) -> std::io::Result<()> {
    let mut first = [0; 3];
    caller.read_exact(&mut first).await?;
    if &first != b"PRI" {
        refused.fetch_add(1, Ordering::Relaxed);
        return Ok(());
    }
    let mut server = TcpStream::connect(behind).await?;
    // Small messages would wait for each other's acknowledgement.
    caller.set_nodelay(true)?;
    server.set_nodelay(true)?;
    server.write_all(&first).await?;
    copy_bidirectional(&mut caller, &mut server).await.map(drop)
}
