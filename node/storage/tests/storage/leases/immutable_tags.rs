//! An immutable tag rule that is saved while a change of the tag is delayed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::sleep;
use zot_contract::{ManifestCollisionPolicy, Manifests as _, RegistryError, TagProtection};
use zot_macros::boxed;
use zot_oci::{RepositoryName, Tag};
use zot_storage::{ImmutableTagRules, Result};

use super::{
    SECOND, holder_and_writer,
    world::{CALL, app, cx, image, latest},
};

/// A rule for all tags, which a node learns of only by a refresh.
#[derive(Debug, Default)]
struct LateRule {
    is_saved: AtomicBool,
    is_known: AtomicBool,
    refreshes: AtomicUsize,
    /// How long the response to a refresh takes.
    latency: Duration,
}

#[boxed]
impl ImmutableTagRules for LateRule {
    async fn refresh(&self, _: bool) -> Result<()> {
        self.refreshes.fetch_add(1, Relaxed);
        self.is_known.store(self.is_saved.load(Relaxed), Relaxed);
        sleep(self.latency).await;
        Ok(())
    }

    fn protection(&self, _: &RepositoryName, _: &Tag) -> Result<TagProtection> {
        let is_known = self.is_known.load(Relaxed);
        Ok(TagProtection { prevents_move: is_known, prevents_delete: is_known })
    }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_change_keeps_to_a_rule_that_was_saved_meanwhile() {
    for (deletes, waits_for_lease) in [(false, true), (true, true), (false, false), (true, false)] {
        let (world, _holder, writer) = holder_and_writer().await;
        let latency = if waits_for_lease { CALL } else { SECOND };
        if waits_for_lease {
            world.network.0.lock().remove("holder");
        }
        let rule = Arc::new(LateRule { latency, ..LateRule::default() });
        writer.engine.immutable_tags.enforce_immutable_tags(rule.clone());
        let changing = async {
            if deletes {
                let policy = ManifestCollisionPolicy::Accepted;
                writer.engine.delete_manifest(&cx(), &app(), &latest(), policy).await
            } else {
                writer.engine.put_manifest(&cx(), &app(), image(2)).await.map(drop)
            }
        };
        let saving = async {
            sleep(SECOND / 4).await;
            rule.is_saved.store(true, Relaxed);
        };
        let (changed, ()) = tokio::join!(changing, saving);
        assert!(matches!(changed, Err(RegistryError::TagImmutable { .. })), "{changed:?}");
        assert_eq!(writer.latest().await, image(1).digest);
    }
}

#[tokio::test(start_paused = true)]
async fn a_push_without_a_delay_reads_the_rules_once() {
    let (_world, _holder, writer) = holder_and_writer().await;
    let rule = Arc::new(LateRule::default());
    writer.engine.immutable_tags.enforce_immutable_tags(rule.clone());
    writer.push(2).await;
    assert_eq!(rule.refreshes.load(Relaxed), 1);
}
