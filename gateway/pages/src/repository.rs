//! A repository with its tags.

use maud::{Markup, html};
use zot_search::{BrowseOrder, BrowseQuery, ImageView, RepositoryTags, RepositoryView, TagGroup};

use crate::{
    commands::commands,
    explore::sortings,
    format,
    frame::{PageFrame, pager},
    history::{TagHistory, by, earlier, just_deleted},
    link,
    markdown::{beginning, is_link, is_longer, markdown},
    vulnerabilities::badge,
};

/// The tags of an image that are shown. Others are on its own page.
const TAGS_SHOWN: usize = 8;

/// The orders of tags.
const ORDERS: [(BrowseOrder, &str); 4] = [
    (BrowseOrder::Relevance, "version"),
    (BrowseOrder::Updated, "newest"),
    (BrowseOrder::Name, "name"),
    (BrowseOrder::Pulls, "pulls"),
];

/// A repository with what is known about it.
#[derive(Debug)]
pub struct RepositoryPage<'a> {
    /// The repository with the tags that were found.
    pub found: &'a RepositoryTags,
    /// The search among its tags.
    pub wanted: &'a BrowseQuery,
    /// The earlier values of its tags.
    pub history: TagHistory,
    /// A description in Markdown, if one is attached to the main image. Otherwise its annotation
    /// is shown.
    pub readme: Option<String>,
}

/// The page of a repository.
pub fn repository(frame: &PageFrame, page: &RepositoryPage<'_>) -> String {
    let RepositoryPage { found, wanted, history, readme } = page;
    let view = &found.repository;
    let (name, path) = (view.name.as_str(), link::repository(view.name.as_str()));
    let content = html! {
        (just_deleted(name, history))
        (head(frame, view))
        @if let Some(main) = &view.main { (commands(frame, name, main, view.kind)) }
        h2 id="tags" { "Tags" }
        (groups(&path, wanted, found))
        form.filters action=(path) {
            label { "Filter " input type="search" name="search" value=(wanted.text) placeholder="tag, label, commit or CVE"; }
            label { "Sort by " (sortings(&ORDERS, wanted.sorting)) }
            @if wanted.group != TagGroup::All { input type="hidden" name="show" value=(link::group(wanted.group)); }
            button { "Apply" }
        }
        @if found.images.entries.is_empty() {
            p { @if view.tags == 0 { "This repository has no tags." } @else { "No tags match." } }
        } @else {
            (tags(frame, &path, name, &found.images.entries))
            (pager(&path, wanted, found.images.entries.len(), found.images.total))
        }
        @if let Some(text) = readme.as_ref().or(Some(&view.description).filter(|text| is_longer(text))) {
            h2 id="description" { "Description" }
            div.text { (markdown(text)) }
        }
        (earlier(frame, name, history))
    };
    frame.page(name, &content)
}

fn head(frame: &PageFrame, view: &RepositoryView) -> Markup {
    let name = view.name.as_str();
    let links = [("Source", &view.source), ("Documentation", &view.documentation)];
    html! {
        (link::parts_of(name))
        h1 {
            (name)
            (format::kind(view.kind))
            (format::signatures(&view.signatures))
        }
        @if !view.description.is_empty() { p { (beginning(&view.description)) } }
        p.quiet {
            (format::size(view.size)) " · " (format::count(view.tags as u64, "tag", "tags"))
            @if view.updated_unix_ms > 0 { " · changed " (format::ago(view.updated_unix_ms, frame.now_unix_ms)) }
            " · " (format::count(view.pulls, "pull", "pulls"))
            @if view.stars > 0 { " · " (view.stars) " ★" }
            @for (text, address) in links {
                @if is_link(address) { " · " a href=(address) rel="noreferrer" { (text) } }
            }
        }
        @if frame.user.is_some() {
            p.actions {
                button data-preference="toggleStar" data-repository=(name) aria-pressed=(view.is_starred) hidden { @if view.is_starred { "★ Starred" } @else { "☆ Star" } }
                button data-preference="toggleBookmark" data-repository=(name) aria-pressed=(view.is_bookmarked) hidden { @if view.is_bookmarked { "Bookmarked" } @else { "Bookmark" } }
            }
        }
    }
}

/// Links to the releases and to the builds of branches, if there are both.
fn groups(path: &str, wanted: &BrowseQuery, found: &RepositoryTags) -> Markup {
    let groups = [
        (TagGroup::All, "All", found.releases + found.builds),
        (TagGroup::Releases, "Releases", found.releases),
        (TagGroup::Builds, "Branches and builds", found.builds),
    ];
    html! {
        @if found.releases > 0 && found.builds > 0 {
            nav.chips aria-label="Kinds of tags" {
                @for (group, text, count) in groups {
                    @let part = BrowseQuery { group, ..wanted.clone() };
                    a href={ (link::part(path, &part, 0)) "#tags" } aria-current=[(group == wanted.group).then_some("page")] {
                        (text) " " span.quiet { (format::number(count as u64)) }
                    }
                }
            }
        }
    }
}

/// The table of tags. Users select some to compare or delete them.
fn tags(frame: &PageFrame, path: &str, name: &str, images: &[ImageView]) -> Markup {
    html! {
        form.selection action=(path) data-repository=(name) {
            div.wide {
                table.stack {
                    thead { tr { th { span.unseen { "Select" } } th { "Tag" } th { "Pushed" } th { "Size" } th { "Platforms" } th { "Pulls" } th { "Digest" } } }
                    tbody { @for image in images { (row(frame, name, image)) } }
                }
            }
            div.chosen role="group" aria-label="Selected tags" {
                button name="compare" value="on" { "Compare" }
                button.danger type="button" data-delete-selected hidden { "Delete" }
            }
        }
    }
}

fn row(frame: &PageFrame, name: &str, image: &ImageView) -> Markup {
    html! {
        tr {
            td.pick { input type="checkbox" name="tag" value=(image.tag) data-tags=(image.deletable.join(" ")) aria-label={ "Select " (image.tags.join(", ")) }; }
            td.name {
                @for tag in image.tags.iter().take(TAGS_SHOWN) { a href=(link::image(name, tag)) { (tag) } " " }
                @if image.tags.len() > TAGS_SHOWN { span.quiet { "and " (image.tags.len() - TAGS_SHOWN) " more " } }
                (format::signatures(&image.signatures))
                (badge(image.vulnerabilities))
            }
            td { (format::ago(image.pushed_unix_ms, frame.now_unix_ms)) (by(&image.pushed_by)) }
            td { (format::size(image.size)) }
            td { (image.platforms.join(", ")) }
            td { (format::number(image.pulls)) span.narrow-only { @if image.pulls == 1 { " pull" } @else { " pulls" } } }
            td { code title=(image.digest) { (format::short(&image.digest)) } }
        }
    }
}
