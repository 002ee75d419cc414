//! Describes the difference between two records, for the audit log and for `zot apply`. No text has
//! a secret, or the path of a webhook's URL.

use serde_json::{Value, json};
use zot_config::JsonForm;
use zot_projects::{
    AuditEntry, Project, ProjectAction, ProjectMember, ProjectRole, ProjectWebhook, RobotAccount,
    RobotSubject,
};

use crate::json_merge::compact;

/// The entries for the changes to one project.
struct ProjectDifference<'a> {
    project: &'a str,
    entries: Vec<AuditEntry>,
}

/// The changes to a project. There are none if only members or webhooks changed their order.
pub(crate) fn project_changes(old: &Project, new: &Project) -> Vec<AuditEntry> {
    let mut difference = ProjectDifference { project: &new.name, entries: Vec::new() };
    let (before, after) = (old.to_json(), new.to_json());
    for key in ["description", "visibility", "personalOf", "quota"] {
        if before[key] != after[key] {
            difference.add("project.update", key, transition(&before[key], &after[key]));
        }
    }
    difference.members(&old.members, &new.members);
    difference.rules("retention", &old.retention, &new.retention);
    difference.rules("immutableTags", &old.immutable_tags, &new.immutable_tags);
    difference.rules("pullPolicies", &old.pull_policies, &new.pull_policies);
    difference.webhooks(&old.webhooks, &new.webhooks);
    difference.entries
}

impl ProjectDifference<'_> {
    fn add(&mut self, action: &str, target: &str, detail: String) {
        self.entries.push(AuditEntry::new(self.project, action, target, detail));
    }

    fn members(&mut self, old: &[ProjectMember], new: &[ProjectMember]) {
        let mut removed = missing_from(new, old);
        for member in missing_from(old, new) {
            let name = member_name(member);
            match removed.iter().position(|other| member_name(other) == name) {
                Some(index) => {
                    let detail = format!("{} -> {}", grant(removed.remove(index)), grant(member));
                    self.add("member.update", &name, detail);
                }
                None => self.add("member.add", &name, grant(member)),
            }
        }
        for member in removed {
            self.add("member.remove", &member_name(member), grant(member));
        }
    }

    fn rules<T: JsonForm + PartialEq>(&mut self, key: &str, old: &[T], new: &[T]) {
        let count = self.entries.len();
        for (verb, rules) in [("remove", missing_from(new, old)), ("add", missing_from(old, new))] {
            for rule in rules {
                self.add(&format!("{key}.{verb}"), "", rule_text(&compact(rule)));
            }
        }
        if old != new && self.entries.len() == count {
            let order: Value = new.iter().map(compact).collect();
            self.add(&format!("{key}.reorder"), "", text(&order));
        }
    }

    fn webhooks(&mut self, old: &[ProjectWebhook], new: &[ProjectWebhook]) {
        for webhook in old.iter().filter(|it| new.iter().all(|other| other.name != it.name)) {
            self.add("webhook.remove", &webhook.name, webhook.origin());
        }
        for webhook in missing_from(old, new) {
            let Some(before) = old.iter().find(|other| other.name == webhook.name) else {
                let mut shown = compact(webhook);
                shown["url"] = webhook.origin().into();
                self.add("webhook.add", &webhook.name, settings(&shown));
                continue;
            };
            let shown = |webhook: &ProjectWebhook| {
                let mut shown =
                    ProjectWebhook { url: webhook.origin(), ..webhook.clone() }.to_json();
                // An empty filter lets every event pass.
                for key in ["repositories", "types"] {
                    if is_blank(&shown[key]) {
                        shown[key] = "all".into();
                    }
                }
                shown
            };
            let mut parts = changed_keys(&shown(before), &shown(webhook));
            let hidden = [
                ("url", before.url != webhook.url),
                ("secret", before.secret != webhook.secret),
                ("authorization", before.authorization != webhook.authorization),
            ];
            for (key, differs) in hidden {
                if differs && !parts.iter().any(|part| part.starts_with(key)) {
                    parts.push(format!("{key} replaced"));
                }
            }
            self.add("webhook.update", &webhook.name, parts.join("; "));
        }
    }
}

/// The entries of `all` that `list` lacks.
pub(super) fn missing_from<'a, T: PartialEq>(list: &[T], all: &'a [T]) -> Vec<&'a T> {
    all.iter().filter(|entry| !list.contains(entry)).collect()
}

/// The name of a member in the audit log: that of the user, or `group:NAME`.
pub(crate) fn member_name(member: &ProjectMember) -> String {
    match &member.group {
        Some(group) => format!("group:{group}"),
        None => member.user.clone().unwrap_or_default(),
    }
}

fn grant(member: &ProjectMember) -> String {
    limited(member.role.clone(), &member.repositories)
}

fn limited(granted: String, patterns: &[String]) -> String {
    if patterns.is_empty() { granted } else { format!("{granted} in {}", patterns.join(", ")) }
}

fn action_names(actions: &[ProjectAction]) -> String {
    actions.iter().map(|action| action.as_str()).collect::<Vec<_>>().join(", ")
}

/// The settings of a new role, or the changes to one.
pub(super) fn role_changes(old: Option<&ProjectRole>, new: &ProjectRole) -> String {
    let shown = |it: &ProjectRole| json!({"description": it.description, "actions": action_names(&it.actions)});
    old.map_or_else(
        || settings(&shown(new)),
        |old| changed_keys(&shown(old), &shown(new)).join("; "),
    )
}

/// The settings of a new robot, or the changes to one.
pub(super) fn robot_changes(old: Option<&RobotAccount>, new: &RobotAccount) -> String {
    let shown = |robot: &RobotAccount| {
        let scopes = robot.scopes.iter();
        let scopes = scopes.map(|scope| limited(action_names(&scope.actions), &scope.repositories));
        let mut shown = json!(robot);
        shown["scopes"] = scopes.collect::<Vec<_>>().join(" and ").into();
        let subjects: Vec<String> = robot.subjects.iter().map(subject_text).collect();
        shown["subjects"] = subjects.join(" and ").into();
        shown
    };
    old.map_or_else(
        || settings(&shown(new)),
        |old| changed_keys(&shown(old), &shown(new)).join("; "),
    )
}

fn subject_text(RobotSubject { issuer, subject, claims }: &RobotSubject) -> String {
    let claims = claims.iter().map(|(name, value)| format!(", {name}={value}"));
    format!("{subject} of {issuer}{}", claims.collect::<String>())
}

/// The keys of a rule or a policy. One without keys is valid.
fn rule_text(rule: &Value) -> String {
    let keys = rule.as_object().into_iter().flatten();
    let parts: Vec<String> = keys.map(|(key, value)| format!("{key}: {}", text(value))).collect();
    if parts.is_empty() { "defaults".to_owned() } else { parts.join("; ") }
}

/// The keys of a record that say something, without its name.
fn settings(record: &Value) -> String {
    let keys = record.as_object().into_iter().flatten();
    let said = keys.filter(|(key, value)| {
        *key != "name" && !is_blank(value) && (*key != "disabled" || **value == true)
    });
    said.map(|(key, value)| format!("{key}: {}", text(value))).collect::<Vec<_>>().join("; ")
}

fn changed_keys(old: &Value, new: &Value) -> Vec<String> {
    let keys = [old, new].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys());
    let mut keys: Vec<&String> = keys.filter(|key| old[*key] != new[*key]).collect();
    keys.sort();
    keys.dedup();
    keys.into_iter().map(|key| format!("{key}: {}", transition(&old[key], &new[key]))).collect()
}

fn transition(old: &Value, new: &Value) -> String {
    format!("{} -> {}", text(old), text(new))
}

fn is_blank(value: &Value) -> bool {
    value.is_null() || value.as_str() == Some("") || value.as_array().is_some_and(Vec::is_empty)
}

fn text(value: &Value) -> String {
    match value {
        _ if is_blank(value) => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(", "),
        Value::Object(_) => format!("({})", rule_text(value)),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webhook_without_patterns_is_for_all_repositories() {
        let with = |patterns: &[&str]| {
            let webhook =
                json!({"name": "cd", "url": "https://cd.example", "repositories": patterns});
            Project::from_json(&json!({"name": "a", "webhooks": [webhook]})).unwrap()
        };
        let changes = project_changes(&with(&["web"]), &with(&[]));
        assert_eq!(changes[0].detail, "repositories: web -> all");
    }
}
