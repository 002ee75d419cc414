//! The home page: recently pushed and most pulled repositories, and storage use.

use maud::{Markup, html};
use zot_search::{HomeView, RepositoryView};

use crate::{
    explore::{push_first, rows},
    format,
    frame::PageFrame,
    names::space,
};

/// The home page. `push_prefix` begins the names of repositories that the reader may create.
pub fn home(frame: &PageFrame, view: &HomeView, push_prefix: Option<&str>) -> String {
    let names = &view.names;
    let size =
        names.largest.iter().map(|group| group.size).fold(names.others_size, u64::saturating_add);
    let content = html! {
        h1 { "Images" }
        @if names.repositories == 0 {
            @if view.recent.is_empty() { (push_first(frame, push_prefix)) }
            (list("Repositories without tags", &view.recent, frame))
        } @else {
            p.quiet {
                (format::count(names.repositories as u64, "repository", "repositories")) ", "
                (format::count(names.tags as u64, "tag", "tags")) ", " (format::size(size))
            }
            div.columns {
                (list("Your repositories", &view.own, frame))
                (list("Recently pushed", &view.recent, frame))
                (list("Most pulled", &view.popular, frame))
            }
            h2 { "By name" }
            (space(names))
        }
    };
    frame.page("Images", &content)
}

fn list(title: &str, repositories: &[RepositoryView], frame: &PageFrame) -> Markup {
    html! {
        @if !repositories.is_empty() {
            section {
                h2 { (title) }
                (rows(repositories, frame))
            }
        }
    }
}
