//! A repository with its tags.

use maud::{Markup, html};
use zot_contract::{ListPage, QuotaStatus, TaggedImage};
use zot_search::{
    BrowseOrder, BrowseQuery, ImageView, PullVerdict, RepositoryTags, RepositoryView, TagGroup,
};

use crate::{
    commands::commands,
    explore::sortings,
    format,
    frame::{PageFrame, pager},
    history::{TagHistory, by, earlier, just_deleted},
    link,
    markdown::{beginning, is_link, is_longer, markdown},
    tag_policies::{TagPolicies, blocked, blocked_banner, retention},
    usage::usage,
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
    /// Whether a pull policy refuses the main image, whose pull command is shown.
    pub main_verdict: Option<PullVerdict>,
    /// A description in Markdown, if one is attached to the main image. Otherwise its annotation
    /// is shown.
    pub readme: Option<String>,
    /// The policies' effect on the tags that were found.
    pub policies: TagPolicies,
    /// Whether the reader can request a retention preview.
    pub offers_retention: bool,
    /// The quotas that limit the repository.
    pub quotas: Vec<QuotaStatus>,
    /// Its first manifests, if it has no tags.
    pub untagged: Option<ListPage<TaggedImage>>,
}

/// The page of a repository.
pub fn repository(frame: &PageFrame, page: &RepositoryPage<'_>) -> String {
    let RepositoryPage { found, wanted, history, readme, policies, quotas, .. } = page;
    let view = &found.repository;
    let (name, path) = (view.name.as_str(), link::repository(view.name.as_str()));
    let content = html! {
        (just_deleted(name, history))
        (link::parts_of(name, frame.project.as_deref()))
        div.heading { div { (head(frame, view)) } @for quota in quotas { (usage(quota)) } }
        @if let Some(tag) = &view.main {
            @if let Some(PullVerdict::Blocked(reason)) = &page.main_verdict { (blocked_banner(tag, std::slice::from_ref(reason))) }
            (commands(frame, name, tag, view.kind))
        }
        @if let Some(text) = readme.as_ref().or(Some(&view.description).filter(|text| is_longer(text))) {
            h2 id="description" { "Description" }
            div.text.readme tabindex="0" { (markdown(text)) }
        }
        h2 id="tags" { "Tags" }
        (groups(&path, wanted, found))
        @if view.tags > 0 {
            form.filters action={ (path) "#tags" } {
                label { "Filter " input type="search" name="search" value=(wanted.text) placeholder="tag, label, commit or CVE"; }
                label { "Sort by " (sortings(&ORDERS, wanted.sorting)) }
                @if wanted.group != TagGroup::All { input type="hidden" name="show" value=(link::group(wanted.group)); }
                button { "Apply" }
            }
        }
        @if found.images.entries.is_empty() {
            p { @if view.tags == 0 { "This repository has no tags." } @else { "No tags match." } }
        } @else {
            (tags(frame, &path, &found.images.entries, page))
            (pager(&path, wanted, found.images.entries.len(), found.images.total, ("image", "images")))
        }
        @if let Some(images) = page.untagged.as_ref().filter(|images| !images.entries.is_empty()) { (untagged(frame, name, images)) }
        @if let Some(preview) = &policies.retention { (retention(frame, name, preview)) }
        @else if page.offers_retention { p { a href={ (path) "?retention=on#retention" } { "Show what retention will remove" } } }
        (earlier(frame, name, history))
    };
    frame.page(name, &content)
}

/// The manifests of a repository without tags. Clients pull them by digest.
fn untagged(frame: &PageFrame, name: &str, images: &ListPage<TaggedImage>) -> Markup {
    html! {
        h2 id="untagged" { "Untagged images" }
        div.wide {
            table.stack {
                thead { tr { th { "Digest" } th { "Pushed" } th { "Pulls" } th { span.unseen { "Actions" } } } }
                tbody {
                    @for image in &images.entries {
                        tr {
                            td.name { code title=(image.digest) { (format::short(&image.digest)) } }
                            td { (format::ago(image.pushed_unix_ms.cast_signed(), frame.now_unix_ms)) (by(&image.pushed_by)) }
                            td { (format::number(image.pulls)) span.narrow-only { " pulls" } }
                            td.end { button data-copy={ "docker pull " (frame.address) "/" (name) "@" (image.digest) } hidden { "Copy pull command" } }
                        }
                    }
                }
            }
        }
        @if images.more { p.quiet { "There are more. Search for a full digest to find one." } }
    }
}

fn head(frame: &PageFrame, view: &RepositoryView) -> Markup {
    let name = view.name.as_str();
    let links = [("Source", &view.source), ("Documentation", &view.documentation)];
    html! {
        h1 {
            (name)
            (format::kind(view.kind))
            (format::signatures(&view.signatures))
        }
        @if !view.description.is_empty() { p { (beginning(&view.description)) } }
        p.quiet {
            @if view.tags > 0 { (format::size(view.size)) " · " }
            (format::count(view.tags as u64, "tag", "tags"))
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
        (TagGroup::All, "All images", found.releases + found.builds),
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
fn tags(frame: &PageFrame, path: &str, images: &[ImageView], page: &RepositoryPage<'_>) -> Markup {
    let name = page.found.repository.name.as_str();
    html! {
        form.selection action=(path) data-repository=(name) {
            label.every hidden { input type="checkbox" data-select-all; "Select all on this page" }
            div.wide {
                table.stack {
                    thead { tr { th { span.unseen { "Select" } } th { "Tag" } th { "Pushed" } th { "Size" } th { "Platforms" } th { "Pulls" } th { "Digest" } } }
                    tbody { @for image in images { (row(frame, name, image, &page.policies)) } }
                }
            }
            div.chosen role="group" aria-label="Selected tags" {
                button name="compare" value="on" { "Compare" }
                button.danger type="button" data-delete-selected hidden { "Delete" }
            }
        }
    }
}

fn row(frame: &PageFrame, name: &str, image: &ImageView, policies: &TagPolicies) -> Markup {
    let deletable = image.deletable.iter().filter(|tag| !policies.prevents_delete(tag));
    let deletable: Vec<&str> = deletable.map(String::as_str).collect();
    html! {
        tr {
            td.pick { input type="checkbox" name="tag" value=(image.tag) data-tags=(deletable.join(" ")) aria-label={ "Select " (image.tags.join(", ")) }; }
            td.name {
                @for tag in image.tags.iter().take(TAGS_SHOWN) { a href=(link::image(name, tag)) { (tag) } " " }
                @if image.tags.len() > TAGS_SHOWN { span.quiet { "and " (image.tags.len() - TAGS_SHOWN) " more " } }
                (blocked(image))
                (crate::in_use::badge(image))
                (format::signatures(&image.signatures))
                (badge(frame, image))
                (policies.badges(&image.tags))
            }
            td { (format::ago(image.pushed_unix_ms, frame.now_unix_ms)) (by(&image.pushed_by)) }
            td { (format::size(image.size)) }
            td.platforms { (image.platforms.join(", ")) }
            td { (format::number(image.pulls)) span.narrow-only { @if image.pulls == 1 { " pull" } @else { " pulls" } } }
            td { code title=(image.digest) { (format::short(&image.digest)) } }
        }
    }
}
