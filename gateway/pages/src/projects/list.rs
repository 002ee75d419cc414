//! The list of projects, and the form for a new one.

use maud::{Markup, html};
use serde_json::json;
use zot_projects::ProjectLimits;
use zot_search::{BrowseQuery, PagedList};

use super::{ProjectCard, badges, visibility_field};
use crate::{
    fields::{ApiForm, FormFields, adding, choice, field},
    format,
    frame::{PageFrame, pager},
    icon, link,
};

/// The projects that the reader can see.
#[derive(Debug)]
pub struct ProjectList {
    /// The search among them.
    pub wanted: BrowseQuery,
    /// The results, each with the number of repositories that the reader can see, if
    /// that is known.
    pub found: PagedList<(ProjectCard, Option<usize>)>,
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
                label { "Filter " input type="search" name="search" value=(wanted.text) placeholder="name or description"; }
                button { "Apply" }
            }
            @if found.total == 0 { p { "No projects match." } }
            ul.cards.tiles {
                @for (card, repositories) in &found.entries {
                    li {
                        a.name href=(link::project(&card.project.name)) { (card.project.name) } (badges(card))
                        @if !card.project.description.is_empty() { p { (card.project.description) } }
                        p.quiet {
                            @match repositories { Some(count) => (format::count(*count as u64, "repository", "repositories")), None => "repositories not counted yet" }
                            @if card.sees_settings { " · " (format::count(card.project.members.len() as u64, "member", "members")) }
                            @if !card.roles.is_empty() { " · your role: " (card.roles.join(", ")) }
                        }
                    }
                }
            }
            (pager("/projects", wanted, found.entries.len(), found.total, ("project", "projects")))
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
        (visibility_field(fields, &list.limits))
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
