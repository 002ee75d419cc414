//! The results of a search.

use maud::{Markup, html};
use zot_search::{BrowseOrder, BrowseQuery, BrowseResults, ImageView, NameGroups, RepositoryView};

use crate::{
    commands::docker_login,
    format,
    frame::{PageFrame, pager},
    in_use, link,
    markdown::beginning,
    names::space,
    tag_policies::blocked,
    vulnerabilities::badge,
};

/// Operating systems and architectures to choose from.
const SYSTEMS: [&str; 3] = ["linux", "windows", "freebsd"];
const ARCHITECTURES: [&str; 8] =
    ["amd64", "arm64", "arm", "386", "ppc64le", "s390x", "riscv64", "ppc64"];

/// The orders of results.
const ORDERS: [(BrowseOrder, &str); 5] = [
    (BrowseOrder::Relevance, "relevance"),
    (BrowseOrder::Name, "name"),
    (BrowseOrder::Updated, "newest"),
    (BrowseOrder::Pulls, "pulls"),
    (BrowseOrder::Stars, "stars"),
];

/// Texts that the search understands, each with its meaning.
const EXAMPLES: [(&str, &str); 6] = [
    ("team/app:v2", "an image, also with the registry's address or in a command"),
    (":v2", "a tag in all repositories"),
    ("8a9a021", "a commit, or a digest prefix"),
    ("team=logistics", "a label"),
    ("CVE-2024-3094", "a vulnerability"),
    ("gateway platform", "words of names and descriptions, in any order"),
];

/// The results of a search. `names` groups the repositories below the wanted part of a name.
pub fn explore(
    frame: &PageFrame,
    wanted: &BrowseQuery,
    results: &BrowseResults,
    names: &NameGroups,
) -> String {
    let (total, shown, noun) = match results {
        BrowseResults::Repositories(found) => {
            (found.total, found.entries.len(), ("repository", "repositories"))
        }
        BrowseResults::Images(found) => (found.total, found.entries.len(), ("image", "images")),
    };
    let title = match (wanted.text.as_str(), wanted.within.as_str()) {
        ("", "") => "All repositories".to_owned(),
        ("", within) => within.to_owned(),
        (text, "") => format!("Results for “{text}”"),
        (text, within) => format!("Results for “{text}” in {within}"),
    };
    // Without a text, the first order is that of names.
    let orders = ORDERS.get(usize::from(wanted.text.is_empty())..).unwrap_or(&ORDERS);
    let content = html! {
        (link::parts_of(&wanted.within, frame.project.as_deref()))
        h1 { (title) }
        @if !names.largest.is_empty() { (space(names)) }
        form.filters action="/explore" {
            @if !wanted.text.is_empty() { input type="hidden" name="search" value=(wanted.text); }
            @if !wanted.within.is_empty() { input type="hidden" name="in" value=(wanted.within); }
            label { "OS " (choice("os", &wanted.os, &SYSTEMS)) }
            label { "Architecture " (choice("arch", &wanted.arch, &ARCHITECTURES)) }
            label { input type="checkbox" name="signed" checked[wanted.is_signed]; " Signed" }
            @if frame.sees_use() { label { input type="checkbox" name="used" checked[wanted.in_use.is_some()]; " In use" } }
            label { "Sort by " (sortings(orders, wanted.sorting)) }
            button { "Apply" }
        }
        (in_use::vulnerability_link(frame, &wanted.text))
        @if shown == 0 { (nothing()) }
        @match results {
            BrowseResults::Repositories(found) => (rows(&found.entries, frame)),
            BrowseResults::Images(found) => (images(&found.entries, frame)),
        }
        (pager("/explore", wanted, shown, total, noun))
    };
    frame.page(&title, &content)
}

fn nothing() -> Markup {
    html! {
        p { "No results. You can search for:" }
        table.values { tbody { @for (text, meaning) in EXAMPLES { tr { th scope="row" { code { (text) } } td.long { (meaning) } } } } }
    }
}

fn choice(name: &str, chosen: &str, options: &[&str]) -> Markup {
    html! {
        select name=(name) {
            option value="" { "any" }
            @for option in options {
                option value=(option) selected[*option == chosen] { (option) }
            }
        }
    }
}

/// The orders to choose from.
pub(crate) fn sortings(orders: &[(BrowseOrder, &str)], chosen: BrowseOrder) -> Markup {
    html! {
        select name="sort" {
            @for (sorting, text) in orders {
                option value=(link::sorting(*sorting)) selected[*sorting == chosen] { (text) }
            }
        }
    }
}

/// A list of repositories.
pub(crate) fn rows(repositories: &[RepositoryView], frame: &PageFrame) -> Markup {
    html! {
        ul.cards data-arrows {
            @for repository in repositories {
                li {
                    a.name href=(link::repository(repository.name.as_str())) { (repository.name) }
                    (format::kind(repository.kind))
                    (format::signatures(&repository.signatures))
                    @if repository.is_starred { " " span.badge title="Starred" { "★" } }
                    @if !repository.description.is_empty() { p { (beginning(&repository.description)) } }
                    p.quiet {
                        @if repository.tags == 0 { "no tags, only untagged or deleted images" }
                        @else { (format::size(repository.size)) " · " (format::count(repository.tags as u64, "tag", "tags")) }
                        @if repository.updated_unix_ms > 0 { " · " (format::ago(repository.updated_unix_ms, frame.now_unix_ms)) }
                        @if repository.pulls > 0 { " · " (format::count(repository.pulls, "pull", "pulls")) }
                        @if repository.stars > 0 { " · " (repository.stars) " ★" }
                        @if !repository.platforms.is_empty() { " · " (repository.platforms.join(", ")) }
                    }
                }
            }
        }
    }
}

fn images(images: &[ImageView], frame: &PageFrame) -> Markup {
    html! {
        ul.cards data-arrows {
            @for image in images {
                li {
                    (name(image, frame))
                    (format::kind(image.kind))
                    (format::signatures(&image.signatures))
                    (blocked(image))
                    (in_use::badge(image))
                    (badge(frame, image))
                    p.quiet {
                        @if image.tags.len() > 1 { "also " (image.tags.iter().skip(1).take(5).cloned().collect::<Vec<_>>().join(", ")) " · " }
                        (format::size(image.size))
                        @if image.pushed_unix_ms > 0 { " · " (format::ago(image.pushed_unix_ms, frame.now_unix_ms)) }
                        @if !image.platforms.is_empty() { " · " (image.platforms.join(", ")) }
                        " · " code { (format::short(&image.digest)) }
                    }
                }
            }
        }
    }
}

/// The name of an image with its tag. One without a tag may have had one, which can be restored.
fn name(image: &ImageView, frame: &PageFrame) -> Markup {
    let repository = image.repository.as_str();
    html! {
        @if image.tag.is_empty() {
            @let page = match &image.was {
                Some(was) => format!("{}?search={}#history", link::repository(repository), link::encoded(was.tag.as_str())),
                None => link::repository(repository),
            };
            a.name href=(page) { (repository) "@" (format::short(&image.digest)) }
            @match &image.was {
                Some(was) => span.badge.doubtful { "was " (was.tag) " until " (format::ago(was.replaced_unix_ms.cast_signed(), frame.now_unix_ms)) },
                None => span.badge title="Pull it by its digest" { "no tag" },
            }
        } @else {
            a.name href=(link::image(repository, &image.tag)) { (repository) ":" (image.tag) }
        }
    }
}

/// The commands for a first push, if the reader may push to names that begin with `prefix`.
pub(crate) fn push_first(frame: &PageFrame, prefix: Option<&str>) -> Markup {
    html! {
        div.empty {
            (crate::icon::REPOSITORY)
            @if let Some(prefix) = prefix {
                @let image = format!("{}/{prefix}NAME:TAG", frame.address);
                p { "There are no images yet. Push one:" }
                pre {
                    @if frame.can_log_in { (docker_login(frame, frame.user.as_deref())) "\n" }
                    "docker tag IMAGE " (image) "\ndocker push " (image)
                }
            } @else {
                p {
                    "There are no images that you can see."
                    @if frame.user.is_none() && frame.can_log_in { " Log in to see more, or to push." }
                    @else if frame.has_projects { " To push, you need a role such as developer in a " a href="/projects" { "project" } "." }
                }
            }
        }
    }
}
