//! URLs of the web UI. They are the same as in zot's web UI, so that bookmarks keep working.

use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use zot_search::{BrowseOrder, BrowseQuery, TagGroup};

/// Characters that stay as they are in a part of a path or in a query.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'~');

pub(crate) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, PLAIN).to_string()
}

/// The page of a repository.
pub fn repository(name: &str) -> String {
    format!("/image/{}", encoded(name))
}

/// The page of an image.
pub fn image(name: &str, tag: &str) -> String {
    format!("/image/{}/tag/{}", encoded(name), encoded(tag))
}

/// The page of a project.
pub(crate) fn project(name: &str) -> String {
    format!("/projects/{}", encoded(name))
}

/// The repositories whose names begin with these parts.
pub(crate) fn within(parts: &str) -> String {
    format!("/explore?in={}", encoded(parts))
}

/// The entries that a search finds.
pub(crate) fn search(text: &str) -> String {
    format!("/explore?search={}", encoded(text))
}

/// Links to the repositories beside one, by the parts of its name.
/// The part that is the name of a `project` leads to its page.
pub(crate) fn parts_of(name: &str, project: Option<&str>) -> Markup {
    let ends = name.match_indices('/').map(|(at, _)| at);
    let parts = ends.filter_map(|end| name.get(..end));
    html! {
        @if name.contains('/') {
            nav.path aria-label="Breadcrumb" {
                @for part in parts {
                    a href=(if project == Some(part) { self::project(part) } else { within(part) }) { (part.rsplit('/').next().unwrap_or(part)) } " / "
                }
            }
        }
    }
}

/// The page that compares two tags of a repository.
pub fn comparison(name: &str, before: &str, after: &str) -> String {
    format!("{}?with={}", image(name, after), encoded(before))
}

/// The same list at `path` from another entry on.
pub(crate) fn part(path: &str, wanted: &BrowseQuery, offset: usize) -> String {
    let mut query = vec![format!("sort={}", sorting(wanted.sorting))];
    query.extend((!wanted.text.is_empty()).then(|| format!("search={}", encoded(&wanted.text))));
    query.extend((!wanted.within.is_empty()).then(|| format!("in={}", encoded(&wanted.within))));
    let group = (wanted.group != TagGroup::All).then(|| group(wanted.group));
    query.extend(group.map(|group| format!("show={group}")));
    query.extend((!wanted.os.is_empty()).then(|| format!("os={}", encoded(&wanted.os))));
    query.extend((!wanted.arch.is_empty()).then(|| format!("arch={}", encoded(&wanted.arch))));
    query.extend(wanted.is_signed.then(|| "signed=on".to_owned()));
    query.extend(wanted.in_use.is_some().then(|| "used=on".to_owned()));
    query.extend((offset > 0).then(|| format!("from={offset}")));
    format!("{path}?{}", query.join("&"))
}

/// The name of a group of tags in a query.
pub(crate) fn group(group: TagGroup) -> &'static str {
    match group {
        TagGroup::All => "all",
        TagGroup::Releases => "releases",
        TagGroup::Builds => "builds",
    }
}

/// The name of an order in a query.
pub(crate) fn sorting(sorting: BrowseOrder) -> &'static str {
    match sorting {
        BrowseOrder::Relevance => "relevance",
        BrowseOrder::Name => "name",
        BrowseOrder::Updated => "updated",
        BrowseOrder::Pulls => "pulls",
        BrowseOrder::Stars => "stars",
    }
}
