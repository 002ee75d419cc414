//! The operations. Each reads the newest snapshot, so a client sees its own changes at every
//! gateway.

mod content;
mod permitted;
mod projects;
mod quotas;
mod reports;
mod robots;
mod roles;

use std::{fmt, sync::Arc, time::Duration};

use zot_auth::RECENT_LOGIN;
use zot_contract::{CallContext, Registry, TAG_RULES_VALID_FOR};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_projects::{
    AuditEntry, ChangeAuthor, ProjectChange, ProjectDirectory, ProjectSnapshot, ProjectTransaction,
    ProjectWriteError, TRANSACTION_AUDIT_ENTRIES_MAX, TRANSACTION_RECORDS_MAX,
};
use zot_timing::{ExponentialBackoff, jitter};

pub use self::permitted::PermittedChanges;
use crate::{
    caller::ProjectCaller,
    error::ProjectError,
    file_settings::FileSettings,
    plan::{ChangePlan, PlannedChanges},
};

/// How long changes that were checked against the previous immutable tag rules may still commit: half of
/// it is for the commit itself.
const TAG_RULES_APPLY_AFTER: Duration = TAG_RULES_VALID_FOR.saturating_mul(2);

/// How often a write is planned again because other writes came first, and its pauses.
const CONFLICTS_MAX: usize = 30;
const PAUSES: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(5), Duration::from_millis(500));

/// The permission that a call of the service needs from a node.
#[derive(Debug, Clone, Copy)]
pub enum NodeAccess<'a> {
    /// Listing repositories.
    Catalog,
    /// Reading a repository.
    Repository(&'a RepositoryName),
    /// Testing webhooks, and listing their deliveries or the audit entries of images.
    Webhooks,
}

/// Makes the contexts for the service's own calls.
pub type ContextSource = Arc<dyn Fn(NodeAccess<'_>) -> CallContext + Send + Sync>;

/// Changes a copy of a stored record. It runs again if another write comes first.
pub type RecordEdit<'a, T> = &'a (dyn Fn(&mut T) -> Result<(), ProjectError> + Sync);

/// Adds changes to a plan.
pub(crate) type PlanBuilder<'a> =
    &'a (dyn Fn(&mut ChangePlan<'_>) -> Result<(), ProjectError> + Sync);

/// The operations on projects, for one caller.
pub struct ProjectService {
    /// The projects of the registry.
    pub directory: ProjectDirectory,
    /// The registry.
    pub registry: Arc<dyn Registry>,
    /// The contexts for calls of the registry.
    pub contexts: ContextSource,
    /// The configuration file.
    pub file: FileSettings,
    /// The sender of the request.
    pub caller: ProjectCaller,
    /// The same without the groups that are too old for changes, if it has such groups.
    pub writer: Option<ProjectCaller>,
}

/// The result of a write, or of a dry run.
pub(crate) struct WriteOutcome {
    /// A snapshot that has the changes, unless it was a dry run.
    pub(crate) snapshot: Arc<ProjectSnapshot>,
    pub(crate) changes: Vec<AuditEntry>,
    pub(crate) notes: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

impl ProjectService {
    /// Whether the registry has projects.
    pub fn is_enabled(&self) -> bool {
        self.directory.is_enabled()
    }

    #[boxed]
    pub(crate) async fn snapshot(&self) -> Result<Arc<ProjectSnapshot>, ProjectError> {
        if !self.is_enabled() {
            return Err(ProjectError::Disabled);
        }
        if self.caller.has_scopes() {
            let reason = "a key or a token with scopes cannot manage projects: use a password, an API key without scopes, or a robot";
            return Err(ProjectError::Denied(reason.to_owned()));
        }
        Ok(self.directory.refresh().await?)
    }

    /// Checks changes as [`Self::write`] does, and stores nothing.
    #[boxed]
    pub(crate) async fn dry_run(
        &self,
        build: PlanBuilder<'_>,
    ) -> Result<WriteOutcome, ProjectError> {
        let snapshot = self.snapshot().await?;
        let PlannedChanges { steps, mut notes, warnings, hidden_robots, .. } =
            self.plan(&snapshot, build).await?;
        let unchecked = |login: &String| format!("a dry run does not check that {login} exists");
        notes.extend(hidden_robots.iter().map(unchecked));
        let changes = steps.into_iter().flat_map(|step| step.audit).collect();
        Ok(WriteOutcome { snapshot, changes, notes, warnings })
    }

    /// Checks all changes, and commits them. More than one transaction holds take several, each of
    /// which is conditional on the one before: after another writer, the rest is planned anew.
    #[boxed]
    pub(crate) async fn write(&self, build: PlanBuilder<'_>) -> Result<WriteOutcome, ProjectError> {
        let (actor, request) = (self.caller.name().to_owned(), self.caller.request.clone());
        let author = ChangeAuthor { actor, request };
        let turn = self.directory.write_turn().await;
        let mut pauses = PAUSES;
        let mut has_new_tag_rules = false;
        let (mut changes, mut conflicts) = (Vec::new(), 0);
        let (mut notes, mut warnings) = (Vec::new(), Vec::new());
        'planning: while conflicts < CONFLICTS_MAX {
            let mut snapshot = self.snapshot().await?;
            let planned = self.plan(&snapshot, build).await?;
            require_robots(&snapshot, &planned.hidden_robots)?;
            if changes.is_empty() {
                (notes, warnings) = (planned.notes, planned.warnings);
            }
            let mut expected = snapshot.revision();
            for transaction in batches(planned.steps) {
                if snapshot.revision() != expected {
                    continue 'planning;
                }
                let audit = transaction.audit.clone();
                has_new_tag_rules |= sets_tag_rules(&snapshot, &transaction);
                let committed = self.directory.commit(&snapshot, &author, transaction).await;
                if matches!(committed, Err(ProjectWriteError::Conflict)) {
                    conflicts += 1;
                    tokio::time::sleep(jitter(pauses.next_pause())).await;
                    continue 'planning;
                }
                (snapshot, expected) = (committed?, expected + 1);
                changes.extend(audit);
            }
            drop(turn);
            if has_new_tag_rules {
                tokio::time::sleep(TAG_RULES_APPLY_AFTER).await;
            }
            return Ok(WriteOutcome { snapshot, changes, notes, warnings });
        }
        Err(ProjectWriteError::Conflict.into())
    }

    #[boxed]
    async fn plan(
        &self,
        snapshot: &ProjectSnapshot,
        build: PlanBuilder<'_>,
    ) -> Result<PlannedChanges, ProjectError> {
        let plan_as = |caller: &ProjectCaller| {
            let mut plan = ChangePlan::new(snapshot, caller, &self.file);
            build(&mut plan)?;
            plan.finish()
        };
        let mut planned = plan_as(&self.caller)?;
        if let Some(writer) = &self.writer {
            // With fewer permissions, a plan may also succeed and do less.
            let changes = |planned: &PlannedChanges| planned.steps.len();
            let allowed = plan_as(writer).ok().filter(|it| changes(it) == changes(&planned));
            planned = allowed.ok_or_else(|| {
                ProjectError::Denied(format!(
                    "this change needs one of your groups, which your login confirmed more than {} minutes ago: log in again in the browser",
                    RECENT_LOGIN.as_secs() / 60
                ))
            })?;
        }
        for check in &planned.checks {
            self.verify(check).await?;
        }
        self.inherit_quotas(snapshot, &mut planned).await?;
        Ok(planned)
    }
}

/// Fails unless all of these robots exist. The error does not say which of them do.
fn require_robots(snapshot: &ProjectSnapshot, logins: &[String]) -> Result<(), ProjectError> {
    if logins.iter().all(|login| snapshot.robot(login).is_some()) {
        return Ok(());
    }
    let which = if logins.len() == 1 { "the robot" } else { "one of the robots" };
    Err(ProjectError::Invalid(format!(
        "members: {which} `{}` does not exist: ask an owner of its project for the name",
        logins.join("`, `")
    )))
}

/// Joins steps to as few transactions as possible.
fn batches(steps: Vec<ProjectTransaction>) -> Vec<ProjectTransaction> {
    let mut batches: Vec<ProjectTransaction> = Vec::new();
    for step in steps {
        // The entries measure the size too: a project with many members has many.
        let fits = |last: &&mut ProjectTransaction| {
            record_count(last) + record_count(&step) <= TRANSACTION_RECORDS_MAX
                && last.audit.len() + step.audit.len() <= TRANSACTION_AUDIT_ENTRIES_MAX / 4
        };
        match batches.last_mut().filter(fits) {
            Some(last) => {
                last.changes.extend(step.changes);
                last.audit.extend(step.audit);
            }
            None => batches.push(step),
        }
    }
    batches
}

/// The size of a transaction, as [`TRANSACTION_RECORDS_MAX`] counts it.
fn record_count(transaction: &ProjectTransaction) -> usize {
    let changes = transaction.changes.iter();
    changes.map(|it| if matches!(it, ProjectChange::DeleteProject(_)) { 2 } else { 1 }).sum()
}

impl fmt::Debug for ProjectService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProjectService").field("caller", &self.caller).finish_non_exhaustive()
    }
}

/// Whether a transaction gives a project immutable tag rules that it does not have.
fn sets_tag_rules(snapshot: &ProjectSnapshot, transaction: &ProjectTransaction) -> bool {
    transaction.changes.iter().any(|change| {
        let ProjectChange::PutProject(project) = change else { return false };
        let before = snapshot.project(&project.name).map(|entry| &entry.project.immutable_tags);
        project.immutable_tags.iter().any(|rule| before.is_none_or(|rules| !rules.contains(rule)))
    })
}
