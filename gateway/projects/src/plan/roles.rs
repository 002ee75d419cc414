//! Changes to roles, which only administrators make.

use zot_projects::{AuditEntry, ProjectActions, ProjectChange, ProjectRole, RoleEntry};

use super::{
    ChangePlan, describe::role_changes, require_revision, require_same_name, require_writable,
};
use crate::{caller::CallerRights, error::ProjectError};

impl<'a> ChangePlan<'a> {
    /// A role. It must still have `revision`.
    pub(crate) fn role(
        &self,
        name: &str,
        revision: Option<u64>,
    ) -> Result<&'a RoleEntry, ProjectError> {
        let missing = || ProjectError::NotFound(format!("role `{name}` does not exist"));
        let entry = self.snapshot.role(name).ok_or_else(missing)?;
        require_revision(&entry.info, revision, &format!("role `{name}`"))?;
        Ok(entry)
    }

    pub(crate) fn require_role_rights(&self) -> Result<(), ProjectError> {
        if self.caller.may_administer {
            return Ok(());
        }
        Err(ProjectError::Denied("only administrators can change roles".to_owned()))
    }

    /// Creates or replaces the role `name`, unless nothing differs.
    pub(crate) fn put_role(
        &mut self,
        name: &str,
        mut new: ProjectRole,
    ) -> Result<(), ProjectError> {
        require_same_name(name, &new.name)?;
        let old = self.snapshot.role(name);
        let actions = ProjectActions::of(&new.actions);
        new.actions = actions.iter().collect();
        if old.is_some_and(|old| {
            old.role.description == new.description
                && ProjectActions::of(&old.role.actions) == actions
        }) {
            return Ok(());
        }
        self.require_role_rights()?;
        if let Some(old) = old {
            require_writable(&old.info, &format!("role `{name}`"))?;
        }
        ProjectError::unless_valid(&new.problems())?;
        let actions = actions.without(ProjectActions::of(&self.limits().denied_actions));
        // The members who have the role get the added actions at once.
        if self.user_of_role(name).is_some() {
            let added = actions.without(old.map_or(ProjectActions::NONE, |old| old.actions));
            let own = CallerRights::of_creator(self.caller.admin_actions(self.file));
            own.require_held(added, &[], &format!("extend the role `{name}`"))?;
        }
        let action = if old.is_some() { "role.update" } else { "role.create" };
        let audit = AuditEntry::new("", action, name, role_changes(old.map(|it| &it.role), &new));
        self.roles.insert(name.to_owned(), actions);
        self.push(ProjectChange::PutRole(new), vec![audit])
    }

    pub(crate) fn delete_role(&mut self, name: &str) -> Result<(), ProjectError> {
        self.require_role_rights()?;
        require_writable(&self.role(name, None)?.info, &format!("role `{name}`"))?;
        if let Some(project) = self.user_of_role(name) {
            return Err(ProjectError::Conflict(format!(
                "members of the project `{project}` have the role `{name}`: give them another role first"
            )));
        }
        let audit = AuditEntry::new("", "role.delete", name, "");
        self.push(ProjectChange::DeleteRole(name.to_owned()), vec![audit])
    }

    /// A project in which a member has the role.
    fn user_of_role(&self, role: &str) -> Option<&str> {
        let stored = self.remaining_projects().map(|(project, _)| project);
        let mut all = stored.chain(self.projects.values().flatten());
        let user = all.find(|project| project.members.iter().any(|member| member.role == role));
        user.map(|project| project.name.as_str())
    }
}
