//! Tells the other members when this node stops and starts, so that `zot doctor` can tell a restart
//! from a crash or a hang.

use std::{sync::Arc, time::Duration};

use tokio::sync::watch;
use zot_admin::AdminOperation;
use zot_cluster::{ClusterView, NodeId};
use zot_consensus::Consensus;
use zot_rpc::{NodeDialer, notify_members};
use zot_runtime::tasks::BackgroundTasks;

/// How long a member may take to note a start, and a stop, which it delays.
const START_NOTED_WITHIN: Duration = Duration::from_secs(5);
const STOP_NOTED_WITHIN: Duration = Duration::from_secs(1);

/// Announces the stop of this node.
#[derive(Debug, Clone)]
pub(super) struct RestartNotice {
    node: NodeId,
    dialer: NodeDialer,
    views: watch::Receiver<Option<Arc<ClusterView>>>,
}

impl RestartNotice {
    /// Announces the start among `tasks`, once the members are known.
    pub(super) fn start(
        consensus: &Consensus,
        dialer: NodeDialer,
        tasks: &BackgroundTasks,
    ) -> Self {
        let notice = Self { node: consensus.id(), dialer, views: consensus.views() };
        let mut starting = notice.clone();
        let stop = tasks.stop();
        tasks.spawn("announce-start", async move {
            let announcing = async {
                let has_view = starting.views.wait_for(Option::is_some).await.is_ok();
                if has_view {
                    starting.announce(false, START_NOTED_WITHIN).await;
                }
            };
            stop.run_until_cancelled(announcing).await;
        });
        notice
    }

    /// Announces the stop, `within` a time at most.
    pub(super) async fn announce_stop(&self, within: Duration) {
        self.announce(true, within.min(STOP_NOTED_WITHIN)).await;
    }

    async fn announce(&self, is_stopping: bool, within: Duration) {
        let view = Option::clone(&self.views.borrow());
        if let Some(view) = view {
            let operation = AdminOperation::NoteRestart { node: self.node, is_stopping };
            notify_members(&self.dialer, &view, operation, within).await;
        }
    }
}
