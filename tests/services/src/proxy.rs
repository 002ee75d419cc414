//! A TCP proxy that imitates faults of networks: it delays, blocks, resets or refuses connections.

use std::{io, net::Ipv4Addr, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{Semaphore, watch},
    task::JoinSet,
};

use crate::{port, processes::Processes};

/// The most bytes forwarded at a time.
const PIECE_BYTES: usize = 64 << 10;
/// The permits that the requests of a [`Fault::SlowServer`] divide among them.
const CAPACITY_PERMITS: usize = 1 << 20;

/// A fault of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// No fault.
    None,
    /// All data arrives later by this time, in both directions.
    Latency(Duration),
    /// The server works on a limited number of requests at a time, and the others queue.
    SlowServer {
        /// How long it takes for each.
        latency: Duration,
        /// On how many it works at a time.
        requests_max: usize,
    },
    /// Connections are accepted and stay open, but no data is forwarded.
    Hang,
    /// Requests arrive, but each connection ends before its next answer.
    LoseAnswers,
    /// Each connection ends after so many bytes in one direction.
    EndsAfterBytes(usize),
    /// All connections are reset, including new ones.
    Reset,
    /// All connections are closed, and new ones are refused.
    Cut,
}

/// A TCP proxy in front of a port of this machine. It ends when it is dropped.
pub struct Proxy {
    port: u16,
    fault: watch::Sender<Fault>,
    _accepting: JoinSet<()>,
}

impl Proxy {
    /// Starts a proxy in front of the server at `target`.
    pub async fn start(target: u16) -> Self {
        Self::accepting(|listener, port, faults| accept(listener, port, target, faults)).await
    }

    /// Starts a proxy in front of the server at `target`. Its faults affect only these processes.
    pub async fn start_for(processes: Processes, target: u16) -> Self {
        Self::accepting(|listener, _, faults| accept_apart(listener, target, faults, processes))
            .await
    }

    async fn accepting<A: Future<Output = ()> + Send + 'static>(
        accept: impl FnOnce(TcpListener, u16, watch::Receiver<Fault>) -> A,
    ) -> Self {
        let (port, listener) = listen().await;
        let (fault, faults) = watch::channel(Fault::None);
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(listener, port, faults));
        Self { port, fault, _accepting: accepting }
    }

    /// Starts a proxy in front of the server at `url`, and changes `url` to the proxy's.
    pub async fn before(url: &mut String) -> Self {
        let proxy = Self::start(target(url)).await;
        redirect(url, proxy.port);
        proxy
    }

    /// Returns its port of 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Starts a fault.
    pub fn set(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }

    /// Ends the fault.
    pub fn heal(&self) {
        self.set(Fault::None);
    }
}

/// Returns the port at the end of a URL.
pub(crate) fn target(url: &str) -> u16 {
    let port = url.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    port.unwrap_or_else(|| panic!("`{url}` does not end with a port"))
}

/// Replaces the port at the end of a URL.
pub(crate) fn redirect(url: &mut String, port: u16) {
    url.truncate(url.rfind(':').map_or(0, |colon| colon + 1));
    url.push_str(&port.to_string());
}

/// Listens on a free port.
pub(crate) async fn listen() -> (u16, TcpListener) {
    let port = port::free();
    (port, TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.expect("the port is free"))
}

/// Connects a client to the server at `target`. Both connections send data without delay.
pub(crate) async fn connected(client: TcpStream, target: u16) -> io::Result<[TcpStream; 2]> {
    let both = [client, TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?];
    both.iter().try_for_each(|stream| stream.set_nodelay(true))?;
    Ok(both)
}

/// Accepts connections until the proxy is dropped, which closes them.
async fn accept(listener: TcpListener, port: u16, target: u16, mut faults: watch::Receiver<Fault>) {
    let mut listener = Some(listener);
    let capacity = Arc::new(Semaphore::new(CAPACITY_PERMITS));
    let mut connections = JoinSet::new();
    loop {
        let cut = *faults.borrow_and_update() == Fault::Cut;
        if cut {
            // A child that is just starting has a copy of the socket, which would go on listening.
            if let Some(listener) = listener.take() {
                rustix::net::shutdown(&listener, rustix::net::Shutdown::Read).ok();
            }
        } else if listener.is_none() {
            listener = Some(
                TcpListener::bind((Ipv4Addr::LOCALHOST, port))
                    .await
                    .expect("the port is free still"),
            );
        }
        let accepted = async {
            match &listener {
                Some(listener) => listener.accept().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = faults.changed() => if changed.is_err() { return },
            accepted = accepted => if let Ok((client, _)) = accepted {
                connections.spawn(connection(client, target, faults.clone(), capacity.clone()));
            },
            // Forgets a connection that has ended.
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Accepts connections until the proxy is dropped, which closes them. It accepts during faults too,
/// because only then does it learn which process connects.
async fn accept_apart(
    listener: TcpListener,
    target: u16,
    faults: watch::Receiver<Fault>,
    processes: Processes,
) {
    let (_nothing, no_faults) = watch::channel(Fault::None);
    let capacity = Arc::new(Semaphore::new(CAPACITY_PERMITS));
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => if let Ok((client, _)) = accepted {
                let (processes, faults, no_faults) = (processes.clone(), faults.clone(), no_faults.clone());
                let capacity = capacity.clone();
                connections.spawn(async move {
                    let faults = if processes.made(&client).await { faults } else { no_faults };
                    connection(client, target, faults, capacity).await;
                });
            },
            // Forgets a connection that has ended.
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn connection(
    client: TcpStream,
    target: u16,
    mut faults: watch::Receiver<Fault>,
    capacity: Arc<Semaphore>,
) {
    let Ok(both) = connected(client, target).await else { return };
    let sockets: Vec<_> = both.iter().map(duplicate).collect();
    let [(from_client, to_client), (from_server, to_server)] = both.map(TcpStream::into_split);
    let (up, down) = (
        pump(from_client, to_server, faults.clone(), ProxyDirection::Requests, &capacity),
        pump(from_server, to_client, faults.clone(), ProxyDirection::Answers, &capacity),
    );
    let ended = async { tokio::join!(up, down) };
    tokio::select! {
        // Data that was sent after the fault began must not get through.
        biased;
        _ = faults.wait_for(|fault| matches!(fault, Fault::Reset | Fault::Cut)) => {}
        _ = ended => {}
    }
    if *faults.borrow() == Fault::Reset {
        for socket in sockets.into_iter().flatten() {
            // Closing a socket without lingering resets the connection.
            rustix::net::sockopt::set_socket_linger(&socket, Some(Duration::ZERO)).ok();
        }
    }
}

fn duplicate(stream: &TcpStream) -> io::Result<std::os::fd::OwnedFd> {
    use std::os::fd::AsFd;
    stream.as_fd().try_clone_to_owned()
}

/// The direction of data through the proxy.
#[derive(Clone, Copy, PartialEq)]
enum ProxyDirection {
    Requests,
    Answers,
}

/// Forwards data as the current fault allows.
async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut faults: watch::Receiver<Fault>,
    direction: ProxyDirection,
    capacity: &Semaphore,
) -> io::Result<()> {
    let (mut piece, mut carried) = (vec![0; PIECE_BYTES], 0);
    loop {
        let length = from.read(&mut piece).await?;
        carried += length;
        let fault =
            *faults.wait_for(|fault| *fault != Fault::Hang).await.map_err(io::Error::other)?;
        if let Fault::Latency(latency) = fault {
            tokio::time::sleep(latency).await;
        }
        if let Fault::SlowServer { latency, requests_max } = fault
            && direction == ProxyDirection::Requests
            && length > 0
        {
            let _working = capacity.acquire_many((CAPACITY_PERMITS / requests_max) as u32).await;
            tokio::time::sleep(latency).await;
        }
        if fault == Fault::LoseAnswers && direction == ProxyDirection::Answers {
            return to.shutdown().await;
        }
        if matches!(fault, Fault::EndsAfterBytes(limit) if carried > limit) {
            return to.shutdown().await;
        }
        if length == 0 {
            return to.shutdown().await;
        }
        to.write_all(&piece[..length]).await?;
    }
}
