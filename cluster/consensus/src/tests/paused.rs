//! Tests of nodes that are stopped for a while, as by SIGSTOP. Each has its own thread, and time is
//! real.

use std::{
    collections::HashMap,
    sync::{Arc, mpsc},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use tokio::{
    runtime::Handle,
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use zot_cluster::{ClusterView, MemberState, MemberStorage, NodeId, UsedStores};
use zot_macros::boxed;
use zot_services::stall::{assert_in_time, missed_deadline, unless_stalled};

use super::network::{PATIENCE, address, all_up, is};
use crate::{
    BeforeWrites, Consensus, ConsensusOptions, ConsensusTimings, ConsensusTransport, TransportError,
};

const NODES: usize = 3;

/// The nodes and their threads, by address.
type Streets = Arc<Mutex<HashMap<String, (Handle, Consensus)>>>;

#[derive(Debug)]
struct Mail(Streets);

#[boxed]
impl ConsensusTransport for Mail {
    async fn call(
        &self,
        address: &str,
        message: Bytes,
        within: Duration,
    ) -> Result<Bytes, TransportError> {
        let gone = || TransportError::Unreachable("nobody is there".into());
        let (thread, node) = self.0.lock().get(address).cloned().ok_or_else(gone)?;
        // The other node responds on its own thread, unless that is stopped.
        let answer = thread.spawn(async move { node.handle(message).await });
        let answer = timeout(within, answer)
            .await
            .map_err(|_| TransportError::Failed("no answer".into()))?;
        answer.map_err(|_| gone())?.map_err(|error| TransportError::Failed(error.into()))
    }
}

/// A node on a thread of its own.
struct Process {
    consensus: Consensus,
    thread: Handle,
    stopped: Arc<(Mutex<bool>, Condvar)>,
    end: Option<oneshot::Sender<()>>,
    joined: Option<std::thread::JoinHandle<()>>,
    _directory: tempfile::TempDir,
}

impl Process {
    fn start(node: usize, streets: &Streets) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let options = ConsensusOptions {
            directory: directory.path().to_owned(),
            before_writes: BeforeWrites::default(),
            name: format!("n{node}"),
            address: address(node),
            storage: MemberStorage::Shared,
            stores: UsedStores::default(),
            seeds: (1..=NODES).map(address).collect(),
            format: 2,
            timings: ConsensusTimings::default(),
            snapshot_entries: ConsensusOptions::SNAPSHOT_ENTRIES,
            seed: None,
        };
        let (opened, open) = mpsc::channel();
        let (end, ended) = oneshot::channel::<()>();
        let transport = Arc::new(Mail(Arc::clone(streets)));
        let joined = std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            runtime.block_on(async {
                let consensus = Consensus::open(options, transport).await.unwrap();
                opened.send((Handle::current(), consensus.clone())).unwrap();
                drop(ended.await);
                consensus.close(Duration::from_secs(2)).await;
            });
        });
        let (thread, consensus) = open.recv_timeout(PATIENCE).unwrap();
        streets.lock().insert(address(node), (thread.clone(), consensus.clone()));
        Self {
            consensus,
            thread,
            stopped: Arc::default(),
            end: Some(end),
            joined: Some(joined),
            _directory: directory,
        }
    }

    /// Stops the node's only thread, whatever it is doing.
    fn stop(&self) {
        *self.stopped.0.lock() = true;
        let stopped = Arc::clone(&self.stopped);
        self.thread.spawn(async move {
            let (stopped, changed) = &*stopped;
            let mut stopped = stopped.lock();
            while *stopped {
                changed.wait(&mut stopped);
            }
        });
    }

    fn go_on(&self) {
        *self.stopped.0.lock() = false;
        self.stopped.1.notify_all();
    }

    async fn until(&self, expected: impl Fn(&ClusterView) -> bool) -> Arc<ClusterView> {
        let mut views = self.consensus.views();
        let found = timeout(
            PATIENCE,
            views.wait_for(|view| view.as_ref().is_some_and(|view| expected(view))),
        )
        .await;
        let found = found.unwrap_or_else(|_| missed_deadline("the expected view did not come"));
        found.unwrap().clone().unwrap()
    }

    async fn leader(&self) -> Option<NodeId> {
        self.consensus.status().await.ok().and_then(|status| status.leader)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.go_on();
        drop(self.end.take());
        if let Some(joined) = self.joined.take() {
            drop(joined.join());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_stopped_gives_up_its_lease_and_takes_nobody_for_down() {
    // No other node may count as silent: elections begin after a second.
    unless_stalled(Duration::from_millis(400), gives_up_its_lease_and_takes_nobody_for_down).await;
}

async fn gives_up_its_lease_and_takes_nobody_for_down() {
    let streets = Streets::default();
    let processes: Vec<Process> = (1..=NODES).map(|node| Process::start(node, &streets)).collect();
    for process in &processes {
        process.until(|view| all_up(view, NODES)).await;
    }
    let leader = processes[0].leader().await;
    let leader = leader.unwrap_or_else(|| missed_deadline("an election has begun"));
    let (old, others): (Vec<&Process>, Vec<&Process>) =
        processes.iter().partition(|process| process.consensus.id() == leader);
    let (old, heir) = (old[0], others[0]);
    let lease = old.consensus.lease("sweep", Duration::from_secs(2)).await.unwrap().unwrap();

    let begun = Instant::now();
    old.stop();
    let without = heir.until(|view| is(view, leader, MemberState::Down)).await;
    println!("a view without the stopped leader after {:?}", begun.elapsed());
    let won = loop {
        match heir.consensus.lease("sweep", Duration::from_secs(30)).await {
            Ok(Some(lease)) => break lease,
            _ => sleep(Duration::from_millis(50)).await,
        }
        assert_in_time(begun.elapsed() < PATIENCE, "no other node got the lease");
    };
    assert!(won.epoch > lease.epoch && !lease.is_valid());
    // When the node continues, it may be elected again like any other.
    assert_ne!(heir.leader().await, Some(leader));

    old.go_on();
    let back = heir.until(|view| view.number > without.number && all_up(view, NODES)).await;
    assert_in_time(
        back.number == without.number + 1,
        "a node that was not stopped counted as down",
    );
    assert_eq!(old.consensus.renew(&lease).await.unwrap(), None);
    assert!(heir.consensus.renew(&won).await.unwrap().is_some());
}
