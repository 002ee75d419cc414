//! Copies of several repositories at the same time, and of one that is being copied already.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use zot_oci::RepositoryName;

use super::{
    Here, Scripted,
    copying::{content, schedule},
    there::There,
};
use crate::CopyCounts;

impl Here {
    /// Copies everything in the background. Waits until a repository has this tag, and its copy has
    /// ended.
    async fn copy_until(&self, repository: &str, tag: &str) {
        self.copying().hurry();
        self.copying().begin_due(Arc::new(|_: &RepositoryName| true)).await;
        let is_running = || {
            self.copying()
                .states()
                .iter()
                .any(|state| state.there == repository && state.is_running)
        };
        while is_running() || self.tagged(repository, tag).await.is_none() {
            sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Runs a scheduled sync of `small`, while a layer of `large` does not come until the sender is
/// dropped.
async fn during_a_long_copy() -> (There, Scripted, Here, watch::Sender<()>) {
    let there = There::default();
    there.image("large", Some("v1"), b"a large layer");
    there.image("small", Some("v1"), b"a small layer");
    let (hold, held) = watch::channel(());
    let registry = there.start_holding(b"a large layer", held).await;
    let here = schedule(&registry, vec![content("large"), content("small")], |_| ());
    here.copy_until("small", "v1").await;
    (there, registry, here, hold)
}

#[tokio::test]
async fn a_long_copy_holds_up_no_other_repository() {
    let (there, _registry, here, hold) = during_a_long_copy().await;
    there.image("small", Some("v2"), b"another small layer");
    here.copy_until("small", "v2").await;
    assert!(here.tagged("large", "v1").await.is_none());
    drop(hold);
    here.copy_until("large", "v1").await;
    assert_eq!(
        (here.copying().take_copied().images, here.copying().take_copied()),
        (3, CopyCounts::default())
    );
}

#[tokio::test]
async fn a_copy_on_request_waits_for_one_by_schedule_and_leaves_out_no_repository() {
    let (_there, registry, here, hold) = during_a_long_copy().await;
    let before = registry.requests().len();
    let go_on = async {
        while !registry.requests()[before..]
            .iter()
            .any(|request| request.contains("/small/tags/list"))
        {
            sleep(Duration::from_millis(5)).await;
        }
        drop(hold);
    };
    let ((copied, failures), ()) = tokio::join!(here.copy(), go_on);
    assert_eq!((copied.images, copied.unchanged, failures), (0, 2, Vec::new()));
}
