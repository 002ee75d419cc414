//! Clients that run as daemons. Each has its own data, and its own process and mount namespaces, so
//! that nothing remains after the test.

use std::{fs::File, net::SocketAddr, os::fd::AsFd, process::Stdio, thread};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::{net::TcpListener, process::Child};
use zot_tests::{needs, wait};

use crate::program::Program;

/// The options of `unshare`. All processes in the namespaces end with them.
const NAMESPACES: &str = "--fork --pid --mount-proc --kill-child=SIGKILL";

/// A running daemon. Dropping it kills all its processes.
pub(crate) struct Daemon {
    process: Child,
    log: std::path::PathBuf,
}

impl Daemon {
    /// Starts `line` in its own namespaces.
    pub(crate) async fn start(unshare: &Program, line: &str) -> Self {
        Self::start_in(unshare, NAMESPACES, line).await
    }

    /// Like [`Self::start`], but with its own network without outside connections. First runs the
    /// shell lines in `preparation`.
    pub(crate) async fn start_apart(unshare: &Program, preparation: &str, line: &str) -> Self {
        // Without the loopback interface, containers could not publish ports there.
        let script = unshare.home().join("start");
        std::fs::write(&script, format!("set -e\nip link set lo up\n{preparation}\nexec {line}\n"))
            .expect("a script");
        Self::start_in(unshare, &format!("--net {NAMESPACES}"), &format!("sh {}", script.display()))
            .await
    }

    async fn start_in(unshare: &Program, namespaces: &str, line: &str) -> Self {
        needs::root();
        if let Err(reason) = unshare.attempt(&format!("{namespaces} true")).await {
            needs::missing(format!("cannot create namespaces: {reason}"));
        }
        let log = unshare.home().join("daemon.log");
        let file = File::create(&log).expect("the daemon's log");
        let mut command = unshare.command();
        command.args(namespaces.split(' ')).args(line.split_whitespace());
        command.stdout(file.try_clone().expect("the daemon's log")).stderr(Stdio::from(file));
        Self { process: command.spawn().expect("the daemon starts"), log }
    }

    /// Returns the id of the process that owns the namespaces.
    pub(crate) fn pid(&self) -> u32 {
        self.process.id().expect("it runs")
    }

    /// Listens in its network, for connections that will be forwarded out of it.
    pub(crate) fn listen(&self, address: SocketAddr) -> TcpListener {
        let network = File::open(format!("/proc/{}/ns/net", self.pid())).expect("its network");
        let listen = move || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
                .expect("its network can be entered");
            std::net::TcpListener::bind(address).expect("the address is there and free")
        };
        // A socket stays in the network in which it was created. Only a temporary thread enters
        // that network.
        let listener = thread::spawn(listen).join().expect("it listens");
        listener.set_nonblocking(true).expect("a socket that does not block");
        TcpListener::from_std(listener).expect("a socket")
    }

    /// Waits until `line` of `client` succeeds. Not every machine can run a daemon, so one that
    /// ends or takes too long ends the test through [`needs::missing`].
    pub(crate) async fn answers(&mut self, client: &Program, line: &str) {
        let mut ended = false;
        let answered = wait::within(wait::PATIENCE, async || {
            ended = self.process.try_wait().expect("its state").is_some();
            ended || client.attempt(line).await.is_ok()
        });
        if !answered.await || ended {
            let log = std::fs::read_to_string(&self.log).unwrap_or_default();
            let last = log.lines().last().unwrap_or("its log is empty");
            needs::missing(format!("the daemon does not start: {last}"));
        }
    }
}
