//! Scheduled jobs of the stores.

pub(crate) mod adoption;
mod cooldown;
mod quota_usage;
mod reload;
mod scheduled_sync;
mod scrub;
mod sizes;

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use zot_config::Config;
use zot_maintenance::Sweeper;
use zot_runtime::{
    fairness::RequestFlow,
    schedule::{
        BoxError, Job, JobContext, JobReport, JobScope, JobTiming, ProcessRoles, Scheduler,
    },
    tasks::BackgroundTasks,
    telemetry::chain,
};

use crate::{
    StorageNode, metrics, project_markers, retention, scans,
    stores::{OpenedStore, keep_recording_start, projects},
};

/// How often idle uploads are looked for within the time after which they expire.
const REAPS_PER_EXPIRY: u32 = 10;

/// The longest that one run may take.
const REAP_MAX: Duration = Duration::from_secs(3600);

/// When image layouts are read that a process wrote which this one replaces, and which had the
/// metadata on its own disk. It has ended by then.
const REPLACED_AFTER: Duration = Duration::from_secs(120);

/// Starts the jobs of the stores. They end when the tasks are stopped.
pub(crate) fn start(
    node: &Arc<StorageNode>,
    config: &Config,
    configurations: watch::Receiver<Arc<Config>>,
    tasks: &BackgroundTasks,
    roles: Arc<dyn ProcessRoles>,
) {
    let upload_expiry = config.storage.all.upload_expiry;
    for store in node.stores() {
        let (layouts, stop) = (store.engine.layouts.clone(), tasks.stop());
        tasks.spawn("project-image-layouts", async move {
            stop.run_until_cancelled(RequestFlow::BACKGROUND.scope(layouts.keep_projecting()))
                .await;
        });
        let (engine, stop) = (store.engine.clone(), tasks.stop());
        tasks.spawn("save-pull-statistics", async move {
            stop.run_until_cancelled(
                RequestFlow::BACKGROUND.scope(engine.pulls.keep_saving_pulls()),
            )
            .await;
        });
        let (record, stop) = (store.engine.in_use_record(), tasks.stop());
        tasks.spawn("sync-content", async move {
            stop.run_until_cancelled(record.keep_syncing()).await;
        });
        if let Some(holder) = store.holder.clone() {
            let stop = tasks.stop();
            tasks.spawn("hold-bucket", async move {
                stop.run_until_cancelled(RequestFlow::EXEMPT.scope(holder.keep())).await;
            });
        }
        if let Some(object) = store.identity_object.clone() {
            let stop = tasks.stop();
            tasks.spawn("keep-store-record", async move {
                stop.run_until_cancelled(RequestFlow::EXEMPT.scope(object.keep())).await;
            });
        }
        if let Some(guard) = store.writer_guard.clone() {
            let stop = tasks.stop();
            tasks.spawn("record-start", async move {
                stop.run_until_cancelled(keep_recording_start(&guard)).await;
            });
        }
        if store.orphans.is_some() {
            let (layouts, stop) = (store.engine.layouts.clone(), tasks.stop());
            tasks.spawn("take-over-image-layouts", async move {
                stop.run_until_cancelled(async {
                    sleep(REPLACED_AFTER).await;
                    if let Err(error) = layouts.take_over_layouts().await {
                        tracing::warn!(error = %chain(&error), "could not check for image layouts that another process wrote; trying again later");
                    }
                })
                .await;
            });
        }
    }
    projects::start(node.projects(), node.stores().first(), configurations.clone(), tasks);
    let every = JobTiming { period: upload_expiry / REAPS_PER_EXPIRY, run_max: REAP_MAX };
    let scheduler = Scheduler::new(tasks.clone(), roles, config.scheduler.jobs_max())
        .writing(node.journal().clone());
    scheduler.start(ReapOpenUploads { node: Arc::clone(node), expiry: upload_expiry }, every);
    scheduler.start(ReapUploads { node: Arc::clone(node), expiry: upload_expiry }, every);
    project_markers::start(node.project_markers(), &scheduler, tasks);
    adoption::start(node, config, &scheduler);
    retention::start(node, &scheduler);
    retention::log_faults(node.projects(), tasks);
    reload::start(node, config, configurations, &scheduler, tasks);
    scrub::start(node, config, &scheduler);
    sizes::start(node, config, &scheduler);
    scans::start(node, tasks);
    if let Some(replicator) = node.replicator() {
        replicator.start(tasks);
    }
}

/// Drops idle uploads from the memory of this node, and renews the sessions of uploads that clients
/// are writing to here.
struct ReapOpenUploads {
    node: Arc<StorageNode>,
    expiry: Duration,
}

impl Job for ReapOpenUploads {
    const NAME: &'static str = "reap-open-uploads";
    const SCOPE: JobScope = JobScope::EveryNode;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let mut given_up = Vec::new();
        for store in self.node.stores() {
            given_up.push(store.engine.upload_manager().reap_open_uploads(self.expiry).await);
        }
        report(given_up)
    }
}

/// Ends saved uploads that no client has continued. One node does this for stores that several
/// nodes share.
struct ReapUploads {
    node: Arc<StorageNode>,
    expiry: Duration,
}

impl ReapUploads {
    /// Ends abandoned uploads, and removes bytes that no upload and no row refers to.
    async fn reap(&self, store: &OpenedStore) -> zot_storage::Result<usize> {
        // First, so that operations do not pile up if a later step fails.
        Sweeper::new(&store.engine).forget_operations().await?;
        let given_up = store.engine.upload_manager().reap_saved_uploads(self.expiry).await?;
        let orphaned = match &store.orphans {
            Some(orphans) if !store.is_replaced() => {
                // What looks like an orphan may belong to an image that only a layout has.
                if orphans.are_due(self.expiry) {
                    store.engine.layouts.take_over_layouts().await?;
                }
                orphans.remove(&store.engine, self.expiry).await?
            }
            _ => 0,
        };
        Ok(given_up + orphaned)
    }
}

impl Job for ReapUploads {
    const NAME: &'static str = "reap-uploads";
    const SCOPE: JobScope = JobScope::Leader;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let mut given_up = Vec::new();
        for store in self.node.stores() {
            given_up.push(self.reap(store).await);
        }
        report(given_up)
    }
}

/// Sums up what the job did. It examines every store, even if one fails.
fn report(given_up: Vec<zot_storage::Result<usize>>) -> Result<JobReport, BoxError> {
    let ended = given_up.into_iter().sum::<zot_storage::Result<usize>>()?;
    metrics::ended_uploads(ended);
    match ended {
        0 => Ok(JobReport::nothing()),
        uploads => Ok(JobReport::did(format!("ended {uploads} abandoned uploads"))),
    }
}
