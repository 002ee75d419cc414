//! Changes to robots and their secrets.
//!
//! A secret or a subject gives all of a robot's permissions. So every change needs a caller who has
//! these permissions, and unless it is purely a revocation, for at least as long.

use std::time::Duration;

use zot_config::{ConfigProblem, KeyPath, rule_analysis::scope_faults};
use zot_projects::{
    AuditEntry, ProjectAction, ProjectActions, ProjectChange, ProjectRole, RobotAccount,
    RobotEntry, RobotSecret, robot_login,
};

use super::{
    ChangePlan,
    describe::{missing_from, robot_changes},
    refuse_full_names, require_revision, require_room, require_same_name,
};
use crate::{caller::CallerRights, error::ProjectError};

impl<'a> ChangePlan<'a> {
    /// A robot that the caller manages. It must still have `revision`.
    pub(crate) fn robot(
        &self,
        project: &str,
        name: &str,
        revision: Option<u64>,
    ) -> Result<&'a RobotEntry, ProjectError> {
        self.rights(project)?.require(ProjectAction::ManageRobots)?;
        let entry = self.snapshot.robot(&robot_login(project, name)).ok_or_else(|| {
            ProjectError::NotFound(format!("project `{project}` has no robot `{name}`"))
        })?;
        require_revision(&entry.info, revision, &format!("robot `{name}`"))?;
        Ok(entry)
    }

    /// Creates a robot. Without an expiry, it gets the latest one that is allowed.
    pub(crate) fn create_robot(
        &mut self,
        project: &str,
        mut new: RobotAccount,
    ) -> Result<(), ProjectError> {
        let rights = self.rights(project)?;
        rights.require(ProjectAction::ManageRobots)?;
        let login = robot_login(project, &new.name);
        if self.snapshot.robot(&login).is_some() {
            return Err(ProjectError::Conflict(format!("robot `{}` exists already", new.name)));
        }
        let first = robot_login(project, "");
        let planned = self.robots.range(first.clone()..).take_while(|it| it.starts_with(&first));
        let count = self.snapshot.robots_of(project).count() + planned.count();
        require_room(count, count + 1, self.limits().max_robots, "maxRobots")?;
        let longest = self.limits().max_robot_lifetime.map(|lifetime| self.now.after(lifetime));
        let latest = longest.into_iter().chain(self.caller.expiry(self.snapshot)).min();
        new.expires_at = new.expires_at.or(latest);
        self.check_robot(project, None, &new, &rights)?;
        if new.secrets.is_empty() && new.subjects.is_empty() {
            self.planned.notes.push(format!(
                "{login} has no secret yet: get one with `zot robot rotate {project} {}`",
                new.name
            ));
        }
        self.warn_about_subjects(project, &new);
        self.robots.insert(login);
        let detail = robot_changes(None, &new);
        self.push_robot(project, new, "robot.create", detail)
    }

    /// Replaces the settings of a robot, unless nothing differs. Its secrets stay.
    pub(crate) fn update_robot(
        &mut self,
        old: &RobotEntry,
        mut new: RobotAccount,
    ) -> Result<(), ProjectError> {
        let (project, old) = (&old.project, &old.robot);
        require_same_name(&old.name, &new.name)?;
        new.secrets.clone_from(&old.secrets);
        self.warn_about_subjects(project, &new);
        if *old == new {
            return Ok(());
        }
        let rights = self.rights(project)?;
        rights.require(ProjectAction::ManageRobots)?;
        self.require_control(project, old, "change")?;
        let only_switches = RobotAccount { disabled: old.disabled, ..new.clone() } == *old;
        if !(only_switches && new.disabled) {
            self.check_robot(project, Some(old), &new, &rights)?;
        }
        let (action, detail) = match (only_switches, new.disabled) {
            (true, true) => ("robot.disable", String::new()),
            (true, false) => ("robot.enable", String::new()),
            (false, _) => ("robot.update", robot_changes(Some(old), &new)),
        };
        self.push_robot(project, new, action, detail)
    }

    /// Adds a secret. The one before stays valid for `grace`.
    pub(crate) fn rotate_secret(
        &mut self,
        project: &str,
        name: &str,
        secret: RobotSecret,
        grace: Duration,
    ) -> Result<(), ProjectError> {
        let mut robot = self.robot(project, name, None)?.robot.clone();
        self.require_as_strong(project, &robot, &self.rights(project)?)?;
        let end = self.now.after(grace);
        robot.secrets.retain(|secret| end > self.now && secret.is_valid_at(self.now));
        let detail = match robot.secrets.as_mut_slice() {
            [] => "no other secret is valid".to_owned(),
            [previous] => {
                previous.expires_at = Some(end);
                format!("the previous secret is valid until {end}")
            }
            // Dropping the older one would fail the pulls of those who still use it.
            _ => {
                return Err(ProjectError::Conflict(format!(
                    "robot `{name}` has two valid secrets: retire the previous one first, or end both with a grace period of `0s`"
                )));
            }
        };
        robot.secrets.push(secret);
        self.push_robot(project, robot, "robot.rotate", detail)
    }

    /// Ends the grace period of the previous secret.
    pub(crate) fn retire_secret(&mut self, project: &str, name: &str) -> Result<(), ProjectError> {
        let mut robot = self.robot(project, name, None)?.robot.clone();
        self.require_control(project, &robot, "retire a secret of")?;
        if robot.secrets.len() < 2 {
            return Ok(());
        }
        robot.secrets.remove(0);
        self.push_robot(project, robot, "robot.retire", "the previous secret".to_owned())
    }

    pub(crate) fn delete_robot(&mut self, project: &str, name: &str) -> Result<(), ProjectError> {
        let entry = self.robot(project, name, None)?;
        self.require_control(project, &entry.robot, "delete")?;
        self.remove_robot_members(&|login| *login == *entry.login)?;
        let audit = AuditEntry::new(project, "robot.delete", name, "");
        let (project, name) = (project.to_owned(), name.to_owned());
        self.push(ProjectChange::DeleteRobot { project, name }, vec![audit])
    }

    fn warn_about_subjects(&mut self, project: &str, robot: &RobotAccount) {
        let login = robot_login(project, &robot.name);
        let warnings = robot.warnings(&self.snapshot.config().robot_issuers);
        self.planned.warnings.extend(warnings.iter().map(|warning| format!("{login}: {warning}")));
    }

    fn push_robot(
        &mut self,
        project: &str,
        robot: RobotAccount,
        action: &str,
        detail: String,
    ) -> Result<(), ProjectError> {
        let audit = AuditEntry::new(project, action, &robot.name, detail);
        self.push(ProjectChange::PutRobot { project: project.to_owned(), robot }, vec![audit])
    }

    fn check_robot(
        &self,
        project: &str,
        old: Option<&RobotAccount>,
        new: &RobotAccount,
        rights: &CallerRights<'_>,
    ) -> Result<(), ProjectError> {
        ProjectError::unless_valid(&new.problems())?;
        let (scopes, subjects) =
            old.map_or((&[][..], &[][..]), |it| (it.scopes.as_slice(), it.subjects.as_slice()));
        let mut added = missing_from(scopes, &new.scopes).into_iter().flat_map(|it| &it.actions);
        if let Some(action) = added.find(|it| self.limits().denied_actions.contains(it)) {
            return Err(ProjectError::Invalid(format!(
                "scopes: this registry does not allow `{}` (`projects.limits.deniedActions`)",
                action.as_str()
            )));
        }
        let issuers = &self.snapshot.config().robot_issuers;
        for subject in missing_from(subjects, &new.subjects) {
            if issuers.iter().all(|known| known.issuer != subject.issuer) {
                return Err(ProjectError::Invalid(format!(
                    "subjects: the issuer `{}` is not in `projects.robotIssuers`: ask an administrator to add it",
                    subject.issuer
                )));
            }
            if let Some(reason) = subject.refusal(issuers) {
                return Err(ProjectError::Invalid(format!("subjects: {reason}")));
            }
        }
        if old.is_none_or(|old| old.expires_at != new.expires_at) {
            self.check_expiry(new)?;
        }
        let [before, after] = [scopes, new.scopes.as_slice()]
            .map(|scopes| scopes.iter().flat_map(|it| &it.repositories).collect::<Vec<_>>());
        refuse_full_names(project, &before, &after)?;
        for (index, scope) in new.scopes.iter().enumerate().filter(|(_, it)| !scopes.contains(it)) {
            let path = KeyPath::of("scopes").index(index).key("repositories");
            let faults = scope_faults(&scope.repositories, &path);
            let problems: Vec<ConfigProblem> = faults.into_iter().map(Into::into).collect();
            ProjectError::unless_valid(&problems)?;
        }
        self.require_as_strong(project, new, rights)
    }

    fn check_expiry(&self, robot: &RobotAccount) -> Result<(), ProjectError> {
        let latest = self.limits().max_robot_lifetime.map(|lifetime| self.now.after(lifetime));
        let reason = match (robot.expires_at, latest) {
            (Some(end), _) if end <= self.now => format!("{end} is in the past"),
            (end, Some(latest)) if end.is_none_or(|end| end > latest) => {
                format!("must be {latest} or earlier (`projects.limits.maxRobotLifetime`)")
            }
            _ => return Ok(()),
        };
        Err(ProjectError::Invalid(format!("expiresAt: {reason}")))
    }

    /// Whether the caller has all that other projects and the file grant to a robot.
    fn holds_outside_grants(&self, project: &str, login: &str) -> bool {
        let mut others = self.snapshot.projects().filter(|other| other.name() != project);
        (self.caller.may_administer || !self.file.names_user(&|user| user == login))
            && others.all(|other| {
                let rights = self.caller.rights(self.snapshot, other, self.file);
                let members = other.project.members.iter();
                members.filter(|it| it.user.as_deref() == Some(login)).all(|member| {
                    let actions = self.role_actions(&member.role).unwrap_or_default();
                    rights.require_held(actions.on_repositories(), &member.repositories, "").is_ok()
                })
            })
    }

    /// Fails unless the caller may take a robot's permissions away. Owners and administrators always
    /// may, because somebody must be able to revoke a leaked secret.
    pub(crate) fn require_control(
        &self,
        project: &str,
        robot: &RobotAccount,
        verb: &str,
    ) -> Result<(), ProjectError> {
        let rights = self.rights(project)?;
        if self.caller.may_administer || self.has_owner_actions(&rights) {
            return Ok(());
        }
        let doing = format!("{verb} the robot `{}`", robot.name);
        self.require_permissions_of(project, robot, &rights, &doing)
    }

    fn has_owner_actions(&self, rights: &CallerRights<'_>) -> bool {
        rights
            .actions()
            .grantable()
            .contains_all(self.role_actions(ProjectRole::OWNER).unwrap_or_default())
    }

    fn require_permissions_of(
        &self,
        project: &str,
        robot: &RobotAccount,
        rights: &CallerRights<'_>,
        doing: &str,
    ) -> Result<(), ProjectError> {
        let denied = ProjectActions::of(&self.limits().denied_actions);
        for scope in &robot.scopes {
            let actions = ProjectActions::of(&scope.actions).without(denied);
            rights.require_held(actions, &scope.repositories, doing)?;
        }
        // A grant to a robot trusts the owners of its project, who must be able to replace a leaked
        // secret. It does not trust everybody to whom they delegate.
        let login = robot_login(project, &robot.name);
        if !self.has_owner_actions(rights)
            && self.caller.name() != login
            && !self.holds_outside_grants(project, &login)
        {
            return Err(ProjectError::Denied(format!(
                "you cannot {doing}, because it has permissions outside this project that you do not have: ask an owner of the project"
            )));
        }
        Ok(())
    }

    pub(crate) fn require_as_strong(
        &self,
        project: &str,
        robot: &RobotAccount,
        rights: &CallerRights<'_>,
    ) -> Result<(), ProjectError> {
        let doing = format!("give access to the robot `{}`", robot.name);
        self.require_permissions_of(project, robot, rights, &doing)?;
        match self.caller.expiry(self.snapshot) {
            Some(own) if robot.expires_at.is_none_or(|end| end > own) => Err(ProjectError::Denied(
                format!("you cannot {doing}, because it would outlive you: you expire at {own}"),
            )),
            _ => Ok(()),
        }
    }
}
