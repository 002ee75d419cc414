//! Retention holds, and restored tags.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use zot_contract::{Registry, suite::SuiteClient};
use zot_maintenance::{
    GarbageCollector, KnownTimes, Retention, RetentionDecision, RetentionRules, RulesInForce,
    Sweeper, UntaggedRules,
};
use zot_oci::RepositoryName;
use zot_ports::metadata::{RowCondition, RowKey, Transaction};
use zot_storage::{Engine, ImageTimes, RestoredTags, WallClock};

use super::Stores;

const HOUR: Duration = Duration::from_secs(3600);
const HOUR_MS: u64 = 3_600_000;

/// Keeps the tags that begin with a letter, and perhaps untagged images.
#[derive(Debug, Clone, Copy)]
struct KeepLetter {
    letter: char,
    keeps_untagged: bool,
    since: u64,
    /// The letter of the tags that go through a fault.
    missed: Option<char>,
}

impl KeepLetter {
    fn new(letter: char) -> Self {
        Self { letter, keeps_untagged: false, since: 0, missed: None }
    }
}

impl RetentionRules for KeepLetter {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules {
            are_removed: !self.keeps_untagged,
            removes_referrers: false,
            kept_for: HOUR,
        }
    }

    fn in_force(&self, _: &RepositoryName) -> Option<RulesInForce> {
        let id = zot_maintenance::rules_id(&format!("{} {}", self.letter, self.keeps_untagged));
        Some(RulesInForce {
            id,
            since_unix_ms: self.since * HOUR_MS,
            held_for: 72 * HOUR,
            config_path: "policies[0]".to_owned(),
        })
    }

    fn limits_tags(&self, _: &RepositoryName) -> bool {
        true
    }

    fn judge_tags(
        &self,
        _: &RepositoryName,
        tags: &[ImageTimes],
        _: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        let keeps = |image: &ImageTimes| {
            image.tag.as_ref().is_some_and(|tag| tag.as_str().starts_with(self.letter))
        };
        tags.iter()
            .map(|image| RetentionDecision {
                keeps: keeps(image),
                reason: "a pattern".to_owned(),
                needs_confirmation: image.tag.as_ref().is_some_and(|tag| {
                    self.missed.is_some_and(|letter| tag.as_str().starts_with(letter))
                }),
            })
            .collect()
    }

    fn faults_id(&self, _: &RepositoryName) -> u64 {
        self.missed.map_or(0, u64::from)
    }
}

/// Stores with their own time, in hours.
struct HeldImageFixture {
    stores: Stores,
    hours: Arc<AtomicU64>,
}

impl HeldImageFixture {
    async fn new() -> Self {
        let stores = Stores::limited(8);
        let mut transaction = Transaction::new();
        transaction.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
        stores.metadata.commit(transaction).await.unwrap();
        Self { stores, hours: Arc::new(AtomicU64::new(500_000)) }
    }

    /// A process that has just started.
    fn engine(&self) -> Engine {
        let hours = self.hours.clone();
        let wall = WallClock::new(move || {
            UNIX_EPOCH + HOUR * u32::try_from(hours.load(Ordering::Relaxed)).unwrap()
        });
        self.stores.engine().with_wall_clock(wall).with_collection(HOUR)
    }

    fn client(&self) -> SuiteClient {
        let registry: Arc<dyn Registry> = Arc::new(self.engine());
        SuiteClient::new(&registry, "a")
    }

    /// Lets hours pass, and runs retention by rules that are new to the process. Returns how many
    /// tags it removed, and in how many repositories it was held.
    async fn run(&self, hours: u64, rules: KeepLetter) -> (usize, usize) {
        let now = self.hours.fetch_add(hours, Ordering::Relaxed) + hours;
        let rules = KeepLetter { since: if rules.since == 0 { now } else { rules.since }, ..rules };
        let retained = Retention::new(&self.engine()).retain(&rules, &|_| true).await.unwrap();
        (retained.tags, retained.held)
    }
}

#[tokio::test]
async fn a_mistake_in_the_rules_removes_nothing_until_people_had_time_to_see_it() {
    let scene = HeldImageFixture::new().await;
    for (seed, tag) in (1..).zip(["v1", "v2", "v3", "x1"]) {
        scene.client().push_image(seed, &[tag]).await;
    }
    let (right, wrong) = (KeepLetter::new('v'), KeepLetter::new('w'));
    assert_eq!(scene.run(1, right).await, (1, 0));
    assert_eq!([scene.run(1, wrong).await, scene.run(71, wrong).await], [(0, 1); 2]);
    assert_eq!(scene.run(1, right).await, (0, 0), "the corrected rules go on");
    assert_eq!(scene.run(1, wrong).await, (0, 1), "the next mistake has a time of its own");
    assert_eq!(scene.run(71, wrong).await, (0, 1));
    assert_eq!(scene.run(1, wrong).await, (3, 0));
    // Rules that have emptied a repository may do it again.
    scene.client().push_image(5, &["nightly"]).await;
    assert_eq!(scene.run(1, wrong).await, (1, 0));
}

#[tokio::test]
async fn a_person_who_confirms_the_rules_need_not_wait() {
    let scene = HeldImageFixture::new().await;
    for (seed, tag) in (1..).zip(["a", "b", "c"]) {
        scene.client().push_image(seed, &[tag]).await;
    }
    let (rules, name) = (KeepLetter::new('a'), "a".parse().unwrap());
    assert_eq!(scene.run(1, rules).await, (0, 1));
    let hold =
        Retention::new(&scene.engine()).confirm_retention(&rules, &name).await.unwrap().unwrap();
    assert_eq!((hold.tags, hold.reason.as_str()), ((2, 3), "a pattern"));
    assert_eq!(
        Retention::new(&scene.engine()).confirm_retention(&rules, &name).await.unwrap(),
        None
    );
    assert_eq!(scene.run(1, rules).await, (2, 0));
}

#[tokio::test]
async fn a_new_repository_is_cleaned_by_the_rules_that_were_there_before_it() {
    let scene = HeldImageFixture::new().await;
    let rules = KeepLetter { since: 499_999, ..KeepLetter::new('a') };
    for (seed, tag) in (1..).zip(["a", "b", "c"]) {
        scene.client().push_image(seed, &[tag]).await;
    }
    assert_eq!(scene.run(1, rules).await, (2, 0));
}

#[tokio::test]
async fn images_without_tags_stay_at_first_if_the_rules_no_longer_keep_them() {
    let scene = HeldImageFixture::new().await;
    scene.client().push_image(1, &["a"]).await;
    let by_digest = scene.client().push_image(2, &[]).await.digest;
    let keeping = KeepLetter { keeps_untagged: true, ..KeepLetter::new('a') };
    let removing = KeepLetter::new('a');
    let collect = async || {
        let engine = scene.engine();
        Sweeper::new(&engine).sweep(HOUR, 2).await.unwrap();
        GarbageCollector::new(&engine)
            .collect(&removing, &|_| true, &|_, _| {})
            .await
            .unwrap()
            .manifests
    };
    assert_eq!(scene.run(48, keeping).await, (0, 0));
    for hours in [1, 70] {
        assert_eq!((scene.run(hours, removing).await, collect().await), ((0, 1), 0));
    }
    scene.run(3, removing).await;
    assert!(scene.client().stat_manifest(by_digest).await.is_err());
    scene.client().stat_manifest("a").await.unwrap();
}

#[tokio::test]
async fn all_tags_that_retention_removed_come_back_and_stay_for_a_while() {
    let scene = HeldImageFixture::new().await;
    let client = scene.client();
    let shared: Vec<String> = (0..9).map(|number| format!("s{number}")).collect();
    client.push_image(1, &shared.iter().map(String::as_str).collect::<Vec<_>>()).await;
    client.push_image(2, &["v1"]).await;
    client.push_image(3, &["deleted"]).await;
    client.delete("deleted").await.unwrap();
    let (rules, name) = (KeepLetter::new('x'), "a".parse().unwrap());
    scene.run(1, rules).await;
    let removed_since = scene.hours.load(Ordering::Relaxed) + 72;
    assert_eq!(scene.run(72, rules).await, (10, 0));
    let new = client.push_image(4, &["s3"]).await.digest;
    let engine = scene.engine();
    let restore = async |since| {
        engine.tag_history().restore_tags(&client.cx, &name, since, &|_, _| {}).await.unwrap()
    };
    assert_eq!(restore(Some((removed_since + 1) * HOUR_MS)).await, RestoredTags::default());
    let restored = restore(Some(removed_since * HOUR_MS)).await;
    assert_eq!(
        (restored.tags, restored.present, restored.lost, restored.held_until_unix_ms.is_some()),
        (9, 1, 0, true)
    );
    assert_eq!(client.resolve("s3").await, Some(new), "a client has pushed it since");
    assert_eq!(client.tags().await.len(), 10);
    let restored = restore(None).await;
    assert_eq!((restored.tags, restored.present, restored.held_until_unix_ms), (1, 10, None));
    assert_eq!([scene.run(1, rules).await, scene.run(70, rules).await], [(0, 1); 2]);
    assert_eq!(scene.run(2, rules).await, (11, 0));
}

#[tokio::test]
async fn a_removal_through_a_fault_waits_for_a_confirmation_and_others_go_on() {
    let scene = HeldImageFixture::new().await;
    for (seed, tag) in (1..).zip(["a1", "a2", "a3", "v1", "x1"]) {
        scene.client().push_image(seed, &[tag]).await;
    }
    let faulty = KeepLetter { missed: Some('v'), ..KeepLetter::new('a') };
    assert_eq!([scene.run(1, faulty).await, scene.run(9000, faulty).await], [(1, 1), (0, 1)]);
    let (retention, name) = (Retention::new(&scene.engine()), "a".parse().unwrap());
    let hold = retention.confirm_retention(&faulty, &name).await.unwrap().unwrap();
    assert_eq!(hold.tags, (1, 4));
    assert_eq!(scene.run(1, faulty).await, (1, 0));
    scene.client().push_image(6, &["v2"]).await;
    assert_eq!(scene.run(1, faulty).await, (1, 0), "the confirmation lasts");
    scene.client().push_image(7, &["w1"]).await;
    let other = KeepLetter { missed: Some('w'), ..faulty };
    assert_eq!(scene.run(1, other).await, (0, 1), "but not for another fault");
}

#[tokio::test]
async fn a_restore_of_an_unknown_manifest_begins_no_hold() {
    let scene = HeldImageFixture::new().await;
    let client = scene.client();
    let rules = KeepLetter::new('x');
    client.push_image(1, &["x1", "x2", "v1"]).await;
    assert_eq!(scene.run(1, rules).await, (1, 0));
    let history = scene.engine().tag_history();
    let tag = "v1".parse().unwrap();
    let restore = |digest| history.restore_earlier(&client.cx, &client.repository, &tag, digest);

    restore(Some(zot_oci::Digest::sha256(b"mistyped"))).await.unwrap_err();
    client.push_image(1, &["v1"]).await;
    assert_eq!(scene.run(1, rules).await, (1, 0));
    restore(None).await.unwrap().unwrap();
    assert_eq!(scene.run(1, rules).await, (0, 1));
}
