//! The list of projects, and the form for a new one.

use maud::{Markup, html};
use serde_json::json;
use zot_projects::ProjectLimits;
use zot_search::PagedList;

use super::{
    table::{ProjectColumn, ProjectQuery, ProjectRow, table},
    visibility_field,
};
use crate::{
    fields::{ApiForm, FormFields, adding, choice, field},
    frame::{PageFrame, pager_with},
    icon,
};

/// The projects that the reader can see.
#[derive(Debug)]
pub struct ProjectList {
    /// The search among them.
    pub wanted: ProjectQuery,
    /// The results.
    pub found: PagedList<ProjectRow>,
    /// Whether the reader may create a project.
    pub may_create: bool,
    /// Whether the reader may make administrative changes.
    pub may_administer: bool,
    /// The name of the reader's personal namespace, if it does not exist yet.
    pub personal_namespace: Option<String>,
    /// The limits in the configuration file.
    pub limits: ProjectLimits,
}

/// The page with the list of projects.
pub fn project_list(frame: &PageFrame, list: &ProjectList) -> String {
    let ProjectList { wanted, found, .. } = list;
    let is_empty = found.total == 0 && wanted.text.is_empty();
    let content = html! {
        h1 { "Projects" }
        p.quiet { "A project owns the repositories whose names begin with its name, and has its own members, robots and policies." }
        @if list.may_create { (adding("New project", &new_project(list))) }
        @if let Some(name) = &list.personal_namespace { (personal(name)) }
        @if is_empty {
            div.empty { (icon::PROJECT) p { "There are no projects that you can see." @if !list.may_create { " Ask an owner to add you to one." } } }
        } @else {
            form.filters action="/projects" {
                label { "Filter " input type="search" name="search" value=(wanted.text) placeholder="name, description or owner"; }
                // A narrow window does not show the table's head.
                label.narrow-only {
                    "Sort by "
                    select name="sort" {
                        @for column in ProjectColumn::ALL { option value=(column.as_str()) selected[column == wanted.column] { (column.label()) } }
                    }
                }
                label.narrow-only { input type="checkbox" name="reverse" checked[wanted.is_reversed]; " Reverse" }
                button { "Apply" }
            }
            @if found.entries.is_empty() { p { "No projects match." } } @else { (table(wanted, &found.entries)) }
            (pager_with(&|offset| wanted.link(offset), wanted.offset..wanted.offset + found.entries.len(), found.total, ("project", "projects")))
        }
    };
    frame.page("Projects", &content)
}

fn creation(id: &str) -> ApiForm<'_> {
    ApiForm {
        id,
        method: "POST",
        path: "projects",
        next: Some("/projects/{name}"),
        ..ApiForm::default()
    }
}

fn new_project(list: &ProjectList) -> Markup {
    let defaults = json!({ "visibility": "private" });
    let fields = FormFields(&defaults);
    let content = html! {
        div.fields {
            (fields.required("name", "Name", "The beginning of its repositories' names, such as team-a"))
            (fields.text("description", "Description", ""))
            @if list.may_administer {
                (field("Owner", "The user who manages it", &html! { input name="members" data-type="owner" autocomplete="off" autocapitalize="none"; }))
                (fields.text("quota", "Quota", "Such as 50GB; the default if empty"))
            }
        }
        (visibility_field(fields, &list.limits, true))
        @if list.may_administer {
            (choice("Adopt existing repositories", "If some have this name, the project's members and policies apply to them", &html! { input type="checkbox" data-query="adopt"; }))
        }
    };
    creation("new-project").with(&content, &html! { button.main { "Create project" } })
}

fn personal(name: &str) -> Markup {
    let controls = html! {
        input type="hidden" name="name" value=(name);
        span { "You can have a personal namespace, " code { (name) "/" } }
        button { "Create it" }
    };
    html! { div.buttons { (creation("personal").inline(&controls)) } }
}
