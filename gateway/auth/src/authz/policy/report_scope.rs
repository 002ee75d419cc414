//! Writes a client's grants of `reportUse` as patterns. Nodes apply them between the client's
//! requests, also to repositories that do not exist yet.

use std::cell::RefCell;

use zot_contract::ScopeRule;
use zot_projects::{ProjectAction, ProjectEntry, ProjectSnapshot, RelativePatterns};

use super::{AccessPolicy, AccessPolicyMode};
use crate::{
    authz::{RepositoryAction, project_rights::ProjectRights},
    identity::{CredentialRights, Identity},
};

impl AccessPolicy {
    /// The repositories on which `who` has `reportUse`.
    pub fn report_scope(&self, who: &Identity) -> Vec<ScopeRule> {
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
        let (mut scope, snapshot) = (rules.report_scope(who), self.projects.current());
        scope.extend(snapshot.projects().flat_map(|project| in_project(&snapshot, project, who)));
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
