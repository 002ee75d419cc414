//! Finds the rules that cannot mean what they say, in retention policies, immutable tag rules, pull
//! policies and grants:
//!
//! - a rule that never applies, because other rules take all its names
//! - a pattern that no name can match
//! - a period that is a plain number, and so less than a second
//!
//! It reports only what is certain. A fault is a warning for the file and for stored rules, which
//! have to keep loading. The API refuses [new ones](new_faults).

mod correction;
mod fault;
mod name_search;
mod retention;
mod rule_list;

use std::cmp::Reverse;

use serde_json::{Value, json};

pub use fault::{RetentionRisk, RuleFault};
pub use retention::retention_faults;

use crate::Config;
use crate::http::AccessControl;
use crate::key_path::KeyPath;
use crate::projects::{ImmutableTagRule, Project};
use crate::report::{ConfigProblem, ConfigReport};
use crate::setting::Setting as _;
use crate::storage::RuleOrigin;
use fault::AnalysedRule;
use name_search::{FILE_BUDGET_BYTES, NameKind, NameSearch, PROJECT_BUDGET_BYTES};
use rule_list::{FirstMatchList, RulePatterns};

/// Finds the faults in one list of a project, which stands at the path.
type ListAnalysis = fn(&Project, &KeyPath) -> Vec<RuleFault>;

/// The lists of rules in a project, by key. Each has a budget of its own, so a change to one list
/// reveals no fault in another.
const PROJECT_LISTS: [(&str, ListAnalysis); 5] = [
    ("members", member_faults),
    ("retention", |project, path| retention_faults(&project.retention, RuleOrigin::Project, path)),
    ("immutableTags", |project, path| {
        let rules = &project.immutable_tags;
        immutable_tag_faults(rules, NameKind::BelowProject, PROJECT_BUDGET_BYTES, path)
    }),
    ("pullPolicies", pull_policy_faults),
    ("webhooks", webhook_faults),
];

/// The faults in the rules of a project.
#[must_use]
pub fn project_faults(project: &Project) -> Vec<RuleFault> {
    faults_below(project, &KeyPath::root())
}

/// The faults that a change adds to a project: those of new and changed rules, and the old rules
/// that it shadows. A faulty rule that stays as it is may move within its list.
#[must_use]
pub fn new_faults(old: &Project, new: &Project) -> Vec<ConfigProblem> {
    let (before, after, mut added) = (old.show(), new.show(), Vec::new());
    for (key, analyse) in PROJECT_LISTS.into_iter().filter(|(key, _)| before[key] != after[key]) {
        let path = KeyPath::of(key);
        let mut known = analyse(old, &path);
        for fault in analyse(new, &path) {
            match known.iter().position(|other| other.identity == fault.identity) {
                Some(place) => drop(known.swap_remove(place)),
                None => added.push(fault.into()),
            }
        }
    }
    added
}

/// The faults of the list of repository patterns at `path`, in the scope of a robot.
#[must_use]
pub fn scope_faults(patterns: &[String], path: &KeyPath) -> Vec<RuleFault> {
    let rule = AnalysedRule { path: path.clone(), value: Value::Null };
    let (mut search, mut found) = (project_search(), RulePatterns::default());
    for (index, text) in patterns.iter().enumerate() {
        found.add(&mut search, &rule, path.index(index), text);
    }
    found.into_faults().collect()
}

/// Warns of the faults in all rules of a file.
pub(crate) fn warn(config: &Config, report: &ConfigReport) {
    let mut faults = Vec::new();
    for (path, store) in config.storage.stores() {
        let path = path.key("retention.policies");
        faults.extend(retention_faults(&store.retention.policies, RuleOrigin::File, &path));
    }
    let (rules, path) = (&config.storage.all.immutable_tags, KeyPath::of("storage.immutableTags"));
    faults.extend(immutable_tag_faults(rules, NameKind::Repository, FILE_BUDGET_BYTES, &path));
    faults.extend(config.http.access_control.iter().flat_map(access_faults));
    for (index, project) in config.projects.fixed.iter().enumerate() {
        faults.extend(faults_below(project, &KeyPath::of("projects.static").index(index)));
    }
    for RuleFault { path, message, .. } in faults {
        report.warning(&path, message);
    }
}

fn faults_below(project: &Project, path: &KeyPath) -> Vec<RuleFault> {
    PROJECT_LISTS.into_iter().flat_map(|(key, analyse)| analyse(project, &path.key(key))).collect()
}

fn project_search() -> NameSearch {
    NameSearch::new(NameKind::BelowProject, PROJECT_BUDGET_BYTES)
}

/// A member is known by its name, so that it can always be given a lesser role.
fn member_faults(project: &Project, path: &KeyPath) -> Vec<RuleFault> {
    let members = project.members.iter();
    let members = members.map(|it| (json!([it.user, it.group]), it.repositories.as_slice()));
    repository_faults(members, path)
}

/// A webhook is known by its name, so that a leaked URL or secret can always be replaced.
fn webhook_faults(project: &Project, path: &KeyPath) -> Vec<RuleFault> {
    let webhooks = project.webhooks.iter().map(|it| (it.name.show(), it.repositories.as_slice()));
    repository_faults(webhooks, path)
}

/// The faults of a list in which all matching rules apply, given as their values and patterns.
fn repository_faults<'p>(
    rules: impl Iterator<Item = (Value, &'p [String])>,
    path: &KeyPath,
) -> Vec<RuleFault> {
    let (mut search, mut faults) = (project_search(), Vec::new());
    for (index, (value, texts)) in rules.enumerate().filter(|(_, (_, texts))| !texts.is_empty()) {
        let rule = AnalysedRule { path: path.index(index), value };
        faults.extend(RulePatterns::of(&mut search, &rule, "repositories", texts).into_faults());
    }
    faults
}

fn pull_policy_faults(project: &Project, path: &KeyPath) -> Vec<RuleFault> {
    let (mut search, mut list) = (project_search(), FirstMatchList::default());
    let mut faults = Vec::new();
    for (index, policy) in project.pull_policies.iter().enumerate() {
        let rule = AnalysedRule { path: path.index(index), value: policy.show() };
        let mut patterns =
            RulePatterns::of(&mut search, &rule, "repositories", &policy.repositories);
        faults.extend(list.push_policy(&mut search, index, &rule, &mut patterns));
        faults.extend(patterns.into_faults());
    }
    faults
}

fn immutable_tag_faults(
    rules: &[ImmutableTagRule],
    kind: NameKind,
    budget_bytes: usize,
    path: &KeyPath,
) -> Vec<RuleFault> {
    let mut of_repositories = NameSearch::new(kind, budget_bytes);
    let mut of_tags = NameSearch::new(NameKind::TagByGlob, budget_bytes);
    let mut faults = Vec::new();
    for (index, written) in rules.iter().enumerate() {
        let rule = AnalysedRule { path: path.index(index), value: written.show() };
        let repositories =
            RulePatterns::of(&mut of_repositories, &rule, "repositories", &written.repositories);
        faults.extend(repositories.into_faults());
        let tags = RulePatterns::of(&mut of_tags, &rule, "tags", &written.tags);
        if !written.except.is_empty() {
            let mut except = RulePatterns::of(&mut of_tags, &rule, "except", &written.except);
            let excepted = [std::mem::take(&mut except.matching)];
            if !of_tags.shadowing(&tags.matching, &excepted).is_empty() {
                let message = "matches all tags of the rule, so it protects none: narrow the exceptions, or remove the rule";
                faults.push(rule.fault(rule.path.key("except"), "shadowed", message.to_owned()));
            }
            faults.extend(except.into_faults());
        }
        faults.extend(tags.into_faults());
    }
    faults
}

/// The longest pattern that matches applies, and among equally long ones the first in the map.
fn access_faults(rules: &AccessControl) -> Vec<RuleFault> {
    let mut texts: Vec<&String> = rules.repositories.keys().collect();
    texts.sort_by_key(|text| Reverse(text.len()));
    let mut search = NameSearch::new(NameKind::AccessRule, FILE_BUDGET_BYTES);
    let (mut list, mut faults) = (FirstMatchList::default(), Vec::new());
    for text in texts {
        let path = KeyPath::of("http.accessControl.repositories").entry(text);
        let rule = AnalysedRule { path: path.clone(), value: Value::Null };
        let mut patterns = RulePatterns::default();
        patterns.add(&mut search, &rule, path.clone(), text);
        // With a placeholder, the order depends on the client.
        if patterns.matching.iter().any(|pattern| !pattern.has_placeholders())
            && let Some(longer) = list.push(&mut search, format!("`{text}`"), &mut patterns)
        {
            let message = format!(
                "never applies, because only the longest pattern that matches a repository does, which is always {longer}: narrow that pattern, or merge them"
            );
            faults.push(rule.fault(path, "shadowed", message));
        }
        faults.extend(patterns.into_faults());
    }
    faults
}
