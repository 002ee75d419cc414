//! Adopts Distribution's storage: before a node serves, and in a job afterwards.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_graph::{FindingKind, MigrationReport};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_runtime::schedule::{Job, JobContext, JobReport, JobScope, JobTiming, Scheduler};
use zot_storage::adoption::{AdoptionContext, DistributionAdoption};

use crate::{OpenStoreError, StorageNode, stores::OpenedStore};

/// The most findings of a pass that are logged. `zot migrate` lists all.
const LOGGED_MAX: usize = 50;

/// The pause between two runs, of which only the first in a process has work.
const TIMING: JobTiming =
    JobTiming { period: Duration::from_secs(30), run_max: Duration::from_secs(24 * 60 * 60) };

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
        self.store_of(name).place() == store.place()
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
            expect_adoptable(config).map_err(|error| OpenStoreError::new(store.place(), error))?;
            tracing::info!(
                place = adoption.place(),
                "found Distribution's storage, checking it for images to adopt"
            );
            let serves = |name: &RepositoryName| self.routes_to(store, name);
            let cx = AdoptionContext { serves: &serves, progress: &progress };
            let report = tokio::select! {
                report = adoption.adopt_at_start(cx) => report,
                never = hold_bucket(store) => match never {},
            };
            let report = report.map_err(|error| OpenStoreError::new(store.place(), error))?;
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
    let routed =
        crate::routed_registry::route_of(name).and_then(|it| config.storage.sub_paths.get(&it));
    routed.unwrap_or(&config.storage.default).place() == store.place()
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
pub(crate) fn start(node: &Arc<StorageNode>, scheduler: &Scheduler) {
    if !node.adoptions().is_empty() {
        scheduler.start(AdoptDistribution { node: Arc::clone(node) }, TIMING).now();
    }
}

/// Adopts what Distribution has stored while this registry was stopped.
struct AdoptDistribution {
    node: Arc<StorageNode>,
}

impl Job for AdoptDistribution {
    const NAME: &'static str = "adopt-distribution";
    const SCOPE: JobScope = JobScope::Leader;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let mut added = 0;
        for (store, adoption) in self.node.adoptions() {
            let serves = |name: &RepositoryName| self.node.routes_to(store, name);
            let cx = AdoptionContext { serves: &serves, progress: &|_, _, _| {} };
            if let Some(report) = adoption.catch_up(cx).await? {
                added += report.added_tags + report.added_manifests;
                log(&report);
            }
            adoption.note_projection().await?;
        }
        Ok(match added {
            0 => JobReport::nothing(),
            added => JobReport::did(format!("adopted {added} tags and manifests")),
        })
    }
}
