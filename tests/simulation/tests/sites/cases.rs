//! Single situations that the storm does not reach.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::time::sleep;
use zot_config::extensions::{ReplicationAction, ReplicationDirection, ReplicationSite};
use zot_contract::{
    Images as _,
    suite::content::{self, ManifestBuilder},
};
use zot_maintenance::{GarbageCollector, RetentionRules, Sweeper, UntaggedRules};
use zot_oci::RepositoryName;
use zot_ports::{
    blobs::MemoryBlobs, layouts::MemoryLayouts, metadata::MemoryMetadata, sessions::MemorySessions,
};
use zot_services::SeededRandom;
use zot_storage::{Engine, EventLimits, SharedStores, format::FORMAT};

use crate::{
    storm::pull,
    world::{AGREED_WITHIN, SimulatedSite, SiteWorld, other},
};

const MINUTE: Duration = Duration::from_secs(60);

/// Keeps only tagged images, with their referrers.
#[derive(Debug)]
struct OnlyTagged;

impl RetentionRules for OnlyTagged {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: true, kept_for: MINUTE }
    }
}

fn world() -> SiteWorld {
    SiteWorld::new(SeededRandom::new(1))
}

async fn names(site: &SimulatedSite, repository: &str) -> Vec<String> {
    site.tags(repository).await.into_keys().collect()
}

#[tokio::test(start_paused = true)]
async fn the_later_push_wins_although_clocks_jump_by_a_year() {
    let world = world();
    let [a, b] = world.mesh(["a", "b"]).await;
    world.lines.cut("a", "b");
    a.clock_error.store(365 * 86_400, Ordering::Relaxed);
    b.clock_error.store(-365 * 86_400, Ordering::Relaxed);
    let lost = a.client("app").push_image(1, &["v1"]).await.digest;
    sleep(MINUTE).await;
    let won = b.client("app").user("bob").push_image(2, &["v1"]).await.digest;
    world.lines.heal();
    sleep(AGREED_WITHIN).await;
    for site in [&a, &b] {
        assert_eq!(site.tags("app").await["v1"], won);
        pull(&site.store("app"), &lost.to_string()).await;
    }
    let client = a.client("app");
    let history = a.engine.list_past_tags(&client.cx, &client.repository, None).await.unwrap();
    assert_eq!(
        (history[0].digest, &*history[0].replaced_by),
        (lost, "bob at site b, in a conflict")
    );
    assert_eq!(a.replicator.status().await[0].conflicts, 1);

    // A push that knows the last one is no conflict.
    a.client("app").push_image(3, &["v1"]).await;
    sleep(AGREED_WITHIN).await;
    assert_eq!(a.tags("app").await, b.tags("app").await);
    assert_eq!(b.replicator.status().await[0].conflicts, 0);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_undoes_no_push_that_it_has_not_seen() {
    let world = world();
    let [a, b] = world.mesh(["a", "b"]).await;
    let image = a.client("app").push_image(1, &["again", "moved", "gone"]).await;
    sleep(AGREED_WITHIN).await;
    world.lines.cut("a", "b");
    a.client("app").push_image(1, &["again"]).await;
    a.client("app").push_image(2, &["moved"]).await;
    sleep(MINUTE).await;
    b.client("app").delete(image.digest).await.unwrap();
    world.lines.heal();
    sleep(AGREED_WITHIN).await;
    for site in [&a, &b] {
        assert_eq!(names(site, "app").await, ["again", "moved"]);
        assert_eq!(pull(&site.store("app"), "again").await, image.digest);
    }
}

#[tokio::test(start_paused = true)]
async fn changes_pass_along_a_chain_and_then_all_is_quiet() {
    let world = world();
    let sites = [("a", vec!["b"]), ("b", vec!["a", "c"]), ("c", vec!["b"])];
    let [a, b, c] = sites.map(|(name, others)| {
        world.start(name, others.into_iter().map(other).collect(), Engine::in_memory())
    });
    let client = a.client("app");
    let image = client.image(1).await;
    let index = ManifestBuilder::index(&[image.descriptor()]);
    let signature = client.image(2).await.subject(&index.descriptor());
    for push in [image.push(&[]), index.push(&["v1"]), signature.push(&[])] {
        client.put(push).await.unwrap();
    }
    sleep(AGREED_WITHIN).await;
    let digest = index.descriptor().digest;
    assert_eq!(c.tags("app").await["v1"], digest);
    assert_eq!(c.store("app").referrers(&digest).await.len(), 1);
    for manifest in [&index, &image, &signature] {
        c.client("app").delete(manifest.descriptor().digest).await.unwrap();
    }
    sleep(AGREED_WITHIN).await;
    for manifest in [&index, &image, &signature] {
        assert!(a.store("app").get(manifest.descriptor().digest).await.is_err());
    }
    assert_eq!(a.waiting().await + b.waiting().await + c.waiting().await, 0);
}

#[tokio::test(start_paused = true)]
async fn no_change_goes_round_a_circle() {
    let world = world();
    let [a, _b, _c] = world.mesh(["a", "b", "c"]).await;
    a.client("app").push_image(1, &["v1"]).await;
    sleep(AGREED_WITHIN).await;
    let messages = *world.lines.messages.lock();
    sleep(MINUTE).await;
    assert_eq!(*world.lines.messages.lock(), messages);
}

#[tokio::test(start_paused = true)]
async fn a_site_catches_up_after_its_queue_has_overflowed() {
    let world = world();
    // As in a remote store, large changes take several transactions.
    let [a, b] = [("a", "b"), ("b", "a")].map(|(name, named)| {
        let rows = Arc::new(MemoryMetadata::limited(100));
        let store = Engine::new(
            rows,
            Arc::<MemoryBlobs>::default(),
            Arc::<MemorySessions>::default(),
            true,
        );
        world.start(name, vec![other(named)], store)
    });
    a.client("first").push_image(0, &["v1"]).await;
    sleep(AGREED_WITHIN).await;
    world.lines.cut("a", "b");
    // More than a page of each kind.
    let tags: Vec<String> = (0..600).map(|number| format!("v{number}")).collect();
    let client = a.client("app");
    let image = client.push_image(1, &tags.iter().map(String::as_str).collect::<Vec<_>>()).await;
    for tag in &tags[..300] {
        client.delete(tag).await.unwrap();
    }
    a.client("first").delete("v1").await.unwrap();
    let limits = EventLimits { events: 0, ..EventLimits::default() };
    for (queue, limited) in a.engine.events.limit_events(&|_| limits).await.unwrap() {
        assert!(a.replicator.note_dropped(queue, limited.dropped));
    }
    assert_eq!(a.waiting().await, 0);
    sleep(MINUTE).await;
    world.lines.heal();
    sleep(AGREED_WITHIN).await;
    assert_eq!(b.tags("app").await.len(), 300);
    assert_eq!(b.tags("app").await, a.tags("app").await);
    assert!(b.tags("first").await.is_empty());
    b.client("app").delete(image.digest).await.unwrap();
    sleep(AGREED_WITHIN).await;
    assert!(a.tags("app").await.is_empty() && a.store("app").get(image.digest).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn images_from_before_replication_are_merged() {
    let (world, stores) = (world(), [(); 2].map(|()| Engine::in_memory()));
    let [at_a, at_b] = [0, 1].map(|number| world.without_replication(&stores[number], "app"));
    at_b.push_image(1, &["both", "b"]).await;
    sleep(MINUTE).await;
    let later = at_a.push_image(2, &["both", "a"]).await.digest;
    let [of_a, of_b] = stores;
    let (a, b) =
        (world.start("a", vec![other("b")], of_a), world.start("b", vec![other("a")], of_b));
    sleep(AGREED_WITHIN).await;
    assert_eq!(a.tags("app").await, b.tags("app").await);
    assert_eq!((names(&b, "app").await.len(), b.tags("app").await["both"]), (3, later));
    b.client("app").delete("a").await.unwrap();
    // As a node of an older release does, which writes no stamp.
    let unstamped = at_a.push_image(3, &["both"]).await.digest;
    sleep(MINUTE * 61).await;
    assert_eq!(names(&a, "app").await, ["b", "both"]);
    assert_eq!(b.tags("app").await["both"], unstamped);
}

#[tokio::test(start_paused = true)]
async fn a_site_makes_only_the_changes_that_it_may_also_by_way_of_another() {
    let world = world();
    let creating = ReplicationSite { actions: vec![ReplicationAction::Create], ..other("a") };
    let a = world.start("a", vec![other("b"), other("c")], Engine::in_memory());
    let b = world.start("b", vec![other("a"), other("c")], Engine::in_memory());
    let c = world.start("c", vec![creating, other("b")], Engine::in_memory());
    let first = a.client("app").push_image(1, &["moved", "deleted"]).await.digest;
    sleep(AGREED_WITHIN).await;
    a.client("app").push_image(2, &["moved", "new"]).await;
    a.client("app").delete("deleted").await.unwrap();
    sleep(AGREED_WITHIN).await;
    assert_eq!(names(&b, "app").await, ["moved", "new"]);
    assert_eq!(names(&c, "app").await, ["deleted", "moved", "new"]);
    for tag in ["moved", "deleted"] {
        assert_eq!(c.client("app").resolve(tag).await, Some(first));
    }
    assert_eq!(a.waiting().await + b.waiting().await, 0);
}

#[tokio::test(start_paused = true)]
async fn only_selected_images_go_one_way_with_their_signatures() {
    let world = world();
    let releases = ReplicationSite {
        direction: ReplicationDirection::Send,
        repositories: vec!["team/**".to_owned()],
        tags: vec!["^v".to_owned()],
        ..other("b")
    };
    let a = world.start("a", vec![releases], Engine::in_memory());
    let b = world.start("b", vec![other("a")], Engine::in_memory());
    let client = a.client("team/app");
    let image = client.image(1).await;
    let (digest, signature) =
        (image.descriptor().digest, client.image(2).await.subject(&image.descriptor()));
    client.put(image.push(&["build-1"])).await.unwrap();
    client.put(signature.push(&[])).await.unwrap();
    let signed = client.push_signature(&digest).await;
    let unreleased = client.push_image(3, &["build-2"]).await.digest;
    a.client("private").push_image(4, &["v1"]).await;
    b.client("team/own").push_image(5, &["v1"]).await;
    sleep(AGREED_WITHIN).await;
    assert!(b.tags("team/app").await.is_empty());
    client.put(image.push(&["v1"])).await.unwrap();
    sleep(AGREED_WITHIN).await;
    assert_eq!(names(&b, "team/app").await, [&signed, "v1"]);
    assert_eq!(b.store("team/app").referrers(&digest).await.len(), 1);
    assert!(b.client("team/app").get(unreleased).await.is_err());
    assert!(b.client("team/app").get("build-2").await.is_err());
    assert!(b.client("private").get("v1").await.is_err());
    assert!(a.client("team/own").get("v1").await.is_err());
    assert_eq!(a.waiting().await + b.waiting().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_fails_holds_up_no_other_and_is_named() {
    let world = world();
    let strict = Engine::in_memory().with_mandatory_annotations(vec!["owner".to_owned()]);
    let a = world.start("a", vec![other("b")], Engine::in_memory());
    let b = world.start("b", vec![other("a")], strict);
    let client = a.client("app");
    let bad = client.push_image(1, &["bad"]).await.digest;
    sleep(MINUTE * 5).await;
    client.put(client.image(2).await.annotation("owner", "us").push(&["good"])).await.unwrap();
    sleep(AGREED_WITHIN).await;
    assert_eq!(names(&b, "app").await, ["good"]);
    assert_eq!(b.client("app").resolve("bad").await, None);
    client.put(client.image(3).await.annotation("owner", "us").push(&["good"])).await.unwrap();
    assert_eq!(b.client("app").resolve("good").await, client.resolve("good").await);
    let failure = a.replicator.status().await[0].first_failure().unwrap();
    assert!(
        failure.starts_with("app: bad: ") && failure.contains("lacks the annotations owner"),
        "{failure}"
    );
    client.delete(bad).await.unwrap();
    sleep(MINUTE * 2).await;
    for site in [&a, &b] {
        assert_eq!(
            (site.waiting().await, site.replicator.status().await[0].first_failure()),
            (0, None)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_signature_counts_at_once_and_a_deleted_one_does_not() {
    let world = world();
    let [a, b] = world.mesh(["a", "b"]).await;
    let client = a.client("app");
    let image = client.image(1).await;
    let (digest, signature) =
        (image.descriptor().digest, client.image(2).await.subject(&image.descriptor()));
    client.put(image.push(&["v1"])).await.unwrap();
    client.put(signature.push(&[])).await.unwrap();
    let listed = b.client("app").referrers(&digest).await;
    pull(&b.client("app"), &listed[0].digest.to_string()).await;
    sleep(AGREED_WITHIN).await;
    b.client("app").delete(listed[0].digest).await.unwrap();
    assert!(b.client("app").referrers(&digest).await.is_empty());
    a.client("app").delete(content::tag("v1")).await.unwrap();
    assert_eq!(b.client("app").resolve("v1").await, None);
}

#[tokio::test(start_paused = true)]
async fn an_image_that_comes_back_after_garbage_collection_has_its_signature() {
    let world = world();
    let a = world.start("a", vec![other("b")], Engine::in_memory());
    let stores = SharedStores {
        metadata: Arc::<MemoryMetadata>::default(),
        blobs: Arc::<MemoryBlobs>::default(),
        sessions: Arc::<MemorySessions>::default(),
        layouts: Arc::<MemoryLayouts>::default(),
        dedupe: true,
        owner: None,
        format_check: None,
    };
    let (store, _) = stores.open(&|_, _| {}).await.unwrap();
    let b = world.start("b", vec![other("a")], store.with_collection(MINUTE));
    let client = a.client("app");
    let image = client.image(1).await;
    let (digest, signature) =
        (image.descriptor().digest, client.image(2).await.subject(&image.descriptor()));
    client.put(image.push(&["build"])).await.unwrap();
    client.put(signature.push(&[])).await.unwrap();
    sleep(AGREED_WITHIN).await;
    client.push_image(3, &["build"]).await;
    // The comparisons in between bring nothing back.
    for _ in 0..4 {
        Sweeper::new(&b.engine).sweep(MINUTE, FORMAT).await.unwrap();
        GarbageCollector::new(&b.engine).collect(&OnlyTagged, &|_| true, &|_, _| {}).await.unwrap();
        sleep(MINUTE * 61).await;
    }
    assert!(b.store("app").get(digest).await.is_err());
    assert!(b.store("app").referrers(&digest).await.is_empty());
    client.put(image.push(&["v1"])).await.unwrap();
    sleep(AGREED_WITHIN).await;
    assert_eq!(b.store("app").referrers(&digest).await.len(), 1);
}
