//! Writes a client's grants of `reportUse` as patterns. Nodes apply them between the client's
//! requests, also to repositories that do not exist yet.

use std::{cell::RefCell, sync::Arc};

use serde_json::json;
use sha2::{Digest as _, Sha256};
use zot_config::shared_sections::project_settings;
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

/// The pattern of an account that may report on all repositories.
const EVERYTHING: &str = "**";

/// The repositories on which an account has `reportUse`, and what has granted them. The fields are
/// those of a [`zot_contract::UseReport`].
#[derive(Debug, Default)]
pub struct ReportGrants {
    /// The rules from `http.accessControl`, and then those from projects.
    pub scope: Vec<ScopeRule>,
    /// The number of the former.
    pub configured_rules: u32,
    /// Identifies the settings that the latter depend on.
    pub rules_digest: u64,
}

impl AccessPolicy {
    /// The repositories on which `who` has `reportUse`.
    pub fn report_grants(&self, who: &Identity) -> ReportGrants {
        let everything = || vec![ScopeRule { pattern: EVERYTHING.to_owned(), except: Vec::new() }];
        let configured = match &self.basis {
            _ if !matches!(who.rights, CredentialRights::OfUser) => return ReportGrants::default(),
            AccessPolicyMode::LoggedIn if who.is_anonymous() => return ReportGrants::default(),
            AccessPolicyMode::Rules(rules)
                if !rules
                    .admin
                    .grants(who, RepositoryAction::ReportUse, &mut |it| it.is_empty()) =>
            {
                rules.report_scope(who)
            }
            _ => everything(),
        };
        self.with_project_grants(configured, &self.projects.current(), who)
    }

    /// The groups of `who` that are not from the configuration, for [`Self::source_grants`].
    pub fn login_groups(&self, who: &Identity) -> Option<String> {
        let configured = self.groups_of(who.user()?);
        let own = who.groups.iter().filter(|group| !configured.contains(group));
        let list = own.map(|group| &**group).collect::<serde_json::Value>().to_string();
        (list.len() <= LOGIN_GROUPS_BYTES_MAX && who.stale_groups.ended.is_empty()).then_some(list)
    }

    /// Applies the current projects to the grants of a source. Returns nothing if it is in doubt.
    /// This gateway's file may be stale or a mistake, so only a report changes what a file has granted.
    pub fn source_grants(&self, source: &UseSource) -> Option<ReportGrants> {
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
            let Some(entry) = snapshot.robot(login) else { return Some(ReportGrants::default()) };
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
        let (configured, of_projects) =
            source.scope.split_at_checked(source.configured_rules as usize)?;
        let granted = self.with_project_grants(configured.to_vec(), &snapshot, &who);
        // The cause may be a role or a limit in this gateway's file, and no change of a project.
        let is_in_doubt = source.rules_digest != granted.rules_digest
            && of_projects.iter().any(|rule| !granted.scope.contains(rule));
        (!is_in_doubt).then_some(granted)
    }

    fn with_project_grants(
        &self,
        mut scope: Vec<ScopeRule>,
        snapshot: &ProjectSnapshot,
        who: &Identity,
    ) -> ReportGrants {
        let configured_rules = u32::try_from(scope.len()).unwrap_or(u32::MAX);
        if !scope.iter().any(|rule| rule.pattern == EVERYTHING && rule.except.is_empty()) {
            scope
                .extend(snapshot.projects().flat_map(|project| in_project(snapshot, project, who)));
        }
        // From the snapshot, which gets the settings of a reload later than this policy does.
        let groups = who.user().map_or(&[][..], |user| self.groups_of(user));
        let groups: Vec<&str> = groups.iter().map(|group| &**group).collect();
        let digest =
            Sha256::digest(json!([project_settings(snapshot.config()), groups]).to_string());
        let rules_digest = digest.first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
        ReportGrants { scope, configured_rules, rules_digest }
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
