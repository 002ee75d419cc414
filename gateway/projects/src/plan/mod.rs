//! Checks changes against one snapshot, and describes them for the audit log. No I/O.
//!
//! The caller's permissions are those in the snapshot, so no change of a plan allows another one.

mod describe;
mod document;
mod lifecycle;
mod member_names;
mod robots;
mod roles;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use zot_projects::{
    AuditEntry, Project, ProjectActions, ProjectChange, ProjectLimits, ProjectSnapshot,
    ProjectTransaction, RecordInfo, RecordSource, TRANSACTION_AUDIT_ENTRIES_MAX, UtcTime,
    split_robot_login,
};

use self::settings::is_owner;
pub(crate) use self::{
    describe::{member_name, project_changes},
    document::{ApplyOptions, PrunedKind, export},
};
use crate::{
    caller::{CallerRights, ProjectCaller},
    error::ProjectError,
    file_settings::FileSettings,
};

/// A condition on the repositories of a project, which only the registry can check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ContentCheck {
    /// No repository has ever had a name in the project.
    Unused(String),
    /// No repository of the project has an image.
    Empty(String),
}

/// The result of planning.
#[derive(Debug, Default)]
pub(crate) struct PlannedChanges {
    /// One for each record, in an order in which each fits those before it.
    pub(crate) steps: Vec<ProjectTransaction>,
    /// The conditions for committing them.
    pub(crate) checks: Vec<ContentCheck>,
    /// Remarks for the user, such as what `zot apply` did not prune.
    pub(crate) notes: Vec<String>,
    /// What is allowed, but may not be what the user meant.
    pub(crate) warnings: Vec<String>,
    /// The new members that are robots which the caller may not list. They must exist, which is
    /// checked only right before a commit: then no guess is confirmed without an audit entry.
    pub(crate) hidden_robots: Vec<String>,
}

/// Changes that are being collected.
pub(crate) struct ChangePlan<'a> {
    pub(crate) snapshot: &'a ProjectSnapshot,
    caller: &'a ProjectCaller,
    file: &'a FileSettings,
    pub(crate) now: UtcTime,
    planned: PlannedChanges,
    /// The projects that this plan writes, and as `None` those that it deletes.
    projects: BTreeMap<String, Option<Project>>,
    /// The caller's actions in the projects that this plan creates.
    created: BTreeMap<String, ProjectActions>,
    /// The actions of the roles that this plan writes.
    roles: BTreeMap<String, ProjectActions>,
    /// The login names of the robots that this plan creates.
    robots: BTreeSet<String>,
    /// The login names of the robots that become members of a project.
    robot_members: BTreeSet<String>,
    /// The other users and the groups that become members, as the audit log names them.
    new_members: BTreeSet<String>,
}

impl<'a> ChangePlan<'a> {
    pub(crate) fn new(
        snapshot: &'a ProjectSnapshot,
        caller: &'a ProjectCaller,
        file: &'a FileSettings,
    ) -> Self {
        Self {
            snapshot,
            caller,
            file,
            now: UtcTime::now(),
            planned: PlannedChanges::default(),
            projects: BTreeMap::new(),
            created: BTreeMap::new(),
            roles: BTreeMap::new(),
            robots: BTreeSet::new(),
            robot_members: BTreeSet::new(),
            new_members: BTreeSet::new(),
        }
    }

    /// Checks the references between the changes, and returns them.
    pub(crate) fn finish(mut self) -> Result<PlannedChanges, ProjectError> {
        // Otherwise the first user to create a robot of that name would get the role.
        for login in self.robot_members.difference(&self.robots) {
            let is_hidden = split_robot_login(login).is_some_and(|(project, _)| {
                !self.caller.is_admin && !self.rights(project).is_ok_and(|it| it.sees_settings())
            });
            if is_hidden {
                self.planned.hidden_robots.push(login.clone());
            } else if self.snapshot.robot(login).is_none() {
                return Err(ProjectError::Invalid(format!(
                    "members: the robot `{login}` does not exist: create it first"
                )));
            }
        }
        let hints = self.misspelled_members();
        self.planned.warnings.extend(hints);
        Ok(self.planned)
    }

    /// The caller's permissions in a project that exists, or that this plan creates.
    pub(crate) fn rights(&self, project: &str) -> Result<CallerRights<'a>, ProjectError> {
        match self.created.get(project) {
            Some(actions) => Ok(CallerRights::of_creator(*actions)),
            None => Ok(self.caller.find(self.snapshot, project, self.file)?.1),
        }
    }

    /// A project that the caller can see, with its secrets. It must still have `revision`.
    pub(crate) fn project(
        &self,
        name: &str,
        revision: Option<u64>,
    ) -> Result<&'a Project, ProjectError> {
        let (entry, _) = self.caller.find(self.snapshot, name, self.file)?;
        require_revision(&entry.info, revision, &format!("project `{name}`"))?;
        Ok(&entry.project)
    }

    fn limits(&self) -> &'a ProjectLimits {
        &self.snapshot.config().limits
    }

    /// The actions that a role grants once this plan is committed.
    fn role_actions(&self, role: &str) -> Option<ProjectActions> {
        self.roles.get(role).copied().or_else(|| Some(self.snapshot.role(role)?.actions))
    }

    /// The stored projects as they are once this plan is committed, without new ones.
    fn remaining_projects(&self) -> impl Iterator<Item = (&Project, RecordSource)> {
        self.snapshot.projects().filter_map(|entry| match self.projects.get(entry.name()) {
            Some(planned) => Some((planned.as_ref()?, entry.info.source)),
            None => Some((&entry.project, entry.info.source)),
        })
    }

    fn push(&mut self, change: ProjectChange, audit: Vec<AuditEntry>) -> Result<(), ProjectError> {
        if audit.len() > TRANSACTION_AUDIT_ENTRIES_MAX {
            return Err(ProjectError::Invalid(format!(
                "this changes more than {TRANSACTION_AUDIT_ENTRIES_MAX} members and policies at once: make it in several steps"
            )));
        }
        self.planned.steps.push(ProjectTransaction { changes: vec![change], audit });
        Ok(())
    }

    fn push_project(&mut self, new: Project, audit: Vec<AuditEntry>) -> Result<(), ProjectError> {
        self.projects.insert(new.name.clone(), Some(new.clone()));
        self.push(ProjectChange::PutProject(Box::new(new)), audit)
    }
}

fn require_revision(
    info: &RecordInfo,
    revision: Option<u64>,
    record: &str,
) -> Result<(), ProjectError> {
    if revision.is_some_and(|revision| revision != info.revision) {
        return Err(ProjectError::Stale(record.to_owned()));
    }
    Ok(())
}

fn require_writable(info: &RecordInfo, record: &str) -> Result<(), ProjectError> {
    let reason = match info.source {
        RecordSource::Api => return Ok(()),
        RecordSource::BuiltIn => "is built in and cannot be changed",
        RecordSource::File => "is defined in the configuration file: change it there",
    };
    Err(ProjectError::Conflict(format!("{record} {reason}")))
}

fn require_same_name(old: &str, new: &str) -> Result<(), ProjectError> {
    if old != new {
        return Err(ProjectError::Invalid(format!("name: `{old}` cannot be renamed")));
    }
    Ok(())
}

/// Refuses a new pattern that begins with the project's name. It would match nothing that its author
/// means, so a rule with it would protect nothing.
fn refuse_full_names(project: &str, old: &[&String], new: &[&String]) -> Result<(), ProjectError> {
    let prefix = format!("{project}/");
    match new.iter().find(|pattern| pattern.starts_with(&prefix) && !old.contains(pattern)) {
        Some(pattern) => {
            let rest = &pattern[prefix.len()..];
            Err(ProjectError::Invalid(format!(
                "repositories: patterns omit the project's name: write `{rest}`, or `{{{project}}}/{rest}` if you mean `{prefix}{pattern}`"
            )))
        }
        None => Ok(()),
    }
}

/// Fails if a list grows beyond the limit `key`. One that is too long already may still shrink.
fn require_room(old: usize, new: usize, limit: u32, key: &str) -> Result<(), ProjectError> {
    if new > old && new > limit as usize {
        return Err(ProjectError::Invalid(format!(
            "this exceeds the limit of {limit} (`projects.limits.{key}`): remove one first"
        )));
    }
    Ok(())
}
