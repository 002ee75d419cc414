//! Lets a node with shared storage accept changes, once it has seen a quorum and compared its routes
//! with those of the other nodes.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use zot_consensus::Consensus;
use zot_runtime::tasks::BackgroundTasks;
use zot_store_guard::WriterGuard;

use crate::gates::FirstQuorum;

/// How long nodes that start together may take to find each other, before the log mentions it.
const USUAL_WAIT: Duration = Duration::from_secs(10);

/// The pause before a database that has failed is read again.
const AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Waits for the `quorum` among `tasks`. `guard` is that of the default store.
pub(super) fn start(
    quorum: FirstQuorum,
    consensus: Consensus,
    guard: Option<Arc<WriterGuard>>,
    tasks: &BackgroundTasks,
) {
    let stop = tasks.stop();
    tasks.spawn("wait-for-quorum", async move {
        stop.run_until_cancelled(async {
            wait_for_quorum(&consensus).await;
            // The nodes of the quorum have written their routes by now. The heartbeats report a database
            // that is unavailable.
            while let Some(guard) = &guard
                && guard.refresh_peers().await.is_err()
            {
                sleep(AGAIN_AFTER).await;
            }
            quorum.note_seen();
        })
        .await;
    });
}

async fn wait_for_quorum(consensus: &Consensus) {
    let mut waiting = consensus.wait_for_quorum();
    if timeout(USUAL_WAIT, &mut waiting).await.is_err() {
        tracing::warn!(
            "this node has seen no quorum of its cluster since it started: start the other nodes, or form a new cluster if they \
             are lost. Until then it serves pulls, and pushes and deletions get 503"
        );
        waiting.await;
        tracing::info!("this node has seen a quorum of its cluster: it accepts pushes");
    }
}
