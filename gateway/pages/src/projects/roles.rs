//! The roles, which administrators define.

use std::sync::Arc;

use maud::{Markup, html};
use serde_json::json;
use zot_config::JsonForm as _;
use zot_projects::{ProjectAction, RecordSource, RoleEntry};

use super::{action_badges, action_fields};
use crate::{
    fields::{ApiForm, FormFields, adding},
    frame::PageFrame,
};

/// The page with all roles.
pub fn roles(frame: &PageFrame, roles: &[Arc<RoleEntry>], may_administer: bool) -> String {
    let new = ApiForm {
        id: "new-role",
        method: "POST",
        path: "roles",
        done: "Role created",
        ..ApiForm::default()
    };
    let content = html! {
        h1 { "Roles" }
        p.quiet { "A role is a named list of actions. Owners give roles to the members of their projects." }
        @if may_administer {
            (adding("New role", &new.with(&role_fields(FormFields(&json!({}))), &html! { button.main { "Create role" } })))
        }
        @for entry in roles {
            @let denied: Vec<ProjectAction> = entry.role.actions.iter().copied().filter(|action| !entry.actions.contains(*action)).collect();
            section.panel id={ "role-" (entry.role.name) } {
                h2 {
                    (entry.role.name)
                    @match entry.info.source {
                        RecordSource::BuiltIn => { " " span.badge { "built in" } }
                        RecordSource::File => { " " span.badge { "from the configuration file" } }
                        RecordSource::Api => {}
                    }
                }
                @if !entry.role.description.is_empty() { p.quiet { (entry.role.description) } }
                p { (action_badges(&entry.actions.iter().collect::<Vec<_>>())) }
                @if !denied.is_empty() { p.quiet { "The configuration file denies: " (action_badges(&denied)) } }
                @if may_administer && entry.info.source == RecordSource::Api { (changes(entry)) }
            }
        }
    };
    frame.page("Roles", &content)
}

fn role_fields(fields: FormFields<'_>) -> Markup {
    html! {
        div.fields {
            @if fields.0["name"].is_null() { (fields.required("name", "Name", "Such as releaser")) }
            (fields.text("description", "Description", ""))
        }
        (action_fields(fields, "Repositories", &ProjectAction::is_on_repository))
        (action_fields(fields, "Project", &|action| !action.is_on_repository()))
    }
}

fn changes(entry: &RoleEntry) -> Markup {
    let (name, revision) = (&entry.role.name, Some(entry.info.revision));
    let (path, question) = (&format!("roles/{name}"), format!("Delete the role {name}?"));
    html! {
        div.buttons.drawers {
            details {
                summary.button { "Edit" }
                (ApiForm { id: &format!("edit-{name}"), method: "PATCH", path, revision, done: "Saved", ..ApiForm::default() }
                    .with(&role_fields(FormFields(&entry.role.to_json())), &html! { button.save { "Save" } }))
            }
            (ApiForm { id: &format!("delete-{name}"), method: "DELETE", path, revision, confirm: Some(&question), done: "Role deleted", ..ApiForm::default() }
                .inline(&html! { button.danger { "Delete" } }))
        }
    }
}
