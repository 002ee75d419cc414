//! Applies a changed configuration to a running node: upstreams, quotas, webhooks, retention
//! policies and immutable tags. Each part changes as a whole or not at all, and its jobs start
//! again. Quotas also follow the projects. Other nodes learn of a part once it is applied.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use zot_config::{Config, shared_sections::SharedSection};
use zot_contract::BoxError;
use zot_process::record_reload;
use zot_projects::ProjectSnapshot;
use zot_runtime::{schedule::Scheduler, tasks::BackgroundTasks, telemetry::chain};
use zot_storage::ProjectQuota;

use super::{cooldown, quota_usage, scheduled_sync};
use crate::{
    StorageNode, events,
    stores::{quotas, upstreams},
};

/// How long the jobs of a part may take to stop. They are aborted then.
const JOBS_STOP_WITHIN: Duration = Duration::from_secs(5);

/// How long after a failure the settings are tried again: a file may come later than the
/// configuration that names it.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The settings that change together.
#[derive(Debug, Clone, Copy)]
enum ReloadedPart {
    Upstreams,
    Quotas,
    Webhooks,
    Retention,
    ImmutableTags,
}

/// A part, the configuration that it works with, and its jobs.
struct RunningPart {
    part: ReloadedPart,
    config: Arc<Config>,
    /// The projects that it works with. Only quotas have any.
    projects: Vec<ProjectQuota>,
    jobs: BackgroundTasks,
    /// Why the newest configuration cannot be applied.
    failure: Option<String>,
}

/// Starts the jobs of the parts, and applies each later configuration until the `tasks` stop.
pub(crate) fn start(
    node: &Arc<StorageNode>,
    config: &Config,
    mut configurations: watch::Receiver<Arc<Config>>,
    scheduler: &Scheduler,
    tasks: &BackgroundTasks,
) {
    use ReloadedPart::{ImmutableTags, Quotas, Retention, Upstreams, Webhooks};
    let config = Arc::new(config.clone());
    let mut parts = [ImmutableTags, Upstreams, Quotas, Webhooks, Retention].map(|part| {
        let jobs = part.start_jobs(node, scheduler, false);
        RunningPart { part, config: Arc::clone(&config), projects: Vec::new(), jobs, failure: None }
    });
    let node = Arc::clone(node);
    let scheduler = scheduler.clone();
    let all = tasks.clone();
    tasks.spawn("reload-node", async move {
        let stop = all.stop();
        let mut projects = node.projects().changes();
        projects.mark_changed();
        loop {
            let has_failed = parts.iter().any(|part| part.failure.is_some());
            tokio::select! {
                () = stop.cancelled() => break,
                Ok(()) = configurations.changed() => {}
                Ok(()) = projects.changed() => {}
                () = sleep(AGAIN_AFTER), if has_failed => {}
            }
            let config = Arc::clone(&configurations.borrow_and_update());
            for part in &mut parts {
                stop.run_until_cancelled(part.follow(&node, &config, &scheduler, &all)).await;
                record_reload(part.part.name(), part.failure.as_deref());
            }
            stop.run_until_cancelled(share(&node, &[SharedSection::AccessControl], &config)).await;
        }
        parts.iter().for_each(|part| part.jobs.stop().cancel());
        for part in &parts {
            part.jobs.shutdown(JOBS_STOP_WITHIN).await;
        }
    });
}

/// Publishes sections that this node has applied.
async fn share(node: &StorageNode, sections: &[SharedSection], config: &Config) {
    for store in node.stores() {
        if let Some(rules) = &store.shared_rules {
            rules.apply(sections, config).await;
        }
    }
}

impl RunningPart {
    /// Applies a configuration, if it changes this part.
    async fn follow(
        &mut self,
        node: &Arc<StorageNode>,
        config: &Arc<Config>,
        scheduler: &Scheduler,
        tasks: &BackgroundTasks,
    ) {
        let part = self.part;
        let name = self.part.name();
        let snapshot = node.projects().current();
        let differs = part.differs(&self.config, config);
        let is_quotas = matches!(part, ReloadedPart::Quotas);
        let projects = if is_quotas { quotas::project_quotas(&snapshot) } else { Vec::new() };
        if !differs && projects == self.projects {
            self.failure = None;
            // Retention also depends on the limits of projects, which are no part.
            return share(node, part.shared_sections(), config).await;
        }
        if let Err(error) = part.apply(node, config, &snapshot, tasks).await {
            if self.failure.replace(chain(&*error).to_string()).is_none() {
                tracing::error!(error = %chain(&*error), "could not apply the new {name}, retrying; the old ones stay in use");
            }
            return;
        }
        share(node, part.shared_sections(), config).await;
        self.jobs.shutdown(JOBS_STOP_WITHIN).await;
        self.jobs = part.start_jobs(node, scheduler, differs);
        (self.config, self.projects, self.failure) = (Arc::clone(config), projects, None);
        if differs {
            tracing::info!("applied the new {name}");
        }
    }
}

impl ReloadedPart {
    fn name(self) -> &'static str {
        match self {
            Self::Upstreams => "upstreams",
            Self::Quotas => "quotas",
            Self::Webhooks => "event sinks",
            Self::Retention => "retention policies",
            Self::ImmutableTags => "immutable tag rules",
        }
    }

    fn shared_sections(self) -> &'static [SharedSection] {
        match self {
            Self::Upstreams | Self::Webhooks => &[],
            Self::Quotas => &[SharedSection::Quotas],
            Self::Retention => &[SharedSection::Retention],
            Self::ImmutableTags => &[SharedSection::ImmutableTags],
        }
    }

    fn differs(self, old: &Config, new: &Config) -> bool {
        // A reload keeps the stores themselves.
        let mut stores = old.storage.stores().zip(new.storage.stores());
        let cache_size =
            |config: &Config| config.extensions.sync.as_ref().filter(|it| it.enable)?.cache_size;
        match self {
            Self::Upstreams => old.extensions.sync != new.extensions.sync,
            Self::Quotas => {
                cache_size(old) != cache_size(new)
                    || stores.any(|((_, old), (_, new))| {
                        old.quotas != new.quotas
                            || old.max_repo_bytes != new.max_repo_bytes
                            || old.manifest_allowance != new.manifest_allowance
                    })
            }
            Self::Webhooks => old.extensions.events != new.extensions.events,
            Self::Retention => stores.any(|((_, old), (_, new))| old.retention != new.retention),
            Self::ImmutableTags => old.storage.all.immutable_tags != new.storage.all.immutable_tags,
        }
    }

    async fn apply(
        self,
        node: &StorageNode,
        config: &Config,
        projects: &Arc<ProjectSnapshot>,
        tasks: &BackgroundTasks,
    ) -> Result<(), BoxError> {
        match self {
            Self::Upstreams => {
                node.private_copies().configure(config)?;
                upstreams::configure(node.pull_through(), config, tasks)?;
                let is_on = config.extensions.sync.as_ref().is_some_and(|sync| sync.enable);
                node.stores()
                    .iter()
                    .for_each(|store| store.retention.collector.remember_deletions(is_on));
            }
            Self::Quotas => node.apply_quotas(config, projects).await?,
            Self::ImmutableTags => node.tag_rules().configure(config)?,
            Self::Webhooks => node.events().configure(config)?,
            Self::Retention => {
                for (store, section) in node.sections(config) {
                    store
                        .garbage
                        .iter()
                        .try_for_each(|garbage| garbage.replace_policies(section))?;
                }
                node.forecasts().forget();
            }
        }
        Ok(())
    }

    /// Starts the jobs that depend on the settings of this part, as tasks of their own.
    fn start_jobs(
        self,
        node: &Arc<StorageNode>,
        scheduler: &Scheduler,
        is_reload: bool,
    ) -> BackgroundTasks {
        let tasks = BackgroundTasks::new();
        let scheduler = scheduler.among(tasks.clone());
        match self {
            Self::Upstreams => {
                scheduled_sync::start(node, &scheduler);
                cooldown::start(node, &scheduler);
            }
            Self::Quotas => {
                quota_usage::start(node, &scheduler, &tasks, is_reload);
                scheduled_sync::start_trimming(node, &scheduler);
            }
            Self::Webhooks => events::start(node, &scheduler, &tasks),
            // Each run takes the policies of its time.
            Self::Retention => {}
            Self::ImmutableTags => {
                let node = Arc::clone(node);
                let stop = tasks.stop();
                tasks.spawn("check-member-releases", async move {
                    stop.run_until_cancelled(node.tag_rules().report_older_member()).await;
                });
            }
        }
        tasks
    }
}
