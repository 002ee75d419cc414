//! Writes a client's grants of `reportUse` as patterns. Nodes apply them between the client's
//! requests, also to repositories that do not exist yet.

use std::{cell::RefCell, sync::Arc};

use sha2::{Digest as _, Sha256};
use zot_config::{Config, shared_sections::permission_settings};
use zot_contract::{CallSubject, LOGIN_GROUPS_BYTES_MAX, ScopeRule, UseSource};
use zot_projects::{
    ProjectAction, ProjectChange, ProjectEntry, ProjectSnapshot, RelativePatterns, RobotAccount,
    UtcTime, split_robot_login,
};

use super::{AccessPolicy, AccessPolicyMode};
use crate::{
    authz::{RepositoryAction, project_rights::ProjectRights},
    identity::{CredentialKind, CredentialRights, Identity},
};

impl AccessPolicy {
    /// Notes the configuration that the policy is from.
    pub(crate) fn with_rules_digest(self, config: &Config) -> Self {
        let digest = Sha256::digest(permission_settings(config).to_string());
        Self { rules_digest: digest.first_chunk().map_or(0, |it| u64::from_be_bytes(*it)), ..self }
    }

    /// Identifies the configuration that the policy is from, for [`Self::source_scope`].
    pub fn rules_digest(&self) -> u64 {
        self.rules_digest
    }

    /// The repositories on which `who` has `reportUse`.
    pub fn report_scope(&self, who: &Identity) -> Vec<ScopeRule> {
        self.report_scope_in(&self.projects.current(), who)
    }

    /// The groups of `who` that are not from the configuration, for [`Self::source_scope`].
    pub fn login_groups(&self, who: &Identity) -> Option<String> {
        let configured = self.groups_of(who.user()?);
        let own = who.groups.iter().filter(|group| !configured.contains(group));
        let list = own.map(|group| &**group).collect::<serde_json::Value>().to_string();
        (list.len() <= LOGIN_GROUPS_BYTES_MAX && who.stale_groups.ended.is_empty()).then_some(list)
    }

    /// The repositories on which the account of a source has `reportUse` now, if that is known.
    pub fn source_scope(&self, source: &UseSource) -> Option<Vec<ScopeRule>> {
        let groups: Vec<String> = serde_json::from_str(source.login_groups.as_ref()?).ok()?;
        let (login, mut snapshot) = (source.reporter.as_str(), self.projects.current());
        let home = split_robot_login(login).map(|(project, _)| project);
        // Nobody has revoked what was lost with the metadata.
        let mut names = source.scope.iter().map(|rule| rule.pattern.as_str()).chain(home);
        let is_lost = |name| snapshot.project_of(name).is_some_and(|it| it.0.info.is_placeholder);
        if names.any(is_lost) || home.is_some() && snapshot.revision() == 0 {
            return None;
        }
        if let Some(project) = home {
            let Some(entry) = snapshot.robot(login) else { return Some(Vec::new()) };
            // An expired or disabled robot keeps its grants: its source is only silent.
            if !entry.robot.is_active_at(UtcTime::now()) {
                let robot =
                    RobotAccount { disabled: false, expires_at: None, ..entry.robot.clone() };
                let enabled = ProjectChange::PutRobot { project: project.to_owned(), robot };
                snapshot = Arc::new(snapshot.with(&[enabled]));
            }
        }
        let mut groups: Vec<Arc<str>> = groups.into_iter().map(Arc::from).collect();
        groups.extend_from_slice(self.groups_of(login));
        groups.sort();
        groups.dedup();
        let method = if home.is_some() { CredentialKind::Robot } else { CredentialKind::ApiKey };
        let who = Identity {
            subject: CallSubject::of_name(login),
            groups,
            method,
            ..Identity::anonymous()
        };
        let granted = self.report_scope_in(&snapshot, &who);
        // Another configuration has granted the scope, and this one may be stale or a mistake.
        let is_in_doubt = source.rules_digest != self.rules_digest
            && source.scope.iter().any(|rule| !granted.contains(rule));
        (!is_in_doubt).then_some(granted)
    }

    fn report_scope_in(&self, snapshot: &ProjectSnapshot, who: &Identity) -> Vec<ScopeRule> {
        let everything = || vec![ScopeRule { pattern: "**".to_owned(), except: Vec::new() }];
        let rules = match &self.basis {
            _ if !matches!(who.rights, CredentialRights::OfUser) => return Vec::new(),
            AccessPolicyMode::LoggedIn if who.is_anonymous() => return Vec::new(),
            AccessPolicyMode::Open | AccessPolicyMode::LoggedIn => return everything(),
            AccessPolicyMode::Rules(rules) => rules,
        };
        if rules.admin.grants(who, RepositoryAction::ReportUse, &mut |it| it.is_empty()) {
            return everything();
        }
        let mut scope = rules.report_scope(who);
        scope.extend(snapshot.projects().flat_map(|project| in_project(snapshot, project, who)));
        scope
    }
}

fn in_project(
    snapshot: &ProjectSnapshot,
    project: &ProjectEntry,
    who: &Identity,
) -> Vec<ScopeRule> {
    let (rights, name) = (ProjectRights::of(snapshot, project, who), project.name());
    let reports = |applies: &dyn Fn(&RelativePatterns) -> bool| {
        rights.granted(applies).contains(ProjectAction::ReportUse)
    };
    let written = RefCell::new(Vec::new());
    let collect = |patterns: &RelativePatterns| {
        written.borrow_mut().extend_from_slice(patterns.texts());
        true
    };
    if !reports(&collect) {
        return Vec::new();
    }
    let mut patterns = Vec::new();
    if rights.may(ProjectAction::ReportUse) {
        patterns.push(format!("{name}/**"));
    } else {
        let granted =
            written.take().into_iter().filter(|text| reports(&|it| it.texts().contains(text)));
        patterns.extend(granted.map(|text| format!("{name}/{text}")));
        patterns.extend(rights.may_in(ProjectAction::ReportUse, "").then(|| name.to_owned()));
    }
    let nested = || snapshot.projects_below(name).map(|it| format!("{}/**", it.name())).collect();
    patterns.into_iter().map(|pattern| ScopeRule { pattern, except: nested() }).collect()
}
