//! Replication sites that do not respond. The clock is virtual, so waits are exact.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::{Instant, sleep};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_storage::tables::UsingSiteTable;

use super::fixture::{DAY, TestNode};
use crate::{OtherSites, SiteUse, UseQuery};

/// A site whose queries fail after a time. An older release rejects them at once.
struct FailingSite {
    fails_after: Duration,
    is_connected: AtomicBool,
}

#[boxed]
impl OtherSites for FailingSite {
    fn own_name(&self) -> &str {
        "east"
    }

    fn names(&self, _: Option<&RepositoryName>) -> Vec<String> {
        vec!["west".to_owned()]
    }

    fn is_connected(&self, _: &str) -> bool {
        self.is_connected.load(Ordering::Relaxed)
    }

    fn note_silence(&self, _: &str, _: &RepositoryName) {
        self.is_connected.store(false, Ordering::Relaxed);
    }

    async fn query(&self, _: &str, _: &RepositoryName, _: UseQuery) -> Option<SiteUse> {
        sleep(self.fails_after).await;
        None
    }
}

async fn node_beside(fails_after: Duration) -> (TestNode, Arc<dyn OtherSites>) {
    let node = TestNode::start().await;
    let site: Arc<dyn OtherSites> =
        Arc::new(FailingSite { fails_after, is_connected: true.into() });
    node.tracker.connect(Arc::downgrade(&site));
    node.client.push_image(1, &["v1", "v2", "v3"]).await;
    (node, site)
}

#[tokio::test(start_paused = true)]
async fn a_site_without_sources_delays_only_the_request_that_finds_it_down() {
    for (fails_after, seconds) in [(Duration::ZERO, 0), (DAY, 3)] {
        let ((node, _site), begun) = (node_beside(fails_after).await, Instant::now());
        node.client.delete("v1").await.unwrap();
        node.client.delete("v2").await.unwrap();
        assert_eq!(node.try_collect().await.unwrap(), 0);
        assert_eq!((node.client.resolve("v3").await, begun.elapsed().as_secs()), (None, seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn previews_show_the_pause_for_an_unreachable_site_with_sources() {
    let (node, _site) = node_beside(Duration::ZERO).await;
    node.client.push_image(2, &["v1", "v2", "v3"]).await;
    for has_sources in [false, true] {
        if has_sources {
            node.tracker.rows().apply([UsingSiteTable::key("west").put(&())]).await.unwrap();
        }
        let plan = node.retention.plan_retention(&*node.rules, &node.client.repository).await;
        assert_eq!(plan.unwrap()[0].reason.contains("paused: the site west"), has_sources);
        let plan = node.retention.collector.plan_collection(&*node.rules, &|_| true).await;
        assert_eq!(plan.unwrap().unwrap().removals.is_empty(), has_sources);
    }
}
