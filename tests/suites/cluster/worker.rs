//! A client that works while something happens to the cluster.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use tokio::task::JoinHandle;
use zot_tests::{Client, Image};

use crate::start::{in_time, repositories};

/// A client that reads and writes all repositories, and does not retry.
pub(crate) struct Worker {
    stop: Arc<AtomicBool>,
    done: JoinHandle<usize>,
}

impl Worker {
    /// Starts it.
    pub(crate) fn start(client: Client) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let done = tokio::spawn(async move {
            let mut requests = 0;
            while !stopped.load(Ordering::Relaxed) {
                for repository in repositories() {
                    let manifest = Image::small(1).manifest;
                    in_time(client.put_manifest(&repository, "moving", &manifest).await)
                        .expect(201);
                    in_time(client.get_manifest(&repository, "moving").await).expect(200);
                    requests += 2;
                }
            }
            requests
        });
        Self { stop, done }
    }

    /// Stops the client. Returns the number of its requests, all of which succeeded.
    pub(crate) async fn stop(self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        self.done.await.expect("no request failed")
    }
}
