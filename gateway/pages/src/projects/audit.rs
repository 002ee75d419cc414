//! The audit log of one project, or of all.

use maud::{Markup, html};
use zot_projects::AuditPage;

use crate::{fields::field, format, frame::PageFrame, icon, link};

/// The first parts of the actions, each with its label.
const KINDS: [(&str, &str); 8] = [
    ("project", "Project"),
    ("member", "Members"),
    ("robot", "Robots"),
    ("retention", "Retention"),
    ("immutableTags", "Immutable tags"),
    ("pullPolicies", "Pull policies"),
    ("webhook", "Webhooks"),
    ("role", "Roles"),
];

/// The filter of the audit log, as the user typed it. Empty fields match everything.
#[derive(Debug, Default)]
pub struct AuditFilter {
    /// The project, in the log of all projects.
    pub project: String,
    /// The user or robot who made a change.
    pub actor: String,
    /// The action, or its first part.
    pub action: String,
    /// The first day.
    pub since: String,
    /// The last day.
    pub until: String,
}

/// A result page of the audit log.
#[derive(Debug)]
pub struct AuditView {
    /// The filter.
    pub filter: AuditFilter,
    /// The entries, or what is wrong with the filter.
    pub found: Result<AuditPage, String>,
    /// Whether there are newer entries.
    pub has_newer: bool,
}

/// The page with the audit log of all projects.
pub fn audit_log(frame: &PageFrame, view: &AuditView) -> String {
    let content = html! {
        h1 { "Audit log" }
        p.quiet { "Every change to projects, members, robots, policies, webhooks and roles." }
        (entries(frame, None, view))
    };
    frame.page("Audit log", &content)
}

/// The filter and the entries of a project, or of all.
pub(super) fn entries(frame: &PageFrame, project: Option<&str>, view: &AuditView) -> Markup {
    let AuditFilter { project: wanted, actor, action, since, until } = &view.filter;
    let path = project.map(link::project).unwrap_or_default() + "/audit";
    let pairs = [
        ("project", wanted),
        ("actor", actor),
        ("action", action),
        ("since", since),
        ("until", until),
    ];
    let query: Vec<String> =
        pairs.iter().map(|(name, value)| format!("{name}={}", link::encoded(value))).collect();
    let first = format!("{path}?{}", query.join("&"));
    let kinds = html! {
        select name="action" {
            option value="" { "any setting" }
            @if project.is_some() { option value="image" selected[action == "image"] { "Images (pushes and deletions)" } }
            @for (kind, text) in KINDS {
                @if project.is_none() || kind != "role" { option value=(kind) selected[kind == action] { (text) } }
            }
        }
    };
    html! {
        form.fields.numbers.search action=(path) {
            @if project.is_none() { (field("Project", "", &html! { input name="project" value=(wanted); })) }
            (field("User", "", &html! { input name="actor" value=(actor); }))
            (field("Change to", "", &kinds))
            (field("From", "", &html! { input type="date" name="since" value=(since); }))
            (field("To", "", &html! { input type="date" name="until" value=(until); }))
            button { "Apply" }
        }
        @match &view.found {
            Err(reason) => p.error role="alert" { (format::message(reason)) },
            Ok(found) => {
                @if !found.entries.is_empty() { (table(frame, found, project.is_none())) }
                @else { div.empty { (icon::AUDIT) p { "No entries match" @if found.next.is_some() { " among the recent ones" } "." } } }
                nav.pager aria-label="Pagination" {
                    @if view.has_newer { a href=(first) { "← Newest" } }
                    @if let Some(next) = found.next { a rel="next" href={ (first) "&cursor=" (next) } { "Older →" } }
                }
            }
        }
    }
}

fn table(frame: &PageFrame, found: &AuditPage, has_projects: bool) -> Markup {
    html! {
        div.wide {
            table.stack {
                thead { tr { th { "Change" } th { "Details" } @if has_projects { th { "Project" } } th { "User" } th { "When" } } }
                tbody {
                    @for entry in &found.entries {
                        tr {
                            td.name { span.badge { (entry.action) } " " (entry.target) }
                            td.long { (entry.detail) }
                            @if has_projects { td.long.short { @if !entry.project.is_empty() { a href=(link::project(&entry.project)) { (entry.project) } } } }
                            td.long.short { @if entry.actor.is_empty() { "the registry" } @else { (entry.actor) } }
                            td { (format::ago(format::utc_ms(entry.time), frame.now_unix_ms)) }
                        }
                    }
                }
            }
        }
    }
}
