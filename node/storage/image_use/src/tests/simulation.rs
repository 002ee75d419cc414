//! Races deployments, reports and two collectors, on nodes with different clocks whose database calls
//! stall and fail, and whose work is cut off. There is no grace period.

use std::{cell::RefCell, collections::HashSet, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use zot_contract::{ReportedImage, Result};
use zot_macros::boxed;
use zot_maintenance::{ImageUsage, ProposedRemoval, UsedManifests};
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_services::SeededRandom;

use super::{
    faulty_rows::FaultyRows,
    fixture::{DAY, TestNode, empty_rows, engine_on, used},
};

const SOURCES: [&str; 2] = ["prod", "staging"];
const IMAGES: u64 = 30;

/// A mechanism that is switched off, to see that the simulation notices.
#[derive(Clone, Copy, PartialEq)]
enum BrokenPart {
    Nothing,
    /// Removals do not wait for reports.
    Pause,
    /// A report counts from its arrival, not from the beginning of its listing.
    Tickets,
}

#[derive(Clone)]
struct SimulatedWorkload {
    source: &'static str,
    image: ReportedImage,
    digest: Digest,
    /// Whether it was deployed before its image became a candidate.
    is_early: bool,
    /// Whether its image still existed after a report with it.
    is_secured: bool,
    is_running: bool,
}

struct SimulatedFleet {
    random: SeededRandom,
    /// Has no faults.
    observer: TestNode,
    nodes: [TestNode; 2],
    workloads: RefCell<Vec<SimulatedWorkload>>,
}

impl SimulatedFleet {
    async fn new(seed: u64, broken: BrokenPart) -> Self {
        let (random, rows) = (SeededRandom::new(seed), empty_rows().await);
        let observer = TestNode::on(engine_on(rows.clone(), Duration::ZERO), Duration::ZERO);
        let nodes = [Duration::ZERO, random.milliseconds(0..1_800_000)].map(|ahead| {
            let rows = FaultyRows {
                rows: rows.clone(),
                random: Some(random.fork()),
                counts: Default::default(),
            };
            let mut node = TestNode::on(engine_on(Arc::new(rows), ahead), Duration::ZERO);
            if broken == BrokenPart::Pause {
                node.retention.collector.usage =
                    Some(Arc::new(WithoutPause(node.tracker.usage_of(&node.engine))));
            }
            TestNode { rules: observer.rules.clone(), ..node }
        });
        for source in SOURCES {
            observer.report(source, &[]).await;
        }
        Self { random, observer, nodes, workloads: RefCell::default() }
    }

    fn deploy(&self, (tag, digest): &(String, Digest), is_early: bool) {
        let (tag, digest) = (Some(tag.as_str()), *digest);
        let forms = [used(tag, None), used(None, Some(digest)), used(tag, Some(digest))];
        self.workloads.borrow_mut().push(SimulatedWorkload {
            source: self.random.pick(&SOURCES).unwrap(),
            image: self.random.pick(&forms).unwrap().clone(),
            digest,
            is_early,
            is_secured: false,
            is_running: true,
        });
    }

    /// Pushes, deploys, rolls back and stops workloads. Returns the images, or the first loss.
    async fn release(&self) -> std::result::Result<Vec<(String, Digest)>, String> {
        let (mut images, kept) = (Vec::new(), &self.observer.rules.0);
        for number in 0..IMAGES {
            let tag = format!("v{number}");
            kept.lock().insert(tag.clone());
            let image =
                (tag.clone(), self.observer.client.push_image(number, &[&tag]).await.digest);
            if self.random.once_in(3) {
                self.deploy(&image, true);
            }
            kept.lock().clear();
            images.push(image);
            for _ in 0..self.random.within(1..12) {
                sleep(Duration::from_secs(3)).await;
                self.check(false).await?;
            }
            let older = images.len().saturating_sub(2 + self.random.place(8));
            self.deploy(&images[older], false);
            for workload in self.workloads.borrow_mut().iter_mut() {
                workload.is_running &= !self.random.once_in(5);
            }
        }
        Ok(images)
    }

    /// The tag of a late deployment may be gone until the next report.
    async fn check(&self, is_settled: bool) -> std::result::Result<(), String> {
        let workloads = self.workloads.borrow().clone();
        for it in workloads.iter().filter(|it| it.is_running && (it.is_early || it.is_secured)) {
            if !self.observer.has(&it.digest).await {
                return Err(format!("lost the image {:?}", it.image));
            }
            if let Some(tag) = it.image.tag.as_ref().filter(|_| it.is_early || is_settled)
                && self.observer.client.resolve(tag.as_str()).await != Some(it.digest)
            {
                return Err(format!("lost the tag {tag}"));
            }
        }
        Ok(())
    }

    fn list(&self, source: &str) -> (Vec<usize>, Vec<ReportedImage>) {
        let workloads = self.workloads.borrow();
        let running =
            workloads.iter().enumerate().filter(|(_, it)| it.is_running && it.source == source);
        running.map(|(number, it)| (number, it.image.clone())).unzip()
    }

    async fn report(&self, source: &str, broken: BrokenPart) -> Result<()> {
        let node = || self.random.pick(&self.nodes).unwrap();
        let mut listing = node().begin(source).await?;
        let (numbers, images) = self.list(source);
        sleep(self.random.milliseconds(0..15_000)).await;
        if broken == BrokenPart::Tickets {
            listing = node().begin(source).await?;
        }
        node().finish(&listing, &images).await?;
        for number in numbers {
            let digest = self.workloads.borrow()[number].digest;
            let exists = self.observer.has(&digest).await;
            self.workloads.borrow_mut()[number].is_secured |= exists;
        }
        Ok(())
    }

    /// Repeats some work for ever, and sometimes kills it.
    async fn repeat<T>(&self, pause_ms: u64, work: impl AsyncFn() -> T) {
        loop {
            let life = if self.random.once_in(8) { self.random.milliseconds(0..8000) } else { DAY };
            timeout(life, work()).await.ok();
            sleep(self.random.milliseconds(0..pause_ms)).await;
        }
    }
}

async fn simulate(seed: u64, broken: BrokenPart) -> std::result::Result<(), String> {
    let fleet = &SimulatedFleet::new(seed, broken).await;
    // The reports of `prod` overlap.
    let reporters = ["prod", "prod", "staging"]
        .map(|it| fleet.repeat(15_000, async move || fleet.report(it, broken).await));
    let collectors =
        fleet.nodes.iter().map(|it| fleet.repeat(10_000, async move || it.try_collect().await));
    let images = tokio::select! {
        biased;
        images = fleet.release() => images?,
        _ = join_all(reporters) => unreachable!(),
        _ = join_all(collectors) => unreachable!(),
    };
    for _ in 0..6 {
        sleep(DAY).await;
        for source in SOURCES {
            fleet.observer.report(source, &fleet.list(source).1).await;
        }
        fleet.observer.collect().await;
    }
    for (tag, digest) in images {
        let is_used =
            fleet.workloads.borrow().iter().any(|it| it.is_running && it.digest == digest);
        assert!(is_used || !fleet.observer.has(&digest).await, "seed {seed} keeps {tag} for ever");
    }
    fleet.check(true).await
}

/// Keeps what the last reports name, however old they are.
#[derive(Debug, Clone)]
struct WithoutPause(Arc<dyn ImageUsage>);

#[boxed]
impl ImageUsage for WithoutPause {
    async fn begin_run(&self) -> zot_ports::Result<Arc<dyn ImageUsage>> {
        Ok(Arc::new(self.clone()) as _)
    }

    async fn end_run(
        &self,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    ) -> zot_ports::Result<usize> {
        self.0.end_run(owns).await
    }

    async fn has_sources(&self) -> zot_ports::Result<bool> {
        self.0.has_sources().await
    }

    async fn used_manifests(&self, name: &RepositoryName) -> zot_ports::Result<UsedManifests> {
        self.0.used_manifests(name).await
    }

    async fn approve(
        &self,
        name: &RepositoryName,
        proposed: Vec<ProposedRemoval>,
    ) -> zot_ports::Result<HashSet<ManifestReference>> {
        let used = self.used_manifests(name).await?;
        Ok(proposed
            .into_iter()
            .filter(|it| !used.workloads.contains_key(&it.digest))
            .map(|it| it.reference)
            .collect())
    }

    async fn note_evicted(
        &self,
        name: &RepositoryName,
        manifests: Vec<(Digest, bool)>,
    ) -> zot_ports::Result<()> {
        self.0.note_evicted(name, manifests).await
    }
}

#[tokio::test(start_paused = true)]
async fn no_deployed_or_reported_image_is_lost() {
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 1..=6 * variable("ZOT_FAULTS_FACTOR").unwrap_or(1);
    for seed in variable("ZOT_FAULTS_SEED").map_or(all, |seed| seed..=seed) {
        assert_eq!(simulate(seed, BrokenPart::Nothing).await, Ok(()), "ZOT_FAULTS_SEED={seed}");
    }
}

async fn finds(loss: &str, broken: BrokenPart) -> bool {
    for seed in 1..=200 {
        if simulate(seed, broken).await.is_err_and(|found| found.contains(loss)) {
            println!("seed {seed} has {loss}");
            return true;
        }
    }
    false
}

#[tokio::test(start_paused = true)]
async fn an_image_is_lost_without_the_pause() {
    assert!(finds("lost the image", BrokenPart::Pause).await);
}

#[tokio::test(start_paused = true)]
async fn a_tag_is_lost_if_reports_count_from_their_arrival() {
    assert!(finds("lost the tag", BrokenPart::Tickets).await);
}
