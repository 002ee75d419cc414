//! The table of projects, and its orders.

use std::cmp::Ordering;

use maud::{Markup, html};
use zot_projects::{ProjectMember, ProjectRole};

use super::{ProjectCard, badges};
use crate::{
    format, link,
    usage::{DEFINITION, meter},
};

/// The owners that a row names. It counts the others.
const OWNERS_SHOWN: usize = 3;

/// A project in the list.
#[derive(Debug)]
pub struct ProjectRow {
    /// The project.
    pub card: ProjectCard,
    /// The number of its repositories that the reader can see, if that is known.
    pub repositories: Option<usize>,
    /// Whether the reader may see its usage and its quota.
    pub sees_usage: bool,
    /// Its stored bytes, if they are known.
    pub used_bytes: Option<u64>,
    /// Its quota, if it has one that the reader may see.
    pub limit_bytes: Option<u64>,
}

impl ProjectRow {
    /// The card has no members unless the reader may see them.
    fn owners(&self) -> impl Iterator<Item = &ProjectMember> {
        let members = self.card.project.members.iter();
        members.filter(|it| it.role == ProjectRole::OWNER && it.repositories.is_empty())
    }

    /// The used part of the quota, in millionths.
    fn share(&self) -> Option<u128> {
        Some(u128::from(self.used_bytes?) * 1_000_000 / u128::from(self.limit_bytes?.max(1)))
    }
}

fn name_of(member: &ProjectMember) -> &str {
    member.user.as_deref().or(member.group.as_deref()).unwrap_or_default()
}

/// A column by which projects can be sorted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProjectColumn {
    /// The name.
    Name,
    /// The first owner.
    Owner,
    /// The reader's role, so that the reader's own projects come first.
    Role,
    /// The number of repositories.
    Repositories,
    /// The stored bytes.
    Usage,
    /// The used part of the quota.
    Quota,
}

impl ProjectColumn {
    pub(super) const ALL: [Self; 6] =
        [Self::Name, Self::Owner, Self::Role, Self::Repositories, Self::Usage, Self::Quota];

    /// The column with a name in a query, or the default one.
    pub fn named(name: &str) -> Self {
        Self::ALL.into_iter().find(|column| column.as_str() == name).unwrap_or(Self::Role)
    }

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Owner => "owner",
            Self::Role => "role",
            Self::Repositories => "repositories",
            Self::Usage => "usage",
            Self::Quota => "quota",
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Name => "Project",
            Self::Owner => "Owner",
            Self::Role => "Your role",
            Self::Repositories => "Repositories",
            Self::Usage => "Usage",
            Self::Quota => "Quota",
        }
    }
}

/// The wanted part of the list of projects.
#[derive(Debug, Clone)]
pub struct ProjectQuery {
    /// A part of a name, a description or an owner's name.
    pub text: String,
    /// The column to sort by. Texts ascend, and numbers descend.
    pub column: ProjectColumn,
    /// Whether the order is the opposite one.
    pub is_reversed: bool,
    /// The number of projects to skip.
    pub offset: usize,
}

impl ProjectQuery {
    /// Removes the rows that do not have the text.
    pub fn filter(&self, rows: &mut Vec<ProjectRow>) {
        let text = self.text.trim().to_lowercase();
        rows.retain(|row| {
            let project = &row.card.project;
            let own = [project.name.as_str(), project.description.as_str()];
            let mut texts = own.into_iter().chain(row.owners().map(name_of));
            texts.any(|it| it.to_lowercase().contains(&text))
        });
    }

    /// Sorts rows. Those without a value come last in both directions, and equal ones by name.
    pub fn sort(&self, rows: &mut [ProjectRow]) {
        let owner = |row: &ProjectRow| row.owners().next().map(|it| name_of(it).to_lowercase());
        rows.sort_by(|one, other| {
            let names = (&one.card.project.name, &other.card.project.name);
            let order = match self.column {
                ProjectColumn::Name => self.compare(Some(names.0), Some(names.1)),
                ProjectColumn::Owner => self.compare(owner(one), owner(other)),
                ProjectColumn::Role => {
                    self.compare(one.card.roles.first(), other.card.roles.first())
                }
                ProjectColumn::Repositories => self.compare(one.repositories, other.repositories),
                ProjectColumn::Usage => self.compare(one.used_bytes, other.used_bytes),
                ProjectColumn::Quota => self.compare(one.share(), other.share()),
            };
            order.then_with(|| names.0.cmp(names.1))
        });
    }

    fn compare<T: Ord>(&self, one: Option<T>, other: Option<T>) -> Ordering {
        match (one, other) {
            (Some(one), Some(other)) if self.is_descending() => other.cmp(&one),
            (Some(one), Some(other)) => one.cmp(&other),
            (one, other) => one.is_none().cmp(&other.is_none()),
        }
    }

    fn is_descending(&self) -> bool {
        use ProjectColumn::{Quota, Repositories, Usage};
        matches!(self.column, Repositories | Usage | Quota) != self.is_reversed
    }

    /// The address of the same list from another project on.
    pub(super) fn link(&self, offset: usize) -> String {
        let mut query = vec![format!("sort={}", self.column.as_str())];
        query.extend(self.is_reversed.then(|| "reverse=on".to_owned()));
        query.extend(
            (!self.text.is_empty()).then(|| format!("search={}", link::encoded(&self.text))),
        );
        query.extend((offset > 0).then(|| format!("from={offset}")));
        format!("/projects?{}", query.join("&"))
    }
}

pub(super) fn table(wanted: &ProjectQuery, rows: &[ProjectRow]) -> Markup {
    let direction = if wanted.is_descending() { "descending" } else { "ascending" };
    html! {
        div.wide {
            table.stack.projects {
                thead {
                    tr {
                        @for column in ProjectColumn::ALL {
                            @let is_sorted = column == wanted.column;
                            @let next = ProjectQuery { column, is_reversed: is_sorted && !wanted.is_reversed, ..wanted.clone() };
                            th aria-sort=[is_sorted.then_some(direction)] { a href=(next.link(0)) { (column.label()) } }
                        }
                    }
                }
                tbody { @for project in rows { (row(project)) } }
            }
        }
    }
}

fn row(row: &ProjectRow) -> Markup {
    let ProjectCard { project, roles, sees_settings, .. } = &row.card;
    let owners = row.owners().count();
    html! {
        tr {
            td.name {
                a href=(link::project(&project.name)) { (project.name) } (badges(&row.card))
                @if !project.description.is_empty() { p.quiet { (project.description) } }
            }
            td.long.short {
                @for (number, owner) in row.owners().take(OWNERS_SHOWN).enumerate() {
                    @if number == 0 { span.narrow-only { "owned by " } } @else { ", " }
                    (name_of(owner)) @if owner.group.is_some() { " (group)" }
                }
                @if owners > OWNERS_SHOWN { " and " (owners - OWNERS_SHOWN) " more" }
                @if owners == 0 && *sees_settings { span.quiet { "no owner" } }
            }
            td.long.short { @if !roles.is_empty() { span.narrow-only { "your role: " } (roles.join(", ")) } }
            td {
                @if let Some(count) = row.repositories {
                    (format::number(count as u64)) span.narrow-only { @if count == 1 { " repository" } @else { " repositories" } }
                }
            }
            td title=(DEFINITION) {
                @if let Some(used) = row.used_bytes { (format::size(used)) span.narrow-only { " used" } }
                @else if row.sees_usage { span.quiet { span.narrow-only { "usage " } "unknown" } }
            }
            td {
                @if let Some(limit) = row.limit_bytes {
                    span.narrow-only { "quota " } span.limit { (format::size(limit)) }
                    @if let Some(used) = row.used_bytes { " " (meter(used, limit, "Used part of the quota")) }
                } @else if row.sees_usage { span.quiet { "no quota" } }
            }
        }
    }
}
