//! Projects and their members.

use zot_macros::boxed;
use zot_projects::{Project, ProjectAction, ProjectMember};

use super::{ProjectService, RecordEdit, WriteOutcome};
use crate::{
    error::ProjectError,
    plan::member_name,
    views::{CallerOverview, ProjectView},
};

impl ProjectService {
    /// The caller's permissions outside projects, and the file's limits.
    #[boxed]
    pub async fn overview(&self) -> Result<CallerOverview, ProjectError> {
        let snapshot = self.snapshot().await?;
        let (config, caller) = (snapshot.config(), &self.caller);
        let namespace = caller.person().and_then(|user| config.personal.name_of(user));
        Ok(CallerOverview {
            may_create: caller.may_create_projects(&snapshot),
            is_admin: caller.is_admin,
            may_administer: caller.may_administer,
            reads_audit_log: caller.reads_audit_log(&snapshot),
            personal_namespace: namespace.filter(|name| snapshot.project(name).is_none()),
            limits: config.limits.clone(),
            issuers: config.robot_issuers.iter().map(|it| it.issuer.clone()).collect(),
        })
    }

    /// The projects that the caller can see, by name.
    #[boxed]
    pub async fn projects(&self) -> Result<Vec<ProjectView>, ProjectError> {
        let snapshot = self.snapshot().await?;
        let views = snapshot.projects().filter_map(|entry| {
            let rights = self.caller.rights(&snapshot, entry, &self.file);
            rights.can_see().then(|| ProjectView::new(entry, &self.caller, &rights))
        });
        Ok(views.collect())
    }

    /// One project.
    #[boxed]
    pub async fn project(&self, name: &str) -> Result<ProjectView, ProjectError> {
        let snapshot = self.snapshot().await?;
        let (entry, rights) = self.caller.find(&snapshot, name, &self.file)?;
        Ok(ProjectView::new(entry, &self.caller, &rights))
    }

    /// Creates a project. A user who is no administrator becomes an owner. With `adopt`, an
    /// administrator lets the project take over existing repositories.
    #[boxed]
    pub async fn create_project(
        &self,
        project: Project,
        adopt: bool,
    ) -> Result<ProjectView, ProjectError> {
        let written = self
            .write(&|plan| {
                let new = plan.with_creator(project.clone());
                plan.create_project(new, adopt)
            })
            .await?;
        self.view_after(written, &project.name)
    }

    /// Changes a project, if it still has `revision`. Each changed part needs its own action.
    #[boxed]
    pub async fn update_project(
        &self,
        name: &str,
        revision: Option<u64>,
        edit: RecordEdit<'_, Project>,
    ) -> Result<ProjectView, ProjectError> {
        let written = self
            .write(&|plan| {
                // Otherwise a change that changes nothing would confirm a guess of the settings.
                plan.rights(name)?.require_settings()?;
                let mut project = plan.project(name, revision)?.clone();
                edit(&mut project)?;
                plan.update_project(name, project)
            })
            .await?;
        self.view_after(written, name)
    }

    /// Adds a member, or changes the role of the entry with the same name and patterns.
    #[boxed]
    pub async fn set_member(
        &self,
        project: &str,
        member: ProjectMember,
    ) -> Result<ProjectView, ProjectError> {
        let is_replaced = |other: &ProjectMember| {
            is_same(other, &member) && other.repositories == member.repositories
        };
        let written = self
            .write(&|plan| {
                plan.rights(project)?.require(ProjectAction::ManageMembers)?;
                let mut new = plan.project(project, None)?.clone();
                let place = new.members.iter().position(is_replaced).unwrap_or(new.members.len());
                new.members.retain(|other| !is_replaced(other));
                new.members.insert(place, member.clone());
                plan.update_project(project, new)
            })
            .await?;
        self.view_after(written, project)
    }

    /// Removes all entries of a user or a group. Users can always remove themselves.
    #[boxed]
    pub async fn remove_member(
        &self,
        project: &str,
        member: &ProjectMember,
    ) -> Result<(), ProjectError> {
        let is_leaving = member.user.is_some() && member.user.as_deref() == self.caller.person();
        self.write(&|plan| {
            if !is_leaving {
                plan.rights(project)?.require(ProjectAction::ManageMembers)?;
            }
            let mut new = plan.project(project, None)?.clone();
            if !new.members.iter().any(|other| is_same(other, member)) {
                let name = member_name(member);
                return Err(ProjectError::NotFound(format!(
                    "project `{project}` has no member `{name}`"
                )));
            }
            new.members.retain(|other| !is_same(other, member));
            plan.update_project(project, new)
        })
        .await
        .map(drop)
    }

    /// Deletes a project and its robots, but never an image. A project that has images is deleted
    /// only by an administrator, with `keep_images`.
    #[boxed]
    pub async fn delete_project(
        &self,
        name: &str,
        revision: Option<u64>,
        keep_images: bool,
    ) -> Result<(), ProjectError> {
        self.write(&|plan| {
            plan.project(name, revision)?;
            plan.delete_project(name, keep_images)
        })
        .await
        .map(drop)
    }

    /// A project after a change, with which the caller may have left it.
    pub(crate) fn view_after(
        &self,
        written: WriteOutcome,
        name: &str,
    ) -> Result<ProjectView, ProjectError> {
        let WriteOutcome { snapshot, warnings, .. } = written;
        let stale = || ProjectError::Stale(format!("project `{name}`"));
        let entry = snapshot.project(name).ok_or_else(stale)?;
        let rights = self.caller.rights(&snapshot, entry, &self.file);
        let mut view = ProjectView::new(entry, &self.caller, &rights);
        view.warnings.extend(warnings);
        Ok(view)
    }
}

fn is_same(one: &ProjectMember, other: &ProjectMember) -> bool {
    match (&one.group, &other.group) {
        (Some(one), Some(other)) => zot_auth::is_same_group(one, other),
        _ => one.user == other.user && one.group == other.group,
    }
}
