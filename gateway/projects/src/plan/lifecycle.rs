//! Creates and deletes projects.

use zot_config::projects::below_project;
use zot_projects::{
    AuditEntry, Project, ProjectAction, ProjectActions, ProjectChange, ProjectMember, ProjectRole,
    RecordSource, split_robot_login,
};

use super::{
    ChangePlan, ContentCheck, describe::project_changes, is_owner, require_room, require_writable,
};
use crate::{caller::CallerRights, error::ProjectError};

impl ChangePlan<'_> {
    /// Adds what a user's new project needs: its creator as an owner, and the mark of a personal
    /// namespace. Administrators need not become members.
    pub(crate) fn with_creator(&self, mut project: Project) -> Project {
        let Some(user) = self.caller.person() else { return project };
        let is_personal = self.is_own_namespace(&project.name);
        if is_personal {
            project.personal_of.get_or_insert_with(|| user.to_owned());
        }
        if (is_personal || !self.caller.may_administer) && !self.has_caller_as_owner(&project) {
            project.members.insert(0, ProjectMember::of_user(user, ProjectRole::OWNER));
        }
        project
    }

    /// Creates a project. With `adopt`, an administrator lets it take over existing repositories.
    pub(crate) fn create_project(&mut self, new: Project, adopt: bool) -> Result<(), ProjectError> {
        let name = new.name.clone();
        let is_personal = self.is_own_namespace(&name);
        if !is_personal && !self.caller.may_create_projects(self.snapshot) {
            return Err(ProjectError::Denied(format!(
                "you cannot create the project `{name}`: ask an administrator, or to be added to `projects.creators`. If it exists, ask one of its owners for a role"
            )));
        }
        if adopt && !self.caller.may_administer {
            return Err(ProjectError::Denied("only administrators can use `adopt`".to_owned()));
        }
        ProjectError::unless_valid(&Project::named(&name).problems())?;
        if !self.snapshot.project(&name).is_some_and(|it| it.info.is_placeholder) {
            self.require_free_name(&name)?;
        } else if !adopt {
            let reason = "it belonged to a project that was lost with the metadata";
            return Err(self.caller.cannot_capture(&name, reason));
        }
        if !adopt {
            self.require_unreserved(&new)?;
            self.planned.checks.push(ContentCheck::Unused(name.clone()));
        }
        let mut base = Project::named(&name);
        if !self.caller.may_administer {
            self.require_within_allowance(is_personal)?;
            if !self.has_caller_as_owner(&new) {
                let reason = "members: give yourself, or one of your groups, the role `owner`";
                return Err(ProjectError::Invalid(reason.to_owned()));
            }
            let own = new.members.iter().filter(|it| is_owner(it) && self.caller.is_member(it));
            base.members = own.cloned().collect();
            base.personal_of = is_personal.then(|| self.caller.name().to_owned());
            ProjectError::unless_valid(&base.problems())?;
        }
        // The creator of an empty project takes nothing from anybody.
        let owner = self.role_actions(ProjectRole::OWNER).filter(|_| !adopt).unwrap_or_default();
        let actions: ProjectActions = owner | self.caller.admin_actions(self.file);
        let (new, _) = self.check_settings(&base, new, &CallerRights::of_creator(actions))?;
        let detail = if adopt { "adopts existing repositories" } else { "" };
        let mut audit = vec![AuditEntry::new(&name, "project.create", &name, detail)];
        audit.extend(project_changes(&Project::named(&name), &new));
        self.created.insert(name, actions);
        self.push_project(new, audit)
    }

    /// Deletes a project and its robots. With `keep_images`, an administrator leaves its images to
    /// the file's rules.
    pub(crate) fn delete_project(
        &mut self,
        name: &str,
        keep_images: bool,
    ) -> Result<(), ProjectError> {
        let (entry, rights) = self.caller.find(self.snapshot, name, self.file)?;
        rights.require(ProjectAction::ManageProject)?;
        require_writable(&entry.info, &format!("project `{name}`"))?;
        if !keep_images {
            self.planned.checks.push(ContentCheck::Empty(name.to_owned()));
        } else if !self.caller.may_administer {
            let reason = "only administrators can delete a project and keep its images";
            return Err(ProjectError::Denied(reason.to_owned()));
        }
        self.projects.insert(name.to_owned(), None);
        self.remove_robot_members(&|login| is_robot_of(login, name))?;
        let robots: Vec<&str> = self.snapshot.robots_of(name).map(|it| &*it.robot.name).collect();
        let mut detail = format!("members: {}", entry.project.members.len());
        if !robots.is_empty() {
            detail += &format!("; deletes its robots {}", robots.join(", "));
        }
        if keep_images {
            detail += "; keeps its images";
        }
        let audit = AuditEntry::new(name, "project.delete", name, detail);
        self.push(ProjectChange::DeleteProject(name.to_owned()), vec![audit])
    }

    /// Removes deleted robots from all projects, so that a new robot of that name has no role.
    pub(super) fn remove_robot_members(
        &mut self,
        is_deleted: &dyn Fn(&str) -> bool,
    ) -> Result<(), ProjectError> {
        let goes = |member: &ProjectMember| member.user.as_deref().is_some_and(is_deleted);
        let affected: Vec<Project> = self
            .remaining_projects()
            .filter(|(it, source)| *source == RecordSource::Api && it.members.iter().any(goes))
            .map(|(project, _)| project.clone())
            .collect();
        for old in affected {
            let mut new = old.clone();
            new.members.retain(|member| !goes(member));
            let audit = project_changes(&old, &new);
            self.push_project(new, audit)?;
        }
        Ok(())
    }

    fn is_own_namespace(&self, name: &str) -> bool {
        let personal = &self.snapshot.config().personal;
        self.caller.person().and_then(|user| personal.name_of(user)).as_deref() == Some(name)
    }

    fn has_caller_as_owner(&self, project: &Project) -> bool {
        project.members.iter().any(|member| is_owner(member) && self.caller.is_member(member))
    }

    fn require_free_name(&self, name: &str) -> Result<(), ProjectError> {
        if self.snapshot.project(name).is_some() {
            return Err(ProjectError::Conflict(format!("project `{name}` exists already")));
        }
        let planned = self.created.keys().map(String::as_str).find(|other| overlap(name, other));
        let other = match self.snapshot.overlapping(name).map(|other| other.name()).or(planned) {
            Some(other) if self.rights(other).is_ok() => format!("the project `{other}`"),
            Some(_) => "another project".to_owned(),
            None => return Ok(()),
        };
        Err(ProjectError::Conflict(format!(
            "`{name}` overlaps {other}, and projects cannot be nested: choose another name"
        )))
    }

    fn require_unreserved(&self, new: &Project) -> Result<(), ProjectError> {
        let (name, personal) = (&new.name, &self.snapshot.config().personal);
        let owner_of_name = new.personal_of.as_deref().and_then(|user| personal.name_of(user));
        let is_personal = owner_of_name.as_ref() == Some(name);
        let prefix = personal.prefix.as_deref().filter(|_| personal.enable);
        let root = prefix.map(|prefix| format!("{prefix}/")).unwrap_or_default();
        let is_member = |member: &ProjectMember| {
            member.user.as_deref().is_some_and(|user| is_robot_of(user, name))
        };
        let reason = if !is_personal && prefix.is_some_and(|prefix| overlap(name, prefix)) {
            Some(format!("`{root}` is for personal namespaces"))
        } else if self.snapshot.projects().any(|it| it.project.members.iter().any(is_member)) {
            Some("another project grants permissions to one of its robots".to_owned())
        } else {
            self.file.governs(name, is_personal.then_some(root.as_str()))
        };
        reason.map_or(Ok(()), |reason| Err(self.caller.cannot_capture(name, &reason)))
    }

    fn require_within_allowance(&self, is_personal: bool) -> Result<(), ProjectError> {
        if is_personal {
            return Ok(());
        }
        let own = self.snapshot.projects().filter(|entry| {
            entry.info.created_by == self.caller.name() && entry.project.personal_of.is_none()
        });
        let count = own.count() + self.created.len();
        require_room(count, count + 1, self.limits().max_projects_per_user, "maxProjectsPerUser")
    }
}

fn overlap(one: &str, other: &str) -> bool {
    below_project(one, other).is_some() || below_project(other, one).is_some()
}

fn is_robot_of(login: &str, project: &str) -> bool {
    split_robot_login(login).is_some_and(|(of, _)| of == project)
}
