//! The policies of a project, beside those of the configuration file.

use maud::{Markup, html};
use serde_json::{Value, json};
use zot_config::{
    JsonForm as _,
    rule_sentences::{
        RuleOrigin, immutable_tags_sentence, pull_policy_sentence, retention_sentence,
    },
};
use zot_projects::{Project, ProjectAction};

use super::{ProjectPage, pull_policies, retention, visibility_field};
use crate::{
    fields::{ApiForm, FormFields, choice, read_only},
    icon, link,
};

/// What the tab of policies shows beside the project's own.
#[derive(Debug)]
pub struct PolicyView {
    /// The policies in the configuration file that can apply to the project. Their patterns are for
    /// whole names.
    pub file: Project,
    /// Whether the reader may let others than members pull.
    pub may_widen_visibility: bool,
    /// Whether the reader may let retention delete.
    pub may_save_retention: bool,
}

/// One kind of policy.
struct PolicyList<'p> {
    /// The list's key in a project.
    key: &'p str,
    noun: &'p str,
    /// The key of the patterns, if the first policy that matches applies.
    first_match: Option<&'p str>,
    /// The values of a new entry.
    new: Value,
    fields: &'p dyn Fn(FormFields<'_>) -> Markup,
    sentences: fn(&Project, RuleOrigin) -> Vec<String>,
}

impl PolicyList<'_> {
    /// The saved policies as sentences, each with its faults.
    fn saved(&self, page: &ProjectPage, file: &Project) -> Markup {
        let own = (self.sentences)(&page.card.project, RuleOrigin::Project);
        let of_file = (self.sentences)(file, RuleOrigin::File);
        html! {
            (page.warnings(self.key))
            @if own.is_empty() { p { "The project has no " (self.noun) " of its own." } }
            @else {
                ol.saved id={ "saved-" (self.key) } {
                    @for (index, sentence) in own.iter().enumerate() { li { (sentence) (page.faults(self.key, index)) } }
                }
            }
            @if !of_file.is_empty() {
                details.more {
                    summary { (of_file.len()) " more in the configuration file (read-only)" }
                    ul.saved { @for sentence in &of_file { li { (sentence) } } }
                }
            }
        }
    }

    fn fields(&self, project: FormFields<'_>) -> Markup {
        project.ordered_list(self.key, self.noun, self.first_match, &self.new, self.fields)
    }

    /// The saved policies, and their form for a reader who has an action.
    fn editable(
        &self,
        page: &ProjectPage,
        file: &Project,
        action: ProjectAction,
        project: FormFields<'_>,
    ) -> Markup {
        html! {
            (self.saved(page, file))
            @if page.may_change(action) { (page.settings_form(self.key, &page.api()).with(&self.fields(project), &save())) }
        }
    }
}

fn save() -> Markup {
    html! { button.save { "Save" } }
}

pub(super) fn tab(page: &ProjectPage, view: &PolicyView) -> Markup {
    let values = page.card.project.to_json();
    let project = FormFields(&values);
    let immutable = PolicyList {
        key: "immutableTags",
        noun: "rule",
        first_match: None,
        new: json!({ "preventMove": true, "preventDelete": true }),
        fields: &immutable_fields,
        sentences: |project, _| {
            project.immutable_tags.iter().map(immutable_tags_sentence).collect()
        },
    };
    let pulls = PolicyList {
        key: "pullPolicies",
        noun: "pull policy",
        first_match: Some("repositories"),
        new: json!({}),
        fields: &pull_policies::policy_fields,
        sentences: |project, _| project.pull_policies.iter().map(pull_policy_sentence).collect(),
    };
    html! {
        section.panel { h2 { (icon::PROJECT) "General" } (general(page, view, project)) }
        section.panel { h2 { (icon::CLOCK) "Retention" } (retention_part(page, view, project)) }
        section.panel {
            h2 { (icon::LOCK) "Immutable tags" }
            p.quiet { "These rules hold against everyone, administrators too. Pushing the same image again succeeds." }
            (immutable.editable(page, &view.file, ProjectAction::ManageImmutableTags, project))
        }
        section.panel {
            h2 { (icon::SHIELD) "Pull policies" }
            p.quiet { "The first policy that matches a repository applies, in addition to those of the configuration file." }
            (pulls.editable(page, &view.file, ProjectAction::ManagePullPolicies, project))
        }
        @if page.may_delete() { (deletion(page)) }
    }
}

fn general(page: &ProjectPage, view: &PolicyView, project: FormFields<'_>) -> Markup {
    let fields = html! {
        div.fields {
            (project.text("description", "Description", ""))
            @if page.may_administer { (project.text("quota", "Quota", "Such as 50GB; the default if empty. Only administrators set it")) }
        }
        (visibility_field(project, &page.limits, view.may_widen_visibility))
    };
    if !page.may_change(ProjectAction::ManageProject) {
        return read_only(&fields);
    }
    page.settings_form("general", &page.api()).with(&fields, &save())
}

fn retention_part(page: &ProjectPage, view: &PolicyView, project: FormFields<'_>) -> Markup {
    let list = PolicyList {
        key: "retention",
        noun: "retention policy",
        first_match: Some("repositories"),
        new: json!({ "deleteUntagged": true, "keepTags": [{ "mostRecentlyPushedCount": 10 }] }),
        fields: &retention::policy_fields,
        sentences: |project, origin| {
            project.retention.iter().map(|policy| retention_sentence(policy, origin)).collect()
        },
    };
    let (path, may_manage) = (page.api(), page.may_change(ProjectAction::ManageRetention));
    let form = page.settings_form(list.key, &path);
    let min_days = page.limits.min_retention.as_secs().div_ceil(86_400);
    let preview = html! {
        @if page.card.actions.contains(ProjectAction::Read) { button type="button" data-preview { "Preview" } }
    };
    let removal = html! {
        input type="hidden" name=(list.key) data-type="json" value="[]";
        button.danger { "Remove all policies" }
    };
    html! {
        p.quiet {
            "A policy lists the tags to keep, and deletes the others. The first policy that matches a repository applies. Immutable tags stay."
            @if min_days > 0 { " The configuration file protects images for " (min_days) " days." }
        }
        (list.saved(page, &view.file))
        @if may_manage && view.may_save_retention {
            (ApiForm { previews: true, ..form }.with(&list.fields(project), &html! { (preview) (save()) }))
            div.notice id="question" tabindex="-1" role="group" aria-label="Confirmation" hidden {
                p { strong { "Save these policies?" } " Check below what they would remove. They also apply to future images." }
                div.buttons { button.main form=(list.key) { "Save policies" } button type="button" data-cancel { "Cancel" } }
            }
        } @else {
            @if may_manage { p.quiet { "Saving a policy needs the permission to delete images, which you do not have here." } }
            div.buttons {
                (preview)
                @if may_manage && !page.card.project.retention.is_empty() {
                    (ApiForm { confirm: Some("Remove all retention policies of the project?"), ..form }.inline(&removal))
                }
            }
        }
        div id="preview" aria-live="polite" data-from={ (link::project(&page.card.project.name)) "/retention" } {}
    }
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
    let keep = html! {
        @if page.may_administer {
            (choice(
                "Delete it although it has images",
                "They stay in the registry, and only the configuration file decides who can use them",
                &html! { input type="checkbox" data-query="keepImages"; },
            ))
        }
    };
    let form = ApiForm {
        id: "delete-project",
        method: "DELETE",
        path: &page.api(),
        revision: Some(page.card.info.revision),
        confirm: Some(&question),
        next: Some("/projects"),
        ..ApiForm::default()
    };
    html! {
        section.panel {
            h2 { "Delete the project" }
            p.quiet { "This removes its members, robots and policies. It never deletes images" @if !page.may_administer { ", so delete those first" } "." }
            (form.with(&keep, &html! { button.danger { "Delete project" } }))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys of a schema at any depth, without their older names, and without `holdFor`, which
    /// the API refuses.
    fn keys(schema: &Value) -> Vec<&str> {
        let own = schema["properties"].as_object().into_iter().flatten();
        let own = own.filter(|(key, _)| !["repoNames", "holdFor"].contains(&key.as_str()));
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
