//! Changes to the settings, members, policies and webhooks of a project.

use zot_config::{
    extensions::SinkEventType, rule_analysis::new_faults, storage::RetentionPolicyConfig,
};
use zot_projects::{
    AuditEntry, Project, ProjectAction, ProjectActions, ProjectMember, ProjectRole, ProjectWebhook,
    ROBOT_PREFIX,
};

use super::{
    ChangePlan,
    describe::{member_name, missing_from, project_changes},
    refuse_full_names, require_room, require_same_name, require_writable,
};
use crate::{
    caller::CallerRights, error::ProjectError, invisible_characters::member_name_problem,
    views::shown_webhooks,
};

/// Whether a member is an owner of the whole project.
pub(crate) fn is_owner(member: &ProjectMember) -> bool {
    member.role == ProjectRole::OWNER && member.repositories.is_empty()
}

impl ChangePlan<'_> {
    /// Replaces the project `name`, unless nothing differs.
    pub(crate) fn update_project(&mut self, name: &str, new: Project) -> Result<(), ProjectError> {
        let (entry, rights) = self.caller.find(self.snapshot, name, self.file)?;
        require_same_name(name, &new.name)?;
        let (new, audit) = self.check_settings(&entry.project, new, &rights)?;
        if audit.is_empty() {
            return Ok(());
        }
        if entry.info.is_placeholder {
            return Err(ProjectError::Conflict(format!(
                "project `{name}` was lost with the metadata: create it again with `zot project create {name} --owner USER --adopt`"
            )));
        }
        require_writable(&entry.info, &format!("project `{name}`"))?;
        self.push_project(new, audit)
    }

    /// Checks each part that differs. Returns the project to store, and its changes.
    ///
    /// Unchanged parts are not held against the limits: after the file has tightened one, owners
    /// must still be able to remove a member.
    pub(super) fn check_settings(
        &mut self,
        old: &Project,
        mut new: Project,
        rights: &CallerRights<'_>,
    ) -> Result<(Project, Vec<AuditEntry>), ProjectError> {
        if new.webhooks == shown_webhooks(&old.webhooks, rights) {
            new.webhooks.clone_from(&old.webhooks);
        }
        let parts = [
            (old.description != new.description, ProjectAction::ManageProject),
            (old.visibility != new.visibility, ProjectAction::ManageProject),
            (old.retention != new.retention, ProjectAction::ManageRetention),
            (old.immutable_tags != new.immutable_tags, ProjectAction::ManageImmutableTags),
            (old.pull_policies != new.pull_policies, ProjectAction::ManagePullPolicies),
            (old.webhooks != new.webhooks, ProjectAction::ManageWebhooks),
        ];
        for (_, action) in parts.into_iter().filter(|(differs, _)| *differs) {
            rights.require(action)?;
        }
        if (old.quota != new.quota || old.personal_of != new.personal_of)
            && !self.caller.may_administer
        {
            let reason = "only administrators set `quota` and `personalOf`";
            return Err(ProjectError::Denied(reason.to_owned()));
        }
        // Before the members are compared, which takes quadratic time.
        let limits = self.limits();
        require_room(old.members.len(), new.members.len(), limits.max_members, "maxMembers")?;
        require_room(old.webhooks.len(), new.webhooks.len(), limits.max_webhooks, "maxWebhooks")?;
        for webhook in &mut new.webhooks {
            let stored = old.webhooks.iter().find(|other| other.name == webhook.name);
            webhook.keep_secrets(stored).map_err(ProjectError::Invalid)?;
        }
        if *old != new {
            ProjectError::unless_valid(&new.problems())?;
        }
        for member in std::mem::take(&mut new.members) {
            if !new.members.contains(&member) {
                new.members.push(member);
            }
        }
        self.check_visibility(old, &new, rights)?;
        self.check_members(old, &new, rights)?;
        self.check_retention_rights(&old.retention, &new.retention, rights)?;
        check_webhook_rights(&old.webhooks, &new.webhooks, rights)?;
        self.check_policies(old, &new)?;
        refuse_full_names(&new.name, &old.repository_patterns(), &new.repository_patterns())?;
        ProjectError::unless_valid(&new_faults(old, &new))?;
        let mut audit = project_changes(old, &new);
        for entry in audit.iter_mut().filter(|entry| entry.action == "member.remove") {
            let robots = self.snapshot.robots_of(&new.name);
            let own = robots.filter(|robot| robot.info.created_by == entry.target);
            let own: Vec<&str> = own.map(|robot| robot.robot.name.as_str()).collect();
            if !own.is_empty() {
                entry.detail += &format!("; created robots that keep working: {}", own.join(", "));
            }
        }
        Ok((new, audit))
    }

    fn check_visibility(
        &self,
        old: &Project,
        new: &Project,
        rights: &CallerRights<'_>,
    ) -> Result<(), ProjectError> {
        if new.visibility <= old.visibility {
            return Ok(());
        }
        let (wanted, widest) = (new.visibility.as_str(), self.limits().max_visibility);
        if new.visibility > widest {
            return Err(ProjectError::Invalid(format!(
                "visibility: `{wanted}` exceeds this registry's limit, which is `{}` (`projects.limits.maxVisibility`)",
                widest.as_str()
            )));
        }
        let read = ProjectActions::of(&[ProjectAction::Read]);
        rights.require_held(read, &[], &format!("make the project {wanted}"))
    }

    fn check_members(
        &mut self,
        old: &Project,
        new: &Project,
        rights: &CallerRights<'_>,
    ) -> Result<(), ProjectError> {
        for member in missing_from(&old.members, &new.members) {
            rights.require(ProjectAction::ManageMembers)?;
            let role = &member.role;
            let actions = self.role_actions(role).ok_or_else(|| {
                let roles: Vec<&str> = self.snapshot.roles().map(|it| &*it.role.name).collect();
                ProjectError::Invalid(format!(
                    "members: there is no role `{role}`: choose one of {}",
                    roles.join(", ")
                ))
            })?;
            let doing = format!("grant the role `{role}`");
            rights.require_held(actions, &member.repositories, &doing)?;
            self.check_member_name(old, member)?;
        }
        if self.caller.may_administer {
            return Ok(());
        }
        let is_leaving = |member: &ProjectMember| {
            self.caller.person().is_some() && member.user.as_deref() == self.caller.person()
        };
        for member in missing_from(&new.members, &old.members) {
            if !is_leaving(member) {
                rights.require(ProjectAction::ManageMembers)?;
                let actions = self.role_actions(&member.role).unwrap_or_default();
                let doing = format!("take the role `{}` from {}", member.role, member_name(member));
                rights.require_held(actions, &member.repositories, &doing)?;
            }
        }
        // A new owner may be misspelled, so it does not count until it has been saved.
        let stays =
            |owner: &&ProjectMember| old.members.contains(owner) || self.caller.is_member(owner);
        let mut owners = new.members.iter().filter(|it| is_person_owner(it)).filter(stays);
        if old.members.iter().any(is_person_owner) && owners.next().is_none() {
            let reason = "this would remove the last owner: first add another user or group with the role `owner`";
            return Err(ProjectError::Conflict(reason.to_owned()));
        }
        Ok(())
    }

    fn check_member_name(
        &mut self,
        old: &Project,
        member: &ProjectMember,
    ) -> Result<(), ProjectError> {
        let is_stored =
            old.members.iter().any(|it| it.user == member.user && it.group == member.group);
        let is_new = !is_stored && !self.caller.is_member(member);
        if let Some(problem) = member_name_problem(member).filter(|_| is_new) {
            return Err(ProjectError::Invalid(format!("members: {problem}")));
        }
        if let Some(login) = member.user.as_ref().filter(|it| it.starts_with(ROBOT_PREFIX)) {
            self.robot_members.insert(login.clone());
        } else if is_new {
            self.new_members.insert(member_name(member));
        }
        Ok(())
    }

    /// A policy deletes for its author. The first match applies, so a change also gives repositories
    /// to all later policies.
    fn check_retention_rights(
        &self,
        old: &[RetentionPolicyConfig],
        new: &[RetentionPolicyConfig],
        rights: &CallerRights<'_>,
    ) -> Result<(), ProjectError> {
        let unchanged = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        new[unchanged..].iter().try_for_each(|it| self.require_delete(rights, &it.repositories))
    }

    /// Fails unless the caller may let retention delete in these repositories.
    pub(crate) fn require_delete(
        &self,
        rights: &CallerRights<'_>,
        patterns: &[String],
    ) -> Result<(), ProjectError> {
        if self.limits().denied_actions.contains(&ProjectAction::Delete) {
            let reason = "retention deletes images, and this registry does not allow `delete` (`projects.limits.deniedActions`): you can only remove the last policy, or all of them";
            return Err(ProjectError::Denied(reason.to_owned()));
        }
        let delete = ProjectActions::of(&[ProjectAction::Delete]);
        rights.require_held(delete, patterns, "let retention delete images")
    }

    fn check_policies(&self, old: &Project, new: &Project) -> Result<(), ProjectError> {
        for policy in missing_from(&old.pull_policies, &new.pull_policies) {
            // For the file, this is a warning, which no client of the API would see.
            if policy.signed_by.iter().any(|signer| signer.trusts_any_caller()) {
                let reason = "pullPolicies: `signedBy` needs `owner` or `repository` for GitHub, or it trusts any repository that calls a reusable workflow which matches `identity`";
                return Err(ProjectError::Invalid(reason.to_owned()));
            }
            if let Some((key, reason)) =
                self.file.config().missing_extensions(&policy.rules()).pop()
            {
                return Err(ProjectError::Invalid(format!("pullPolicies: `{key}` {reason}")));
            }
        }
        let has_url = |it: &ProjectWebhook| old.webhooks.iter().any(|other| other.url == it.url);
        for webhook in new.webhooks.iter().filter(|webhook| !has_url(webhook)) {
            webhook.check_host(&self.limits().webhook_hosts).map_err(ProjectError::Invalid)?;
        }
        Ok(())
    }
}

/// Events have the names, tags and manifests of images. So whoever directs them must be able to
/// pull these. Disabling or removing a webhook sends nothing.
fn check_webhook_rights(
    old: &[ProjectWebhook],
    new: &[ProjectWebhook],
    rights: &CallerRights<'_>,
) -> Result<(), ProjectError> {
    for webhook in missing_from(old, new) {
        let only_disables = old.contains(&ProjectWebhook { enable: true, ..webhook.clone() });
        if !only_disables && webhook.types != [SinkEventType::RobotExpiring] {
            let doing = format!("send events of images to the webhook `{}`", webhook.name);
            let read = ProjectActions::of(&[ProjectAction::Read]);
            rights.require_held(read, &webhook.repositories, &doing)?;
        }
    }
    Ok(())
}

/// Robots get no management actions from a membership, so they do not count as owners.
fn is_person_owner(member: &ProjectMember) -> bool {
    let name = member.user.as_ref().or(member.group.as_ref());
    is_owner(member) && !name.is_some_and(|name| name.starts_with(ROBOT_PREFIX))
}
