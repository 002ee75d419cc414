//! Projects: their list, the tabs of one, roles, and the audit log.

mod audit;
mod fault_words;
mod list;
mod members;
mod policies;
mod pull_policies;
mod retention;
mod robots;
mod roles;
mod table;
mod webhooks;

use maud::{Markup, html};
use zot_config::{KeyPath, rule_analysis::RuleFault};
use zot_contract::QuotaStatus;
use zot_projects::{
    Project, ProjectAction, ProjectActions, ProjectLimits, ProjectVisibility, RecordInfo,
    RecordSource,
};
use zot_search::{BrowseQuery, PagedList, RepositoryView};

use self::fault_words::in_form_words;
pub use self::{
    audit::{AuditFilter, AuditView, audit_log},
    list::{ProjectList, project_list},
    members::MemberList,
    policies::PolicyView,
    retention::retention_preview,
    robots::RobotCard,
    roles::roles,
    table::{ProjectColumn, ProjectQuery, ProjectRow},
    webhooks::WebhookState,
};
use crate::{
    explore::{push_first, rows},
    fields::{ApiForm, FieldChoice, FormFields},
    format,
    frame::{PageFrame, pager},
    icon, link,
    usage::usage,
};

/// A project as the reader sees it.
#[derive(Debug)]
pub struct ProjectCard {
    /// Its settings, without secrets.
    pub project: Project,
    /// Its origin and its revision.
    pub info: RecordInfo,
    /// Its visibility within the file's limit.
    pub visibility: ProjectVisibility,
    /// The reader's actions in the whole project.
    pub actions: ProjectActions,
    /// Whether the reader sees members, robots, policies and webhooks.
    pub sees_settings: bool,
    /// The reader's roles.
    pub roles: Vec<String>,
    /// The settings that do not work as they read. Each text begins with a key and a colon.
    pub warnings: Vec<String>,
}

/// The content of a project's tab.
#[derive(Debug)]
pub enum ProjectTab {
    /// Its repositories.
    Repositories {
        /// The search among them.
        wanted: BrowseQuery,
        /// The results.
        found: PagedList<RepositoryView>,
        /// Whether the reader may push new ones.
        may_push: bool,
    },
    /// The members.
    Members(MemberList),
    /// The robots, and the issuers whose identity tokens they may use.
    Robots(Vec<RobotCard>, Vec<String>),
    /// The policies.
    Policies(PolicyView),
    /// The state of each webhook.
    Webhooks(Vec<WebhookState>),
    /// The audit log.
    Audit(AuditView),
}

/// A tab of a project.
#[derive(Debug)]
pub struct ProjectPage {
    /// The project.
    pub card: ProjectCard,
    /// Its stored bytes, if they are known.
    pub usage: Option<QuotaStatus>,
    /// The limits in the configuration file.
    pub limits: ProjectLimits,
    /// Whether the reader may make administrative changes.
    pub may_administer: bool,
    /// The actions that the reader may grant, at least on some repositories.
    pub grantable: ProjectActions,
    /// Its stored rules that cannot mean what they say.
    pub faults: Vec<RuleFault>,
    /// The tab.
    pub tab: ProjectTab,
}

impl ProjectPage {
    /// The project's path in the HTTP API.
    fn api(&self) -> String {
        format!("projects/{}", link::encoded(&self.card.project.name))
    }

    /// Whether the reader may change the settings that an action covers.
    fn may_change(&self, action: ProjectAction) -> bool {
        let info = &self.card.info;
        info.source == RecordSource::Api
            && !info.is_placeholder
            && self.card.actions.contains(action)
    }

    /// Whether the reader may delete the project. That also works for one that is lost.
    fn may_delete(&self) -> bool {
        self.card.info.source == RecordSource::Api
            && self.card.actions.contains(ProjectAction::ManageProject)
    }

    /// A form for some keys of the project.
    fn settings_form<'f>(&self, id: &'f str, path: &'f str) -> ApiForm<'f> {
        let revision = Some(self.card.info.revision);
        ApiForm { id, method: "PATCH", path, revision, done: "Saved", ..ApiForm::default() }
    }

    /// The warnings about a key of the project.
    fn warnings(&self, key: &str) -> Markup {
        let texts = self.card.warnings.iter();
        let texts = texts.filter_map(|text| text.strip_prefix(key)?.strip_prefix(": "));
        html! { @for text in texts { (format::warning(text)) } }
    }

    /// The faults of an entry in one of the project's lists, with their corrections.
    fn faults(&self, key: &str, index: usize) -> Markup {
        let entry = KeyPath::of(key).index(index);
        let faults = self.faults.iter().filter(|fault| fault.path.is_within(&entry));
        html! { @for fault in faults { (format::warning(&in_form_words(fault.path.as_str(), &fault.message))) } }
    }
}

/// The page of a project.
pub fn project(frame: &PageFrame, page: &ProjectPage) -> String {
    let ProjectCard { project, info, actions, sees_settings, .. } = &page.card;
    let (shown, tab) = match &page.tab {
        ProjectTab::Repositories { wanted, found, may_push } => {
            ("", repositories(frame, &project.name, wanted, found, *may_push))
        }
        ProjectTab::Members(list) => ("/members", members::tab(page, list)),
        ProjectTab::Robots(robots, issuers) => {
            ("/robots", robots::tab(frame, page, robots, issuers))
        }
        ProjectTab::Policies(view) => ("/policies", policies::tab(page, view)),
        ProjectTab::Webhooks(states) => ("/webhooks", webhooks::tab(frame, page, states)),
        ProjectTab::Audit(view) => ("/audit", audit::entries(frame, Some(&project.name), view)),
    };
    let tabs = [
        ("", "Repositories", icon::REPOSITORY, true),
        ("/members", "Members", icon::GROUP, *sees_settings),
        ("/robots", "Robots", icon::ROBOT, *sees_settings),
        ("/policies", "Policies", icon::SHIELD, *sees_settings),
        ("/webhooks", "Webhooks", icon::WEBHOOK, *sees_settings),
        ("/audit", "Audit log", icon::AUDIT, actions.contains(ProjectAction::ViewAuditLog)),
    ];
    let content = html! {
        nav.path aria-label="Breadcrumb" { a href="/projects" { "Projects" } " /" }
        div.heading {
            div {
                h1 { (project.name) (badges(&page.card)) }
                @if !project.description.is_empty() { p.quiet { (project.description) } }
            }
            @if let Some(quota) = &page.usage { (usage(quota)) }
        }
        nav.tabs aria-label="Project" {
            @for (path, text, icon, is_shown) in tabs {
                @if is_shown { a href={ (link::project(&project.name)) (path) } aria-current=[(path == shown).then_some("page")] { (icon) (text) } }
            }
        }
        @if info.source == RecordSource::File && matches!(shown, "/members" | "/policies" | "/webhooks") {
            p.notice { "The configuration file defines this project, so these settings are read-only." }
        }
        (tab)
    };
    frame.page(&project.name, &content)
}

fn repositories(
    frame: &PageFrame,
    name: &str,
    wanted: &BrowseQuery,
    found: &PagedList<RepositoryView>,
    may_push: bool,
) -> Markup {
    let (path, prefix) = (link::project(name), format!("{name}/"));
    html! {
        @if found.total == 0 && wanted.text.is_empty() { (push_first(frame, may_push.then_some(prefix.as_str()))) }
        @else {
            form.filters action=(path) {
                label { "Filter " input type="search" name="search" value=(wanted.text) placeholder="name or description"; }
                button { "Apply" }
            }
            @if found.total == 0 { p { "No repositories match." } }
            (rows(&found.entries, frame))
            (pager(&path, wanted, found.entries.len(), found.total, ("repository", "repositories")))
        }
    }
}

fn badges(card: &ProjectCard) -> Markup {
    let icon = match card.visibility {
        ProjectVisibility::Private => icon::LOCK,
        ProjectVisibility::Internal => icon::GROUP,
        ProjectVisibility::Public => icon::GLOBE,
    };
    html! {
        " " span.badge.doubtful[card.visibility == ProjectVisibility::Public] { (icon) (card.visibility.as_str()) }
        @if card.project.personal_of.is_some() { " " span.badge { "personal" } }
        @if card.info.is_placeholder { " " span.badge.removed { "lost" } }
        @if card.info.source == RecordSource::File { " " span.badge { "from the configuration file" } }
    }
}

/// The field for the visibility, with the present value, and those up to the file's limit that the
/// reader may choose.
fn visibility_field(fields: FormFields<'_>, limits: &ProjectLimits, may_widen: bool) -> Markup {
    let all = [
        (ProjectVisibility::Private, "Private", "Only members and robots pull"),
        (ProjectVisibility::Internal, "Internal", "Everyone who logs in pulls"),
        (ProjectVisibility::Public, "Public", "Anyone pulls, without a login"),
    ];
    let mut values = all.iter().map(|(value, ..)| *value);
    let present = values.find(|value| fields.0["visibility"] == value.as_str());
    let allowed = all.into_iter().filter(|(value, ..)| {
        Some(*value) == present
            || *value <= limits.max_visibility && (may_widen || Some(*value) < present)
    });
    let choices: Vec<FieldChoice<'_>> =
        allowed.map(|(value, text, hint)| (value.as_str(), text, hint)).collect();
    html! {
        (fields.radios("visibility", "Visibility", &choices))
        @if limits.max_visibility < ProjectVisibility::Public {
            p.quiet { "The configuration file allows no project to be more than " (limits.max_visibility.as_str()) "." }
        }
    }
}

/// The checkboxes for the actions that `admits` selects.
fn action_fields(
    fields: FormFields<'_>,
    label: &str,
    admits: &dyn Fn(ProjectAction) -> bool,
) -> Markup {
    let admitted = ProjectAction::ALL.into_iter().filter(|action| admits(*action));
    let choices: Vec<FieldChoice<'_>> =
        admitted.map(|action| (action.as_str(), action_label(action), "")).collect();
    if choices.is_empty() {
        html! {}
    } else {
        fields.set("actions", label, &choices)
    }
}

fn action_label(action: ProjectAction) -> &'static str {
    match action {
        ProjectAction::Read => "Pull",
        ProjectAction::Create => "Push new tags",
        ProjectAction::Update => "Move tags",
        ProjectAction::Delete => "Delete images",
        ProjectAction::ReadUnsigned => "Pull unsigned images",
        ProjectAction::ReadVulnerable => "Pull vulnerable images",
        ProjectAction::ReportUse => "Report images in use",
        ProjectAction::ViewSettings => "View settings",
        ProjectAction::ViewAuditLog => "View the audit log",
        ProjectAction::ViewWorkloads => "View workloads",
        ProjectAction::ManageMembers => "Manage members",
        ProjectAction::ManageRobots => "Manage robots",
        ProjectAction::ManageRetention => "Manage retention",
        ProjectAction::ManageImmutableTags => "Manage immutable tags",
        ProjectAction::ManagePullPolicies => "Manage pull policies",
        ProjectAction::ManageWebhooks => "Manage webhooks",
        ProjectAction::ManageProject => "Manage the project",
    }
}

fn action_badges(actions: &[ProjectAction]) -> Markup {
    html! { @for action in actions { span.badge title=(action.as_str()) { (action_label(*action)) } " " } }
}

/// The patterns of a grant or a filter.
fn patterns(patterns: &[String]) -> Markup {
    html! { @if patterns.is_empty() { "all repositories" } @else { code { (patterns.join(" ")) } } }
}
