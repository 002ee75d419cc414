//! New upstream images in cooldown.

use maud::{Markup, html};
use zot_cluster::HeldBackTag;

use super::time_left;
use crate::storage_overview::StorageOverview;

/// The characters of a digest that distinguish images: its algorithm, and twelve digits.
const DIGEST_SHOWN: usize = 19;

/// The images in cooldown, each with a button that accepts it.
pub(super) fn held_back(overview: &StorageOverview, now_unix_ms: i64, may_accept: bool) -> Markup {
    let (held, is_cut) = overview.held_back();
    html! {
        @if !held.is_empty() || is_cut { h2 id="waiting" { "Images in cooldown" } }
        @if !held.is_empty() {
            div.wide {
                table.stack {
                    thead { tr { th { "Tag" } th { "New image" } th { "Available" } th { span.unseen { "Actions" } } } }
                    tbody { @for held in held { (row(held, now_unix_ms, may_accept)) } }
                }
            }
        }
        @if is_cut { p.quiet { "The list is incomplete. " code { "zot sync status" } " lists all." } }
    }
}

fn row(held: &HeldBackTag, now_unix_ms: i64, may_accept: bool) -> Markup {
    let HeldBackTag { repository, tag, digest, until_unix_ms, is_frozen } = held;
    let name = format!("{repository}:{tag}");
    html! {
        tr {
            td.name { (name) }
            td { code title=(digest) { (digest.get(..DIGEST_SHOWN).unwrap_or(digest)) } }
            td {
                @match until_unix_ms { Some(until) => (time_left(*until, now_unix_ms)), None => "when accepted" }
                @if *is_frozen { " " span.error { "frozen: the tag moves more often than its cooldown" } }
            }
            td.end { @if may_accept { button data-accept={ "/v2/" (repository) "/_zot/accepted/" (digest) } data-name=(name) aria-label={ "Accept the new image of " (name) } hidden { "Accept now" } } }
        }
    }
}
