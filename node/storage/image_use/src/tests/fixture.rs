//! A registry whose policy keeps nothing.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zot_config::storage::ImagesInUseConfig;
use zot_contract::{
    ReportStep, ReportedImage, Result, ScopeRule, UseReport, UseSource,
    suite::{SuiteClient, content},
};
use zot_maintenance::{KnownTimes, Retention, RetentionDecision, RetentionRules, UntaggedRules};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    blobs::MemoryBlobs,
    metadata::{MemoryMetadata, MetadataStore},
    sessions::MemorySessions,
};
use zot_storage::{
    Engine, ImageTimes, WallClock,
    tables::{SchemaTable, rows::SchemaRow},
};

use crate::{UseTracker, random_id};

pub(super) const GC_DELAY: Duration = Duration::from_secs(5);
pub(super) const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Keeps only these tags.
#[derive(Debug, Default)]
pub(super) struct KeptTags(pub(super) Mutex<BTreeSet<String>>);

impl RetentionRules for KeptTags {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: true, kept_for: GC_DELAY }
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
        let kept = self.0.lock();
        let keeps = tags.iter().map(|it| kept.contains(it.tag.as_ref().unwrap().as_str()));
        keeps.map(|keeps| RetentionDecision { keeps, ..RetentionDecision::kept("test") }).collect()
    }
}

/// One process of a registry.
pub(super) struct TestNode {
    pub(super) engine: Engine,
    pub(super) tracker: Arc<UseTracker>,
    pub(super) retention: Retention,
    pub(super) rules: Arc<KeptTags>,
    /// For the repository `app`.
    pub(super) client: SuiteClient,
}

/// Returns complete metadata with small transactions.
pub(super) async fn empty_rows() -> Arc<dyn MetadataStore> {
    let rows: Arc<dyn MetadataStore> = Arc::new(MemoryMetadata::limited(25));
    let schema = SchemaRow { version: 2, is_indexed: true, ..SchemaRow::default() };
    rows.apply([SchemaTable::key().put(&schema)]).await.unwrap();
    rows
}

/// All content of these tests is small enough to be in the rows.
pub(super) fn engine_on(rows: Arc<dyn MetadataStore>, ahead: Duration) -> Engine {
    let begun = Instant::now();
    Engine::new(rows, Arc::<MemoryBlobs>::default(), Arc::<MemorySessions>::default(), true)
        .with_wall_clock(WallClock::new(move || {
            UNIX_EPOCH + 20_000 * DAY + ahead + begun.elapsed()
        }))
        .with_collection(GC_DELAY)
}

/// An image of `app` that the workload `web` uses.
pub(super) fn used(tag: Option<&str>, digest: Option<Digest>) -> ReportedImage {
    let (repository, workloads) = (content::repository("app"), vec!["web".to_owned()]);
    ReportedImage { repository, tag: tag.map(content::tag), digest, workloads, is_expected: true }
}

/// The beginning of a report for all repositories but `other`.
pub(super) fn listing(source: &str) -> UseReport {
    UseReport {
        step: ReportStep::Begin,
        source: source.to_owned(),
        reporter: "robot".to_owned(),
        login_groups: None,
        rules_digest: 0,
        configured_rules: 0,
        scope: vec![ScopeRule { pattern: "**".to_owned(), except: vec!["other".to_owned()] }],
        ticket: random_id(),
        images: Vec::new(),
    }
}

impl TestNode {
    pub(super) async fn start() -> Self {
        Self::on(engine_on(empty_rows().await, Duration::ZERO), Duration::ZERO)
    }

    pub(super) fn on(engine: Engine, grace_period: Duration) -> Self {
        let config = ImagesInUseConfig { grace_period, ..ImagesInUseConfig::default() };
        let tracker = UseTracker::new(Box::new(engine.clone()), config, None);
        let mut retention = Retention::new(&engine);
        retention.collector.usage = Some(tracker.usage_of(&engine));
        let client = SuiteClient::new(&tracker.around(Arc::new(engine.clone())), "app");
        Self { engine, tracker, retention, rules: Arc::default(), client }
    }

    pub(super) async fn begin(&self, source: &str) -> Result<UseReport> {
        let listing = listing(source);
        self.tracker.report(&listing).await.map(|_| listing)
    }

    pub(super) async fn finish(
        &self,
        listing: &UseReport,
        images: &[ReportedImage],
    ) -> Result<UseSource> {
        let report =
            UseReport { step: ReportStep::Replace, images: images.to_vec(), ..listing.clone() };
        self.tracker.report(&report).await.map(Option::unwrap)
    }

    pub(super) async fn report(&self, source: &str, images: &[ReportedImage]) -> UseSource {
        self.finish(&self.begin(source).await.unwrap(), images).await.unwrap()
    }

    /// Runs retention and garbage collection. Returns how many removals wait.
    pub(super) async fn try_collect(&self) -> zot_ports::Result<usize> {
        let run = self.retention.begin_run().await?;
        run.retain(&*self.rules, &|_| true).await?;
        run.collector.collect(&*self.rules, &|_| true, &|_, _| {}).await?;
        run.end_run(&|_| true).await
    }

    pub(super) async fn collect(&self) -> usize {
        sleep(2 * GC_DELAY).await;
        self.try_collect().await.unwrap()
    }

    /// Reports for `prod` and collects, often enough to remove an index with all that belongs to it.
    pub(super) async fn settle(&self, images: &[ReportedImage]) {
        for _ in 0..10 {
            self.report("prod", images).await;
            self.collect().await;
        }
    }

    /// Whether `app` has a manifest and all that it refers to. Unlike a pull, this renews nothing.
    pub(super) async fn has(&self, digest: &Digest) -> bool {
        let (content, name) = (&self.engine.content, &self.client.repository);
        let Some(row) = content.manifest_row(name, digest).await.unwrap() else { return false };
        for target in content.targets_of(name, digest, &row).await.unwrap() {
            let link = zot_storage::tables::LinkTable::key(name, &target);
            if !content.metadata.exists(link).await.unwrap() && !Box::pin(self.has(&target)).await {
                return false;
            }
        }
        true
    }
}
