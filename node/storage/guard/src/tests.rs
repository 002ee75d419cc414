//! Processes on the same stores and on copies of them, with a paused clock.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use bytes::Bytes;
use tokio::time::sleep;
use zot_macros::boxed;
use zot_ports::{
    layouts::MemoryLayouts,
    metadata::{MemoryMetadata, MetadataStore as _, RowCondition, RowKey, Transaction},
    writers::HeartbeatBucket,
};
use zot_runtime::telemetry::chain;

use super::*;

/// A bucket as one process reaches it.
#[derive(Debug)]
struct BucketLink {
    bucket: Arc<MemoryHeartbeats>,
    is_down: AtomicBool,
    is_full: AtomicBool,
    reads: AtomicUsize,
    writes: AtomicUsize,
}

impl BucketLink {
    fn reach(&self, count: &AtomicUsize) -> Result<&MemoryHeartbeats> {
        count.fetch_add(1, Ordering::Relaxed);
        match self.is_down.load(Ordering::Relaxed) {
            true => Err(Error::remote("reach the bucket", "it is down")),
            false => Ok(&self.bucket),
        }
    }

    fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Relaxed);
    }
}

#[boxed]
impl HeartbeatBucket for BucketLink {
    async fn list_heartbeats(&self) -> Result<Vec<String>> {
        self.reach(&self.reads)?.list_heartbeats().await
    }

    async fn get_heartbeat(&self, process: &str) -> Result<Option<Bytes>> {
        self.reach(&self.reads)?.get_heartbeat(process).await
    }

    async fn put_heartbeat(&self, process: &str, heartbeat: Bytes) -> Result<()> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(Error::remote("write to the bucket", "it is full"));
        }
        self.reach(&self.writes)?.put_heartbeat(process, heartbeat).await
    }

    async fn delete_heartbeat(&self, process: &str) -> Result<()> {
        self.reach(&self.writes)?.delete_heartbeat(process).await
    }
}

/// The stores of one process.
#[derive(Debug, Clone)]
struct TestSite {
    link: Arc<BucketLink>,
    database: Arc<MemoryMetadata>,
}

impl TestSite {
    fn on(bucket: Arc<MemoryHeartbeats>, database: Arc<MemoryMetadata>) -> Self {
        let (is_down, is_full, reads, writes) = Default::default();
        Self { link: Arc::new(BucketLink { bucket, is_down, is_full, reads, writes }), database }
    }

    fn new() -> Self {
        Self::on(Arc::default(), Arc::default())
    }

    fn peer(&self) -> Self {
        Self::on(self.link.bucket.clone(), self.database.clone())
    }

    fn with_database_copy(&self) -> Self {
        let copy = MemoryMetadata::default();
        copy.restore(&self.database.backup());
        Self::on(self.link.bucket.clone(), Arc::new(copy))
    }

    fn with_bucket_copy(&self) -> Self {
        Self::on(Arc::new(self.link.bucket.copy()), self.database.clone())
    }

    fn stores(&self) -> HeartbeatStores {
        HeartbeatStores { bucket: self.link.clone(), metadata: Some(self.database.clone()) }
    }

    async fn try_start(&self) -> std::result::Result<WriterGuard, WriterConflict> {
        WriterGuard::start("store".to_owned(), self.stores(), Some(StoreRoutes::new())).await
    }

    /// Starts a process and lets it reach its usual period.
    async fn run(&self) -> WriterGuard {
        let guard = self.try_start().await.unwrap();
        guard.expect_sole_writer().await.unwrap();
        sleep(SILENCE + FAST_PERIOD / 3).await;
        guard
    }

    async fn complete_rows(&self) {
        let mut complete = Transaction::new();
        complete.put(RowKey::Schema, RowCondition::Anything, Bytes::new());
        self.database.commit(complete).await.unwrap();
    }

    fn writes(&self) -> usize {
        self.link.writes.load(Ordering::Relaxed)
    }
}

async fn is_contested(guard: &WriterGuard) -> bool {
    matches!(guard.expect_sole_writer().await, Err(Error::SecondWriter(_)))
}

#[tokio::test(start_paused = true)]
async fn processes_on_the_same_stores_start_at_once_and_confirm_each_other() {
    let site = TestSite::new();
    let first = site.run().await;
    let begun = Instant::now();
    let second = site.peer().try_start().await.unwrap();
    assert_eq!(begun.elapsed(), Duration::ZERO);
    second.expect_sole_writer().await.unwrap();
    assert!(begun.elapsed() <= PERIOD + FAST_PERIOD * 2);
    first.expect_sole_writer().await.unwrap();
    let (process, sequence) = first.last_heartbeat().unwrap();
    assert!(second.has_heartbeat(&process, sequence).await.unwrap());
    assert!(!second.has_heartbeat(&process, sequence + 1).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_process_on_a_copy_of_one_store_refuses_to_start_and_writes_nothing() {
    let site = TestSite::new();
    let production = site.run().await;
    let empty = TestSite::on(site.link.bucket.clone(), Arc::default());
    let copies = [site.with_database_copy(), empty, site.with_bucket_copy()];
    sleep(PERIOD * 3).await;
    for (copy, has_bucket) in copies.iter().zip([true, true, false]) {
        let conflict = copy.try_start().await.unwrap_err();
        assert_eq!(matches!(conflict, WriterConflict::OtherDatabase(_)), has_bucket, "{conflict}");
        assert_eq!(copy.stores().find_conflict().await.unwrap(), Some(conflict));
        assert_eq!(copy.writes(), 0);
        production.expect_sole_writer().await.unwrap();
    }
    assert_eq!(site.peer().stores().find_conflict().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_has_the_last_heartbeat_never_deletes_and_is_refused_by_the_next() {
    let site = TestSite::new();
    let production = site.run().await;
    let copy = site.with_database_copy();
    let staging = copy.try_start().await.unwrap();
    assert!(is_contested(&staging).await);
    assert!(matches!(staging.refused().await, WriterConflict::OtherDatabase(_)));
    assert!(staging.expect_serving().is_err());
    staging.leave().await;
    assert_eq!(copy.writes(), 0);
    production.expect_sole_writer().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn both_pause_deletion_if_a_copy_started_during_an_outage_and_the_survivor_resumes() {
    let site = TestSite::new();
    let production = site.run().await;
    site.link.set_down(true);
    let staging = site.with_database_copy().run().await;
    assert!(matches!(production.expect_sole_writer().await, Err(Error::Remote { .. })));
    site.link.set_down(false);
    sleep(PERIOD * 3).await;
    for guard in [&production, &staging] {
        assert!(is_contested(guard).await);
        guard.expect_serving().unwrap();
    }
    drop(staging);
    sleep(SILENCE + PERIOD * 2).await;
    production.expect_sole_writer().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_database_that_loses_its_last_writes_stops_nobody() {
    let site = TestSite::new();
    let guards = [site.run().await, site.peer().run().await];
    let backup = site.database.backup();
    for _ in 0..3 {
        sleep(PERIOD * 4 + FAST_PERIOD).await;
        site.database.lose_changes_since(&backup);
        let newcomer = site.peer().try_start().await.unwrap();
        for _ in 0..20 {
            for guard in guards.iter().chain([&newcomer]) {
                guard.expect_sole_writer().await.unwrap();
            }
            sleep(FAST_PERIOD).await;
        }
        newcomer.leave().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_dump_starts_once_the_killed_process_is_silent() {
    let site = TestSite::new();
    let killed = site.run().await;
    let restored = site.with_database_copy();
    sleep(PERIOD * 2).await;
    drop(killed);
    let begun = Instant::now();
    let guard = restored.try_start().await.unwrap();
    assert!((SILENCE..=SILENCE + FAST_PERIOD).contains(&begun.elapsed()));
    guard.expect_sole_writer().await.unwrap();
    sleep(SILENCE * 5).await;
    assert_eq!(site.link.bucket.list_heartbeats().await.unwrap().len(), 1, "a leftover stays");
    guard.leave().await;
    assert_eq!(site.link.bucket.list_heartbeats().await.unwrap(), [""; 0]);
    assert!(restored.stores().list_rows().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_process_that_was_away_for_long_continues_beside_its_peers() {
    let (site, begun) = (TestSite::new(), Instant::now());
    site.link.set_down(true);
    let away = site.try_start().await.unwrap();
    assert_eq!(begun.elapsed(), Duration::ZERO, "an unreachable store delays the start");
    site.link.set_down(false);
    let peer = site.peer().run().await;
    site.link.set_down(true);
    sleep(SILENCE * 10).await;
    peer.expect_sole_writer().await.unwrap();
    site.link.set_down(false);
    for _ in 0..20 {
        for guard in [&away, &peer] {
            guard.expect_sole_writer().await.unwrap();
        }
        sleep(FAST_PERIOD).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_process_makes_two_requests_to_the_bucket_in_a_period_however_many_there_are() {
    let site = TestSite::new();
    let mut guards = Vec::new();
    for _ in 0..5 {
        guards.push(site.peer().run().await);
    }
    guards.push(site.run().await);
    let count = || (site.link.reads.load(Ordering::Relaxed), site.writes());
    let before = count();
    sleep(PERIOD * 100).await;
    assert_eq!((count().0 - before.0, count().1 - before.1), (100, 100));
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_that_fails_leaves_a_returning_process_suspended_until_the_rows_are_complete() {
    let site = TestSite::new();
    let running = site.run().await;
    site.link.set_down(true);
    let access = ExclusiveAccess::take("store", site.peer().stores()).await.unwrap();
    site.link.set_down(false);
    sleep(SILENCE).await;
    access.release().await;
    sleep(SILENCE * 4).await;
    let refused = running.expect_serving().unwrap_err().to_string();
    assert!(refused.contains("before the metadata was complete"), "{refused}");
    assert!(is_contested(&running).await);
    site.complete_rows().await;
    sleep(PERIOD * 2).await;
    running.expect_sole_writer().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn exclusive_access_needs_silence_in_both_stores_and_keeps_others_waiting() {
    let site = TestSite::new();
    let running = site.run().await;
    for other in [site.peer(), site.with_bucket_copy(), site.with_database_copy()] {
        let refused = ExclusiveAccess::take("store", other.stores()).await.unwrap_err();
        assert!(matches!(refused, Error::SecondWriter(WriterConflict::Running(_))), "{refused}");
        assert_eq!(other.writes(), 0);
    }
    site.link.set_down(true);
    let access = ExclusiveAccess::take("store", site.peer().stores()).await.unwrap();
    site.link.set_down(false);
    let peer = site.peer();
    let starting = tokio::spawn(async move { peer.try_start().await });
    sleep(SILENCE * 4).await;
    assert!(running.expect_serving().is_err() && !starting.is_finished());
    // With complete rows, the command works on another database.
    site.complete_rows().await;
    sleep(PERIOD * 2).await;
    assert!(running.expect_serving().is_ok() && is_contested(&running).await);
    access.release().await;
    starting.await.unwrap().unwrap().expect_sole_writer().await.unwrap();
    sleep(PERIOD).await;
    running.expect_serving().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_route_is_disputed_until_all_processes_that_serve_have_it() {
    let site = TestSite::new();
    let old = site.run().await;
    let start = |routes| WriterGuard::start("store".to_owned(), site.peer().stores(), routes);
    let new = start(Some([("/team".to_owned(), "s3://team/".to_owned())].into())).await.unwrap();
    let _command = start(None).await.unwrap();
    let is_established = |guard: &WriterGuard, route: &str| {
        guard.route_dispute(|| Some(route.to_owned())).map(|dispute| dispute.is_established)
    };
    assert_eq!(is_established(&new, "/team"), Some(false));
    sleep(SILENCE).await;
    assert_eq!([&old, &new].map(|guard| is_established(guard, "/team")), [Some(true), Some(false)]);
    assert_eq!(is_established(&new, "/other"), None);
    old.leave().await;
    sleep(PERIOD * 2).await;
    assert_eq!(is_established(&new, "/team"), None);
}

#[tokio::test(start_paused = true)]
async fn a_copy_does_not_resume_deletion_when_the_original_stops_during_a_conflict() {
    let site = TestSite::new();
    let production = site.run().await;
    site.link.set_down(true);
    let staging = site.with_database_copy().run().await;
    site.link.set_down(false);
    sleep(PERIOD * 3).await;
    production.leave().await;
    sleep(SILENCE * 10).await;
    let refused = staging.expect_sole_writer().await.unwrap_err();
    assert!(matches!(refused, Error::SecondWriter(WriterConflict::Displaced(_))), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn in_a_full_bucket_the_original_deletes_and_a_copy_does_not() {
    let site = TestSite::new();
    let peer = site.peer();
    let production = [site.run().await, peer.run().await];
    let copy = site.with_database_copy();
    for site in [&site, &peer, &copy] {
        site.link.is_full.store(true, Ordering::Relaxed);
    }
    let staging = copy.try_start().await.unwrap();
    sleep(SILENCE * 10).await;
    let refused = chain(&staging.expect_sole_writer().await.unwrap_err()).to_string();
    assert!(refused.contains("the bucket refuses heartbeats"), "{refused}");
    for guard in &production {
        guard.expect_sole_writer().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_heartbeat_hides_no_second_writer_and_is_deleted() {
    let site = TestSite::new();
    let production = site.run().await;
    site.link.bucket.put_heartbeat("damaged", Bytes::from_static(b"{\"seq")).await.unwrap();
    let empty = TestSite::on(site.link.bucket.clone(), Arc::default());
    assert!(empty.try_start().await.is_err());
    production.expect_sole_writer().await.unwrap();
    sleep(SILENCE * 5).await;
    assert_eq!(site.link.bucket.get_heartbeat("damaged").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn peers_resume_after_a_failover_that_keeps_losing_writes_for_a_while() {
    let site = TestSite::new();
    let guards = [site.run().await, site.peer().run().await];
    let backup = site.database.backup();
    for _ in 0..400 {
        sleep(FAST_PERIOD / 10).await;
        site.database.lose_changes_since(&backup);
    }
    assert!(is_contested(&guards[1]).await);
    sleep(PERIOD * 3).await;
    for guard in &guards {
        guard.expect_sole_writer().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_refresh_finds_the_route_of_a_process_that_started_since_the_last_heartbeat() {
    let site = TestSite::new();
    let routes = Some([("/team".to_owned(), "s3://team/".to_owned())].into());
    let first = WriterGuard::start("store".to_owned(), site.stores(), routes).await.unwrap();
    let _second = site.peer().try_start().await.unwrap();
    assert!(first.route_disputes().is_empty());
    first.refresh_peers().await.unwrap();
    assert_eq!(first.route_disputes().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn new_settings_reach_the_row_at_once_and_never_the_bucket() {
    let site = TestSite::new();
    let guards = [site.run().await, site.peer().run().await];
    let begun = Instant::now();
    for (guard, digest) in guards.iter().zip(["old", "new"]) {
        let digests = [("quotas".to_owned(), digest.to_owned())].into();
        guard.publish(&PublishedSettings { digests, ..PublishedSettings::default() }).await;
    }
    guards[0].refresh_peers().await.unwrap();
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(guards[0].differences()["quotas"].len(), 1);
    sleep(PERIOD * 2).await;
    for guard in &guards {
        assert_eq!((guard.state(), guard.differences().len()), (GuardState::SoleWriter, 1));
        let object = site.stores().get_object(&guard.process).await.unwrap().unwrap();
        assert_eq!(object.settings, None);
    }
}

/// Starts and stops a process. Returns the foreign start that its database knows then.
async fn visit(site: &TestSite) -> Option<StoreStart> {
    let guard = site.try_start().await.unwrap();
    guard.record_start().await.unwrap();
    guard.leave().await;
    guard.foreign_start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_start_notices_that_another_database_has_used_the_bucket() {
    let production = TestSite::new();
    let guards = [production.run().await, production.peer().run().await];
    for guard in &guards {
        guard.record_start().await.unwrap();
        guard.leave().await;
    }
    assert_eq!(visit(&production).await, None);
    assert_eq!(
        visit(&production.with_database_copy()).await,
        None,
        "it is as good as the original"
    );
    let found = visit(&production).await;
    assert!(found.is_some());
    assert_eq!(visit(&production).await, found, "the finding stays");
    let rebuilt = TestSite::on(production.link.bucket.clone(), Arc::default());
    assert_eq!(visit(&rebuilt).await, None);
}

#[tokio::test(start_paused = true)]
async fn pushes_are_rescued_without_a_confirmation_but_not_beside_a_second_writer() {
    let site = TestSite::new();
    let production = Arc::new(site.run().await);
    let layouts = Arc::<MemoryLayouts>::default();
    let usual = production.guard_layouts(layouts.clone());
    let rescue = production.guard_rescue(layouts);
    let name = "app".parse().unwrap();
    site.link.set_down(true);
    let _staging = site.with_database_copy().run().await;
    assert!(usual.write_index(&name, Bytes::new()).await.is_err());
    rescue.write_index(&name, Bytes::new()).await.unwrap();
    site.link.set_down(false);
    sleep(PERIOD * 3).await;
    assert!(rescue.write_index(&name, Bytes::new()).await.is_err());
}
