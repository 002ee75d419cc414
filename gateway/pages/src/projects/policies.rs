//! The policies of a project, beside those of the configuration file.

use maud::{Markup, html};
use serde_json::{Value, json};
use zot_config::JsonForm as _;
use zot_projects::ProjectAction;

use super::{ProjectPage, pull_policies, retention, visibility_field};
use crate::{
    fields::{ApiForm, FormFields, choice, read_only},
    icon, link,
};

/// The policies in the configuration file that can apply to a project, in the file's syntax.
#[derive(Debug, Clone, Default)]
pub struct FilePolicies {
    /// The retention policies.
    pub retention: Vec<Value>,
    /// The rules for immutable tags.
    pub immutable_tags: Vec<Value>,
    /// The pull policies, each with its pattern in `repositories`.
    pub pull_policies: Vec<Value>,
}

/// One kind of policy.
struct PolicyList<'p> {
    /// The list's key in a project.
    key: &'p str,
    noun: &'p str,
    action: ProjectAction,
    /// The values of a new entry.
    new: Value,
    fields: &'p dyn Fn(FormFields<'_>) -> Markup,
    of_file: &'p [Value],
}

impl PolicyList<'_> {
    fn form(&self, page: &ProjectPage, project: FormFields<'_>, buttons: &Markup) -> Markup {
        let own = project.list(self.key, self.noun, &self.new, self.fields);
        let is_empty = project.0[self.key].as_array().is_none_or(Vec::is_empty);
        html! {
            @if !self.of_file.is_empty() {
                details.more {
                    summary { (self.of_file.len()) " more in the configuration file (read-only)" }
                    @for policy in self.of_file { div.rule { (read_only(&(self.fields)(FormFields(policy)))) } }
                }
            }
            @if is_empty && !page.may_change(self.action) { p { "The project has no " (self.noun) " of its own." } }
            (page.settings_form(self.key, self.action, &own, buttons))
        }
    }
}

pub(super) fn tab(page: &ProjectPage, file: &FilePolicies) -> Markup {
    let values = page.card.project.to_json();
    let project = FormFields(&values);
    let retention = PolicyList {
        key: "retention",
        noun: "retention policy",
        action: ProjectAction::ManageRetention,
        new: json!({ "repositories": ["**"], "deleteUntagged": true, "keepTags": [{ "mostRecentlyPushedCount": 10 }] }),
        fields: &retention::policy_fields,
        of_file: &file.retention,
    };
    let immutable = PolicyList {
        key: "immutableTags",
        noun: "rule",
        action: ProjectAction::ManageImmutableTags,
        new: json!({ "preventMove": true, "preventDelete": true }),
        fields: &immutable_fields,
        of_file: &file.immutable_tags,
    };
    let pulls = PolicyList {
        key: "pullPolicies",
        noun: "pull policy",
        action: ProjectAction::ManagePullPolicies,
        new: json!({}),
        fields: &pull_policies::policy_fields,
        of_file: &file.pull_policies,
    };
    let preview = link::project(&page.card.project.name) + "/retention";
    let min_days = page.limits.min_retention.as_secs().div_ceil(86_400);
    html! {
        section.panel { h2 { (icon::PROJECT) "General" } (general(page, project)) }
        section.panel {
            h2 { (icon::CLOCK) "Retention" }
            p.quiet {
                "A policy lists the tags to keep, and deletes the others. The first policy that matches a repository applies. Immutable tags stay."
                @if min_days > 0 { " The configuration file protects images for " (min_days) " days." }
            }
            (retention.form(page, project, &html! { button type="button" data-preview=(preview) { "Preview" } }))
            @if !page.may_change(retention.action) { div.buttons { button type="button" data-preview=(preview) { "Preview" } } }
            div id="preview" aria-live="polite" {}
        }
        section.panel {
            h2 { (icon::LOCK) "Immutable tags" }
            p.quiet { "These rules hold against everyone, administrators too. Pushing the same image again succeeds." }
            (immutable.form(page, project, &html! {}))
        }
        section.panel {
            h2 { (icon::SHIELD) "Pull policies" }
            p.quiet { "The first policy that matches a repository applies, in addition to those of the configuration file." }
            (pulls.form(page, project, &html! {}))
        }
        @if page.may_change(ProjectAction::ManageProject) { (deletion(page)) }
    }
}

fn general(page: &ProjectPage, project: FormFields<'_>) -> Markup {
    let fields = html! {
        div.fields {
            (project.text("description", "Description", ""))
            @if page.may_administer { (project.text("quota", "Quota", "Such as 50GB; the default if empty. Only administrators set it")) }
        }
        (visibility_field(project, &page.limits))
    };
    page.settings_form("general", ProjectAction::ManageProject, &fields, &html! {})
}

fn immutable_fields(rule: FormFields<'_>) -> Markup {
    html! {
        div.fields {
            (rule.repositories())
            (rule.patterns("tags", "Tags", "Patterns with spaces between them, such as v*"))
            (rule.exceptions("except", "Except tags", "Patterns, such as *-rc*"))
        }
        div.choices {
            (rule.flag("preventMove", "Cannot be moved", ""))
            (rule.flag("preventDelete", "Cannot be deleted", ""))
        }
    }
}

fn deletion(page: &ProjectPage) -> Markup {
    let question = format!(
        "Delete the project {}, with its members, robots and policies?",
        page.card.project.name
    );
    let keep = choice(
        "Delete it although it has images",
        "They stay in the registry, and only the configuration file decides who can use them",
        &html! { input type="checkbox" data-query="keepImages"; },
    );
    let form = ApiForm {
        id: "delete-project",
        method: "DELETE",
        path: &page.api(),
        revision: Some(page.card.info.revision),
        confirm: Some(&question),
        done: "",
        next: Some("/projects"),
    };
    html! {
        section.panel {
            h2 { "Delete the project" }
            p.quiet { "This removes its members, robots and policies. It never deletes images." }
            (form.with(&keep, &html! { button.danger { "Delete project" } }))
        }
    }
}

#[cfg(test)]
mod tests {
    use zot_projects::Project;

    use super::*;

    /// The keys of a schema at any depth, without their older names.
    fn keys(schema: &Value) -> Vec<&str> {
        let own = schema["properties"].as_object().into_iter().flatten();
        let own = own.filter(|(key, _)| *key != "repoNames");
        let mut found: Vec<&str> =
            own.flat_map(|(key, schema)| [vec![key.as_str()], keys(schema)].concat()).collect();
        found.extend(schema.get("items").map(keys).unwrap_or_default());
        found
    }

    /// Saving a form would drop a key that has no field.
    #[test]
    fn every_key_of_a_policy_has_a_field() {
        let (schema, empty) = (Project::json_schema(), FormFields(&Value::Null));
        for (list, fields) in [
            ("retention", retention::policy_fields(empty)),
            ("immutableTags", immutable_fields(empty)),
            ("pullPolicies", pull_policies::policy_fields(empty)),
        ] {
            let keys = keys(&schema["properties"][list]);
            assert!(keys.contains(&"repositories"), "{list}");
            for key in keys {
                assert!(fields.0.contains(&format!("=\"{key}\"")), "{list} has no field for {key}");
            }
        }
    }
}
