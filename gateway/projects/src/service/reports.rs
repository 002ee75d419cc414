//! The operations that change no record: previews, usage, webhook deliveries and the audit log.

use serde_json::json;
use zot_config::{
    extensions::{EventSink, SinkEventType},
    projects::below_project,
    rule_analysis::new_faults,
    storage::RetentionPolicyConfig,
};
use zot_contract::{
    PageRequest, QuotaKind, QuotaStatus, RegistryError, WEBHOOK_DELIVERIES_MAX, WebhookDelivery,
};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_projects::{AuditEntry, AuditPage, AuditQuery, Project, ProjectAction, ProjectEntry};

use super::{NodeAccess, ProjectService};
use crate::{
    error::ProjectError,
    views::{ProjectRetentionPreview, SinkView},
};

/// The most repositories on a result page of a retention preview.
const PREVIEWED_REPOSITORIES_MAX: usize = 100;

/// The pushes and deletions that are read at a time, and how often for one result page.
const IMAGE_ENTRIES_AT_A_TIME: usize = 500;
const IMAGE_READS_MAX: usize = 10;

/// The repository in the test event of a sink.
const TEST_REPOSITORY: &str = "test";

impl ProjectService {
    /// The images that retention would remove, with the `proposed` policies or the saved ones.
    #[boxed]
    pub async fn preview_retention(
        &self,
        project: &str,
        proposed: Option<&[RetentionPolicyConfig]>,
        after: Option<&str>,
    ) -> Result<ProjectRetentionPreview, ProjectError> {
        let snapshot = self.snapshot().await?;
        let (entry, rights) = self.caller.find(&snapshot, project, &self.file)?;
        rights.require_settings()?;
        rights.require(ProjectAction::Read)?;
        if let Some(policies) = proposed {
            rights.require(ProjectAction::ManageRetention)?;
            let changed = Project { retention: policies.to_vec(), ..Project::named(project) };
            ProjectError::unless_valid(&changed.problems())?;
            ProjectError::unless_valid(&new_faults(&entry.project, &changed))?;
        }
        let proposed = proposed.map(|policies| json!(policies).to_string());
        let page = self.repositories(project, after, PREVIEWED_REPOSITORIES_MAX).await?;
        let next = page.entries.last().filter(|_| page.more).map(RepositoryName::to_string);
        let mut repositories = Vec::new();
        for name in page.entries {
            // The file may have added a project inside this one.
            if snapshot.project_of(name.as_str()).is_some_and(|(it, _)| it.name() == project) {
                let cx = (self.contexts)(NodeAccess::Repository(&name));
                match self.registry.preview_retention(&cx, &name, proposed.as_deref()).await {
                    Err(RegistryError::NameUnknown { .. }) => {}
                    preview => repositories.push((name, preview?)),
                }
            }
        }
        Ok(ProjectRetentionPreview { repositories, next })
    }

    /// The usage of a project against its quota, and against those of the file that it shares.
    #[boxed]
    pub async fn usage(&self, project: &str) -> Result<Vec<QuotaStatus>, ProjectError> {
        let snapshot = self.snapshot().await?;
        let (entry, rights) = self.caller.find(&snapshot, project, &self.file)?;
        rights.require(ProjectAction::Read)?;
        let name = repository(&format!("{project}/x"))?;
        let cx = (self.contexts)(NodeAccess::Repository(&name));
        let mut quotas = self.registry.get_quotas(&cx, &name).await?;
        quotas.retain(|quota| quota.kind != QuotaKind::Repository);
        // Nodes learn of a new project a moment later.
        if quotas.iter().all(|quota| quota.kind != QuotaKind::Project) {
            quotas.push(QuotaStatus {
                kind: QuotaKind::Project,
                name: project.to_owned(),
                limit_bytes: entry.quota.map(|quota| quota.bytes()),
                used_bytes: None,
                manifest_limit_bytes: None,
                manifest_bytes: None,
            });
        }
        Ok(quotas)
    }

    /// Sends a test event to a project's webhook.
    #[boxed]
    pub async fn test_webhook(
        &self,
        project: &str,
        name: &str,
    ) -> Result<WebhookDelivery, ProjectError> {
        let snapshot = self.snapshot().await?;
        let (entry, rights) = self.caller.find(&snapshot, project, &self.file)?;
        rights.require_settings()?;
        rights.require(ProjectAction::ManageWebhooks)?;
        let id = webhook_id(entry, name)?;
        self.send_test(project, id).await
    }

    /// The recent deliveries to a project's webhook, the newest first. Those about a repository that
    /// the caller cannot pull from name neither it nor the image.
    #[boxed]
    pub async fn webhook_deliveries(
        &self,
        project: &str,
        name: &str,
    ) -> Result<Vec<WebhookDelivery>, ProjectError> {
        let snapshot = self.snapshot().await?;
        let (entry, rights) = self.caller.find(&snapshot, project, &self.file)?;
        rights.require_settings()?;
        let mut deliveries = self.deliveries(webhook_id(entry, name)?).await?;
        for delivery in &mut deliveries {
            let is_about_robot = delivery.event_type == SinkEventType::RobotExpiring.as_str();
            let relative = below_project(project, &delivery.repository);
            if !is_about_robot && !relative.is_some_and(|relative| rights.may_pull(relative)) {
                delivery.repository.clear();
                delivery.reference.clear();
            }
        }
        Ok(deliveries)
    }

    /// The event sinks of the configuration file.
    #[boxed]
    pub async fn sinks(&self) -> Result<Vec<SinkView>, ProjectError> {
        let sinks = self.file_sinks(self.caller.is_admin)?.iter().enumerate();
        let view = |(number, sink): (usize, &EventSink)| SinkView {
            number,
            address: zot_events::place(sink),
            format: sink.format.as_str().to_owned(),
            types: sink.types.iter().map(|kind| kind.as_str().to_owned()).collect(),
            repositories: sink.repositories.clone(),
        };
        Ok(sinks.map(view).collect())
    }

    /// Sends a test event to a sink of the configuration file.
    #[boxed]
    pub async fn test_sink(&self, number: usize) -> Result<WebhookDelivery, ProjectError> {
        let id = self.sink_id(number, self.caller.may_administer)?;
        self.send_test(TEST_REPOSITORY, id).await
    }

    /// The recent deliveries to a sink of the configuration file, the newest first.
    #[boxed]
    pub async fn sink_deliveries(
        &self,
        number: usize,
    ) -> Result<Vec<WebhookDelivery>, ProjectError> {
        let id = self.sink_id(number, self.caller.is_admin)?;
        self.deliveries(id).await
    }

    /// A result page of the audit log of a project. It begins with the project's creation, so a
    /// reused name shows nothing of the project before. Without a project, it is the whole log.
    #[boxed]
    pub async fn audit_log(&self, mut query: AuditQuery) -> Result<AuditPage, ProjectError> {
        if query.is_for_images() {
            return self.image_audit_log(&query).await;
        }
        let snapshot = self.snapshot().await?;
        let Some(project) = &query.project else { return self.registry_audit_log(query).await };
        let (entry, rights) = self.caller.find(&snapshot, project, &self.file)?;
        rights.require(ProjectAction::ViewAuditLog)?;
        query.from_revision = query.from_revision.max(entry.info.created_revision);
        Ok(self.directory.audit_log(&query).await?)
    }

    /// A result page of the audit log of all projects, also of deleted ones.
    #[boxed]
    pub(crate) async fn registry_audit_log(
        &self,
        query: AuditQuery,
    ) -> Result<AuditPage, ProjectError> {
        if query.is_for_images() {
            return self.image_audit_log(&query).await;
        }
        let snapshot = self.snapshot().await?;
        if !self.caller.reads_audit_log(&snapshot) {
            let reason = "only administrators and `projects.auditors` read the whole audit log: ask for that of a project";
            return Err(ProjectError::Denied(reason.to_owned()));
        }
        Ok(self.directory.audit_log(&query).await?)
    }

    /// A result page of the pushes and deletions in those repositories of a project that the caller can pull from.
    #[boxed]
    async fn image_audit_log(&self, query: &AuditQuery) -> Result<AuditPage, ProjectError> {
        let snapshot = self.snapshot().await?;
        let Some(project) = query.project.as_deref() else {
            let reason =
                "pushes and deletions are listed for one project at a time: name the project";
            return Err(ProjectError::Invalid(reason.to_owned()));
        };
        let (entry, rights) = self.caller.find(&snapshot, project, &self.file)?;
        rights.require(ProjectAction::ViewAuditLog)?;
        let (cx, log) = ((self.contexts)(NodeAccess::Webhooks), entry.image_audit_log());
        let (mut entries, mut next) = (Vec::new(), query.cursor);
        for _ in 0..IMAGE_READS_MAX {
            let mut page = PageRequest::first(IMAGE_ENTRIES_AT_A_TIME);
            page.after = next.map(|position| position.to_string().into());
            let page = self.registry.list_image_audit_entries(&cx, &log, &page).await?;
            for found in page.entries {
                // The file may have added a project inside this one.
                let is_visible =
                    snapshot.project_of(&found.repository).is_some_and(|(it, relative)| {
                        it.name() == project && rights.may_pull(relative)
                    });
                let (position, found) = (found.position, AuditEntry::of_image(project, found));
                if is_visible && query.matches(&found) {
                    if entries.len() == query.page_entries() {
                        return Ok(AuditPage { entries, next });
                    }
                    entries.push(found);
                }
                next = Some(position);
            }
            if !page.more {
                return Ok(AuditPage { entries, next: None });
            }
        }
        Ok(AuditPage { entries, next })
    }

    fn file_sinks(&self, is_allowed: bool) -> Result<&[EventSink], ProjectError> {
        if !is_allowed {
            let reason = "only administrators see the sinks of the configuration file, and testing one needs `update` in `adminPolicy`";
            return Err(ProjectError::Denied(reason.to_owned()));
        }
        Ok(self.file.config().extensions.event_sinks())
    }

    fn sink_id(&self, number: usize, is_allowed: bool) -> Result<u64, ProjectError> {
        self.file_sinks(is_allowed)?.get(number).map(zot_events::identifier).ok_or_else(|| {
            ProjectError::NotFound(format!("`extensions.events.sinks` has no entry {number}"))
        })
    }

    #[boxed]
    async fn send_test(&self, name: &str, id: u64) -> Result<WebhookDelivery, ProjectError> {
        let (cx, name) = ((self.contexts)(NodeAccess::Webhooks), repository(name)?);
        self.registry.test_webhook(&cx, &name, id).await?.ok_or_else(|| {
            let reason = "the node does not know this webhook: check that it has the same configuration file, and try again";
            ProjectError::Conflict(reason.to_owned())
        })
    }

    #[boxed]
    async fn deliveries(&self, id: u64) -> Result<Vec<WebhookDelivery>, ProjectError> {
        let cx = (self.contexts)(NodeAccess::Webhooks);
        let page = PageRequest::first(WEBHOOK_DELIVERIES_MAX);
        Ok(self.registry.list_webhook_deliveries(&cx, id, &page).await?.entries)
    }
}

fn webhook_id(project: &ProjectEntry, name: &str) -> Result<u64, ProjectError> {
    project.webhook_id(name).ok_or_else(|| {
        ProjectError::NotFound(format!("project `{}` has no webhook `{name}`", project.name()))
    })
}

fn repository(name: &str) -> Result<RepositoryName, ProjectError> {
    name.parse().map_err(|error| ProjectError::Invalid(format!("`{name}`: {error}")))
}
