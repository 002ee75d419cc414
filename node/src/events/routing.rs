//! Decides which sinks and webhooks get the events of a repository.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_config::{
    RepositoryPatternList,
    extensions::{EventSink, SinkEventType},
    projects::below_project,
};
use zot_contract::{BoxError, RegistryError};
use zot_events::OpenSinkError;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_projects::{ProjectDirectory, ProjectEntry, WebhookEntry};
use zot_storage::{Event, EventKind, EventQueue, EventRouter, EventType};
use zot_timing::ExpiringCache;

use super::message::filtered_type;

/// How many repositories outside projects are remembered, and for how long.
const OUTSIDE_PROJECTS_MAX: usize = 10_000;
const OUTSIDE_PROJECTS_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// The filters of the file's sinks, and the webhooks of projects.
#[derive(Debug)]
pub(super) struct FilteringRouter {
    sinks: Vec<SinkFilter>,
    /// Absent if the registry has no projects.
    projects: Option<ProjectDirectory>,
    /// The repositories that a refresh found in no project.
    outside_projects: Mutex<ExpiringCache<RepositoryName, ()>>,
}

impl FilteringRouter {
    pub(super) fn new(sinks: Vec<SinkFilter>, projects: Option<ProjectDirectory>) -> Self {
        Self {
            sinks,
            projects,
            outside_projects: Mutex::new(ExpiringCache::new(OUTSIDE_PROJECTS_MAX)),
        }
    }
}

/// The events that a sink of the file gets.
#[derive(Debug)]
pub(super) struct SinkFilter {
    id: u64,
    types: Vec<EventType>,
    /// All repositories if absent.
    repositories: Option<RepositoryPatternList>,
}

/// The filters of a project's webhook, for the events in its queue.
///
/// The queue outlasts a change of the webhook, and its removal for a day. Whoever has saved the
/// current URL needed `read` only on what the current filters select.
#[derive(Debug)]
pub(super) struct WebhookFilter {
    pub(super) id: u64,
    /// The project, as it was when the receiver was opened.
    pub(super) project: Arc<ProjectEntry>,
    pub(super) projects: ProjectDirectory,
}

impl SinkFilter {
    pub(super) fn of(sink: &EventSink) -> Result<Self, OpenSinkError> {
        let (id, types) = (zot_events::identifier(sink), stored_types(|kind| sink.wants(kind)));
        Ok(Self { id, types, repositories: zot_events::repositories(sink)? })
    }
}

impl WebhookFilter {
    /// Whether the receiver gets a queued event. Fails if only a newer version of the webhook, for
    /// which the event may have been queued, selects it: the receiver of that version sends it.
    pub(super) async fn admits(&self, event: &Event) -> Result<bool, BoxError> {
        if self.selects(&self.project, event) {
            return Ok(true);
        }
        let newest = self.projects.refresh().await?;
        if newest.project(self.project.name()).is_some_and(|it| self.selects(it, event)) {
            return Err("the webhook has just changed".into());
        }
        Ok(false)
    }

    fn selects(&self, project: &ProjectEntry, event: &Event) -> bool {
        // A quota of the file may cover the repository that has the project's name, and those of others.
        if let EventKind::Quota { name: quota, .. } = &event.kind
            && quota.strip_prefix(RegistryError::MANIFESTS_OF).unwrap_or(quota)
                != format!("project {}", project.name())
        {
            return false;
        }
        // Even if the identifiers of two webhooks collide, a project sees only its own events.
        let relative = below_project(project.name(), event.repository.as_str());
        let Some((kind, relative)) = filtered_type(event).zip(relative) else { return false };
        project.webhooks().any(|entry| entry.id == self.id && webhook_wants(entry, kind, relative))
    }
}

#[boxed]
impl EventRouter for FilteringRouter {
    async fn queues(&self, repository: &RepositoryName) -> Result<Vec<EventQueue>, BoxError> {
        let (name, mut queues) = (repository.as_str(), Vec::new());
        for sink in &self.sinks {
            if sink.repositories.as_ref().is_none_or(|patterns| patterns.matches(name)) {
                add(&mut queues, sink.id, sink.types.clone());
            }
        }
        let Some(projects) = &self.projects else { return Ok(queues) };
        // Another process may just have acknowledged a webhook, even with its project, and an event
        // that is not queued now is lost. A registry that allows no webhooks saves this read.
        let allows_webhooks = !projects.current().config().limits.webhook_hosts.is_empty();
        // The audit log needs the project too, so the first change of a repository without one asks again.
        let may_be_new = projects.current().project_of(name).is_none()
            && self.outside_projects.lock().get(repository).is_none();
        let snapshot = if allows_webhooks || may_be_new {
            projects.refresh().await?
        } else {
            projects.fresh().await?
        };
        let Some((project, relative)) = snapshot.project_of(name) else {
            if may_be_new {
                self.outside_projects.lock().insert(repository.clone(), (), OUTSIDE_PROJECTS_FOR);
            }
            return Ok(queues);
        };
        for entry in project.webhooks() {
            add(&mut queues, entry.id, stored_types(|kind| webhook_wants(entry, kind, relative)));
        }
        Ok(queues)
    }

    fn audit_log(&self, repository: &RepositoryName) -> Option<String> {
        Some(self.projects.as_ref()?.current().project_of(repository.as_str())?.0.image_audit_log())
    }
}

/// Whether a webhook gets the events of a type in a repository, which is named without the project.
fn webhook_wants(entry: WebhookEntry<'_>, kind: SinkEventType, relative: &str) -> bool {
    // Other names than the project's belong to quotas of the file, whose events only sinks get.
    if matches!(kind, SinkEventType::QuotaNearlyFull | SinkEventType::QuotaFull) {
        return entry.webhook.wants(kind) && relative.is_empty();
    }
    // The events of robots have the project's name, and concern no repository.
    let is_about_robot = kind == SinkEventType::RobotExpiring && relative.is_empty();
    entry.webhook.wants(kind) && (is_about_robot || entry.repositories.matches(relative))
}

/// Adds a queue. A sink that is listed twice has one queue, and gets each event once.
fn add(queues: &mut Vec<EventQueue>, id: u64, types: Vec<EventType>) {
    if let Some(queue) = queues.iter_mut().find(|queue| queue.id == id) {
        queue.types.get_or_insert_default().extend(types);
    } else if !types.is_empty() {
        queues.push(EventQueue { id, types: Some(types) });
    }
}

fn stored_types(wants: impl Fn(SinkEventType) -> bool) -> Vec<EventType> {
    let stored = |kind| match kind {
        SinkEventType::RepositoryCreated => EventType::RepositoryCreated,
        SinkEventType::ImageUpdated => EventType::ImageUpdated,
        SinkEventType::ImageDeleted => EventType::ImageDeleted,
        SinkEventType::ImageScanned => EventType::ImageScanned,
        SinkEventType::ImageWaiting => EventType::ImageWaits,
        SinkEventType::ImageLintFailed => EventType::ImageRefused,
        SinkEventType::RobotExpiring => EventType::RobotExpiring,
        SinkEventType::QuotaNearlyFull => EventType::QuotaNearlyFull,
        SinkEventType::QuotaFull => EventType::QuotaFull,
    };
    SinkEventType::ALL.into_iter().filter(|kind| wants(*kind)).map(stored).collect()
}
