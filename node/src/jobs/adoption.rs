//! Adopts Distribution's storage: before a node serves, and in a job afterwards.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};
use zot_adoption::{AdoptionContext, DistributionAdoption};
use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_graph::{FindingKind, MigrationReport};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_runtime::schedule::{Job, JobContext, JobReport, JobScope, JobTiming, Scheduler};

use crate::{OpenStoreError, StorageNode, stores::OpenedStore};

/// The most findings of a pass that are logged. `zot migrate` lists all.
const LOGGED_MAX: usize = 50;

/// The pause between two runs, of which only the first in a process has work.
const TIMING: JobTiming =
    JobTiming { period: Duration::from_secs(30), run_max: Duration::from_secs(24 * 60 * 60) };

/// The shortest pause between two searches for the pushes of a Distribution that still runs. With a
/// large tree, it is this many times as long as a search.
const FOLLOW_PAUSE_MIN: Duration = Duration::from_secs(2);
const FOLLOW_PAUSE_FACTOR: u32 = 5;

/// How long the members of a cluster take to report their releases after a start, and how often the
/// job checks meanwhile.
const RELEASES_KNOWN_WITHIN: Duration = Duration::from_secs(5);
const RELEASES_POLL_EVERY: Duration = Duration::from_millis(500);

/// Refuses a cluster whose nodes would each find only their own disk.
pub(crate) fn expect_adoptable(config: &Config) -> Result<(), BoxError> {
    let nodes = config.cluster.as_ref().map_or(1, |cluster| cluster.node_addresses().len());
    if nodes > 1 && !config.storage.is_shared() {
        return Err("it has Distribution's storage, which a cluster can adopt only in a bucket with a `cacheDriver`: \
            set `adoptDistribution` to false, and copy the images with `zot migrate --from URL`".into());
    }
    Ok(())
}

impl StorageNode {
    /// Returns the stores that adopt Distribution's storage.
    pub(crate) fn adoptions(&self) -> Vec<(&OpenedStore, &DistributionAdoption)> {
        let stores = self.stores().iter().filter(|store| store.adopts);
        stores.filter_map(|store| Some((store, store.adoption.as_ref()?))).collect()
    }

    /// Whether requests for a repository reach a store.
    pub(crate) fn routes_to(&self, store: &OpenedStore, name: &RepositoryName) -> bool {
        self.store_of(name).location() == store.location()
    }

    /// Adopts Distribution's storage, if there is any. `doing` gets the progress as a step of the start.
    ///
    /// # Errors
    /// The storage cannot be read or adopted. The node must not serve then.
    #[boxed]
    pub async fn adopt_distribution(
        &self,
        config: &Config,
        doing: &(dyn Fn(String) + Send + Sync),
    ) -> Result<(), OpenStoreError> {
        let progress = |_: &'static str, done: u64, all: u64| {
            doing(format!("adopting Distribution's storage, {} % done", done * 100 / all.max(1)));
        };
        for (store, adoption) in self.adoptions() {
            expect_adoptable(config)
                .map_err(|error| OpenStoreError::new(store.location(), error))?;
            let awaits_upgrade = adoption.awaits_upgrade().await;
            if awaits_upgrade.map_err(|error| OpenStoreError::new(store.location(), error))? {
                tracing::warn!(
                    place = adoption.location(),
                    "found Distribution's storage; its images are adopted once all nodes of the cluster run this release"
                );
                continue;
            }
            tracing::info!(
                place = adoption.location(),
                "found Distribution's storage, checking it for images to adopt"
            );
            let serves = |name: &RepositoryName| self.routes_to(store, name);
            let cx = AdoptionContext { serves: &serves, progress: &progress };
            let report = tokio::select! {
                report = adoption.adopt_at_start(cx) => report,
                never = hold_bucket(store) => match never {},
            };
            let report = report.map_err(|error| OpenStoreError::new(store.location(), error))?;
            report.iter().for_each(log);
        }
        Ok(())
    }
}

/// Keeps other processes away from a store's bucket while no job does.
pub(crate) async fn hold_bucket(store: &OpenedStore) -> Infallible {
    if let Some(holder) = &store.holder {
        holder.keep().await;
    }
    pending().await
}

/// Whether requests for a repository reach a store, by the configuration.
pub(crate) fn is_routed_to(config: &Config, store: &StoreConfig, name: &RepositoryName) -> bool {
    let routed = crate::gates::route_of(name).and_then(|it| config.storage.sub_paths.get(&it));
    routed.unwrap_or(&config.storage.default).location() == store.location()
}

fn log(report: &MigrationReport) {
    let problems = report.findings.iter().filter(|finding| finding.kind != FindingKind::Omitted);
    for finding in problems.take(LOGGED_MAX) {
        let (kind, name, detail) = (finding.kind, &finding.name, &finding.detail);
        tracing::warn!(%kind, name, detail, "could not adopt content of Distribution's storage");
    }
    tracing::info!(
        place = report.sources.concat(),
        repositories = report.repositories,
        tags = report.added_tags,
        manifests = report.added_manifests,
        deleted = report.deleted,
        findings = report.finding_counts.values().sum::<u64>(),
        "adopted Distribution's storage; its files and its untagged images stay until `zot migrate --release`"
    );
}

/// Starts the job, if a store has Distribution's storage.
pub(crate) fn start(node: &Arc<StorageNode>, config: &Config, scheduler: &Scheduler) {
    if !node.adoptions().is_empty() {
        let (started, handover) = (Instant::now(), config.storage.all.handover_timeout);
        let job = AdoptDistribution { node: Arc::clone(node), started, handover };
        scheduler.start(job, TIMING).now();
    }
}

/// Adopts what Distribution has stored while this registry was stopped, and while both run.
struct AdoptDistribution {
    node: Arc<StorageNode>,
    started: Instant,
    /// How long after the start Distribution may still take pushes.
    handover: Duration,
}

impl AdoptDistribution {
    /// Looks for new images until the handover is over. The last search begins after that. Returns
    /// the number of adopted tags and manifests.
    async fn follow(
        &self,
        adoption: &DistributionAdoption,
        cx: AdoptionContext<'_>,
    ) -> zot_storage::Result<u64> {
        let (mut added, mut begun, mut took) = (0, Instant::now(), Duration::ZERO);
        while begun.duration_since(self.started) < self.handover {
            sleep(FOLLOW_PAUSE_MIN.max(took * FOLLOW_PAUSE_FACTOR)).await;
            begun = Instant::now();
            added += adoption.follow(cx).await?.as_ref().map_or(0, log_added);
            took = begun.elapsed();
        }
        Ok(added)
    }
}

fn log_added(report: &MigrationReport) -> u64 {
    log(report);
    report.added_tags + report.added_manifests
}

impl Job for AdoptDistribution {
    const NAME: &'static str = "adopt-distribution";
    const SCOPE: JobScope = JobScope::Leader;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let mut added = 0;
        for (store, adoption) in self.node.adoptions() {
            let asked = Instant::now();
            while adoption.awaits_upgrade().await? {
                if asked.elapsed() >= RELEASES_KNOWN_WITHIN {
                    return Ok(JobReport::did("waiting until all nodes run this release"));
                }
                sleep(RELEASES_POLL_EVERY).await;
            }
            let serves = |name: &RepositoryName| self.node.routes_to(store, name);
            let cx = AdoptionContext { serves: &serves, progress: &|_, _, _| {} };
            let catching_up = async {
                let report = adoption.catch_up(cx).await?;
                let added = report.as_ref().map_or(0, log_added);
                adoption.note_projection().await.map(|()| added)
            };
            let (caught_up, followed) = tokio::try_join!(catching_up, self.follow(adoption, cx))?;
            added += caught_up + followed;
        }
        Ok(match added {
            0 => JobReport::nothing(),
            added => JobReport::did(format!("adopted {added} tags and manifests")),
        })
    }
}
