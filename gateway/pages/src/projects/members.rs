//! The members of a project, with their roles.

use maud::{Markup, html};
use serde_json::json;
use zot_projects::{ProjectAction, ProjectMember, ProjectRole};

use super::{ProjectPage, action_badges, patterns};
use crate::{
    fields::{ApiForm, FormFields, adding, field},
    icon, link,
};

/// The roles that members can have, and the changes that the reader's own permissions cover.
#[derive(Debug)]
pub struct MemberList {
    /// All roles.
    pub roles: Vec<ProjectRole>,
    /// The roles that the reader may grant.
    pub grantable: Vec<String>,
    /// The members that the reader may remove, each with the roles that it may get instead.
    pub changeable: Vec<(ProjectMember, Vec<String>)>,
}

pub(super) fn tab(page: &ProjectPage, list: &MemberList) -> Markup {
    let MemberList { roles, grantable, changeable } = list;
    let members = &page.card.project.members;
    let path = page.may_change(ProjectAction::ManageMembers).then(|| page.api() + "/members");
    html! {
        @if let Some(path) = &path { @if !grantable.is_empty() { (adding("Add member", &new_member(path, grantable))) } }
        (page.warnings("members"))
        @if members.is_empty() {
            div.empty { (icon::GROUP) p { "This project has no members. Only administrators manage it." } }
        } @else {
            div.wide {
                table.stack.members {
                    thead { tr { th { "Member" } th { "Applies to" } th { "Role" } } }
                    tbody {
                        @for (number, member) in members.iter().enumerate() {
                            @let roles = changeable.iter().find(|(it, _)| it == member).map(|(_, roles)| roles.as_slice());
                            (row(number, member, path.as_deref().zip(roles), &page.faults("members", number)))
                        }
                    }
                }
            }
        }
        details.more {
            summary { "What each role allows" }
            div.wide {
                table.values { tbody { @for role in roles { tr { th scope="row" { (role.name) } td.long { (action_badges(&role.actions)) } } } } }
            }
        }
    }
}

fn new_member(path: &str, roles: &[String]) -> Markup {
    let defaults = json!({ "role": roles.iter().find(|role| *role == "developer") });
    let fields = FormFields(&defaults);
    let names: Vec<(&str, &str)> =
        roles.iter().map(|role| (role.as_str(), role.as_str())).collect();
    let content = html! {
        div.fields {
            (field("Kind", "", &html! { select data-renames { option value="user" { "User" } option value="group" { "Group" } } }))
            (field("Name", "Users find their name and their groups on their account page", &html! { input name="user" data-renamed autocomplete="off" autocapitalize="none" required; }))
            (fields.select("role", "Role", &names))
            (fields.repositories())
        }
    };
    ApiForm { id: "new-member", method: "POST", path, done: "Member added", ..ApiForm::default() }
        .with(&content, &html! { button.main { "Add" } })
}

/// A member. If the reader may change it, `change` has the members' path in the API, and the roles
/// to choose from.
fn row(
    number: usize,
    member: &ProjectMember,
    change: Option<(&str, &[String])>,
    faults: &Markup,
) -> Markup {
    let (kind, icon) =
        if member.group.is_some() { ("group", icon::GROUP) } else { ("user", icon::USER) };
    let name = member.group.as_deref().or(member.user.as_deref()).unwrap_or_default();
    let controls = |path: &str, roles: &[String]| {
        let role = html! {
            input type="hidden" name=(kind) value=(name);
            input type="hidden" name="repositories" data-type="json" value=(json!(member.repositories).to_string());
            select name="role" aria-label={ "Role of " (name) } {
                @for role in roles { option selected[*role == member.role] { (role) } }
                @if !roles.contains(&member.role) { option selected { (member.role) } }
            }
            button.main.when-changed { "Save" }
        };
        let (id, removal) =
            (&format!("role-{number}-{}", link::encoded(name)), &format!("remove-{number}"));
        let question = format!("Remove {name}, with all roles in this project?");
        html! {
            div.buttons {
                (ApiForm { id, method: "POST", path, done: "Role changed", ..ApiForm::default() }.inline(&role))
                (ApiForm {
                    id: removal,
                    method: "DELETE",
                    path: &format!("{path}?{kind}={}", link::encoded(name)),
                    confirm: Some(&question),
                    done: "Member removed",
                    ..ApiForm::default()
                }.inline(&html! { button.danger aria-label={ "Remove " (name) } { "Remove" } }))
            }
        }
    };
    html! {
        tr {
            td.name { (icon) strong { (name) } @if member.group.is_some() { " " span.badge { "group" } } }
            td.long { (patterns(&member.repositories)) (faults) }
            @match change { Some((path, roles)) => td.controls { (controls(path, roles)) }, None => td { (member.role) } }
        }
    }
}
