//! The tag history, with buttons that restore earlier values.

use std::collections::BTreeSet;

use maud::{Markup, html};
use zot_contract::PastTag;
use zot_oci::Tag;

use crate::{format, frame::PageFrame, link};

/// Earlier values of tags.
#[derive(Debug, Default)]
pub struct TagHistory {
    /// The last values of tags that are deleted, the last one first.
    pub deleted: Vec<PastTag>,
    /// The values of other tags that were replaced, the last change first.
    pub replaced: Vec<PastTag>,
    /// The number of further values, which another page shows.
    pub left_out: usize,
    /// Those that the user deleted a moment ago.
    pub just_deleted: Vec<PastTag>,
    /// The tags that the reader may point to an earlier image.
    pub restorable: BTreeSet<Tag>,
}

/// Says what was deleted a moment ago, and offers to undo that.
pub(crate) fn just_deleted(name: &str, history: &TagHistory) -> Markup {
    let deleted = &history.just_deleted;
    html! {
        @if !deleted.is_empty() {
            div.notice role="status" {
                p {
                    @for (number, past) in deleted.iter().enumerate() {
                        @if number > 0 { ", " }
                        code { (past.tag) }
                    }
                    @if deleted.len() == 1 { " was deleted. " } @else { " were deleted. " }
                    @if deleted.iter().all(|past| history.restorable.contains(&past.tag)) { (restore(name, deleted, "Undo", true)) }
                }
            }
        }
    }
}

/// The earlier values of tags.
pub(crate) fn earlier(frame: &PageFrame, name: &str, history: &TagHistory) -> Markup {
    let TagHistory { deleted, replaced, left_out, restorable, .. } = history;
    html! {
        @if !deleted.is_empty() || !replaced.is_empty() {
            h2 id="history" { "Tag history" }
            div.wide {
                table.stack {
                    thead { tr { th { "Tag" } th { "Pointed to" } th { "Pushed" } th { "Until" } th { span.unseen { "Actions" } } } }
                    tbody {
                        @for (number, past) in deleted.iter().chain(replaced).enumerate() {
                            tr {
                                td.name { (past.tag) @if number < deleted.len() { " " span.badge.removed { "deleted" } } }
                                td { code title=(past.digest) { (format::short(&past.digest)) } }
                                td { (format::ago(past.pushed_unix_ms.cast_signed(), frame.now_unix_ms)) (by(&past.pushed_by)) }
                                td {
                                    @if past.was_deleted { "deleted " } @else { "replaced " }
                                    (format::ago(past.replaced_unix_ms.cast_signed(), frame.now_unix_ms)) (by(&past.replaced_by))
                                }
                                td.end { @if restorable.contains(&past.tag) { (restore(name, std::slice::from_ref(past), "Restore", false)) } }
                            }
                        }
                    }
                }
            }
            @if *left_out > 0 {
                p { a href={ (link::repository(name)) "?history=all#history" } { "Show " (format::count(*left_out as u64, "more", "more")) } }
            }
        }
    }
}

/// The button that points tags to earlier images again. An undo does not replace a newer push.
fn restore(name: &str, tags: &[PastTag], text: &str, is_undo: bool) -> Markup {
    let values = tags.iter().map(|past| format!("{} {}", past.tag, past.digest));
    let names = tags.iter().map(|past| past.tag.to_string()).collect::<Vec<_>>().join(", ");
    html! {
        button.main[is_undo] data-undo[is_undo] data-restore=(values.collect::<Vec<_>>().join(" ")) data-repository=(name) data-tag=(names)
            aria-label={ (text) " " (name) ":" (names) } hidden { (text) }
    }
}

/// The name of a user after what the user did.
pub(crate) fn by(user: &str) -> Markup {
    html! { @if !user.is_empty() { " by " (user) } }
}
