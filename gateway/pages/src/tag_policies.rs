//! The effect of policies on tags: pull policies, immutability and retention.

use maud::{Markup, html};
use zot_contract::{HELD_UNTIL_CONFIRMED_UNIX_MS, RetentionPreview, RetentionRemoval, TagStatus};
use zot_search::{ImageView, PullVerdict};

use crate::{format, frame::PageFrame, icon, link};

/// The removals that a preview lists.
const REMOVALS_SHOWN: usize = 50;

/// The policies' effect on the tags of a page.
#[derive(Debug, Default)]
pub struct TagPolicies {
    /// The immutable tags.
    pub protected: Vec<TagStatus>,
    /// The next removals by retention, if they were computed.
    pub retention: Option<RetentionPreview>,
}

impl TagPolicies {
    /// Whether a tag cannot be deleted.
    pub(crate) fn prevents_delete(&self, tag: &str) -> bool {
        self.status(tag).is_some_and(|status| status.protection.prevents_delete)
    }

    fn status(&self, tag: &str) -> Option<&TagStatus> {
        self.protected.iter().find(|status| status.tag.as_str() == tag)
    }

    /// The badges of some tags of one image.
    pub(crate) fn badges(&self, tags: &[String]) -> Markup {
        let protected: Vec<&TagStatus> = tags.iter().filter_map(|tag| self.status(tag)).collect();
        let rules: Vec<String> = protected.iter().map(|status| protection(status)).collect();
        let removals = self.retention.iter().filter(|it| it.is_enabled).flat_map(|it| &it.removals);
        let removed: Vec<&str> = removals
            .filter_map(|removal| removal.tag.as_ref().map(zot_oci::Tag::as_str))
            .filter(|removed| tags.iter().any(|tag| tag == removed))
            .collect();
        let immutable: Vec<&str> = protected.iter().map(|status| status.tag.as_str()).collect();
        // A badge that does not hold for all tags of the row names those for which it does.
        let only = |some: &[&str]| match some {
            _ if some.len() == tags.len() => String::new(),
            [one] => format!(": {one}"),
            _ => format!(": {} tags", some.len()),
        };
        html! {
            @if !protected.is_empty() { " " span.badge title=(rules.join(". ")) { (icon::LOCK) "immutable" (only(&immutable)) } }
            @for conflict in protected.iter().filter_map(|status| status.conflict.as_ref()) {
                " " span.badge.doubtful title="Each site keeps its own value of an immutable tag" { "differs at " (conflict.site) }
            }
            @if !removed.is_empty() {
                " " span.badge.doubtful title={ "Retention will remove " (removed.join(", ")) } { (icon::CLOCK) "expires" (only(&removed)) }
            }
        }
    }
}

fn protection(status: &TagStatus) -> String {
    let change = match (status.protection.prevents_move, status.protection.prevents_delete) {
        (true, true) => "moved or deleted",
        (true, false) => "moved",
        (false, _) => "deleted",
    };
    format!("{} cannot be {change}", status.tag)
}

/// The badge of an image that a pull policy refuses.
pub(crate) fn blocked(image: &ImageView) -> Markup {
    html! {
        @match &image.verdict {
            PullVerdict::Allowed => {}
            PullVerdict::Unknown => { " " span.badge.doubtful title="The pull policies were not evaluated in time. Open the image to see them" { "policy not checked" } }
            PullVerdict::Blocked(reason) => { " " span.badge.critical title=(reason.replace('`', "")) { (icon::BLOCKED) "blocked" } }
        }
    }
}

/// The warning above the pull command of an image that a pull policy refuses.
pub(crate) fn blocked_banner(image: &str, reasons: &[String]) -> Markup {
    html! {
        @if !reasons.is_empty() {
            div.notice.removed.blocked role="status" {
                h2 { (icon::BLOCKED) "Pulls of " (image) " are blocked" }
                @for reason in reasons { p { "A pull policy refuses it: " (format::message(reason)) "." } }
            }
        }
    }
}

/// The number of tags and images that retention removes from a repository, in words.
pub(crate) fn removed_counts(preview: &RetentionPreview) -> String {
    let tags = format::count(preview.removed_tags, "tag", "tags");
    match preview.removed_untagged {
        0 => tags,
        untagged => {
            format!("{tags} and {}", format::count(untagged, "untagged image", "untagged images"))
        }
    }
}

/// The tags and images that retention removes from a repository, each with the reason.
pub(crate) fn removals(frame: &PageFrame, name: &str, preview: &RetentionPreview) -> Markup {
    reasons(frame, name, &preview.removals, preview.removed_tags + preview.removed_untagged)
}

/// The tags and images that retention would remove if they were not in use.
pub(crate) fn kept_in_use(frame: &PageFrame, name: &str, preview: &RetentionPreview) -> Markup {
    html! {
        @if preview.kept_in_use > 0 {
            details.more {
                summary { (name) ": " (format::number(preview.kept_in_use)) " kept only while in use" }
                (reasons(frame, name, &preview.in_use, preview.kept_in_use))
            }
        }
    }
}

fn reasons(frame: &PageFrame, name: &str, entries: &[RetentionRemoval], total: u64) -> Markup {
    let further = total.saturating_sub(entries.len().min(REMOVALS_SHOWN) as u64);
    html! {
        div.wide {
            table.stack {
                thead { tr { th { "Tag" } th { "Pushed" } th { "Reason" } } }
                tbody {
                    @for removal in entries.iter().take(REMOVALS_SHOWN) {
                        tr {
                            td.name {
                                @match &removal.tag {
                                    Some(tag) => a href=(link::image(name, tag.as_str())) { (tag) },
                                    None => code title=(removal.digest) { (format::short(&removal.digest)) },
                                }
                            }
                            td { (format::ago(removal.pushed_unix_ms.cast_signed(), frame.now_unix_ms)) }
                            td.long { (format::message(&removal.reason)) }
                        }
                    }
                }
            }
        }
        @if further > 0 { p.quiet { (format::number(further)) " more are not shown." } }
    }
}

/// The rules of retention in a repository, and their next removals.
pub(crate) fn retention(frame: &PageFrame, name: &str, preview: &RetentionPreview) -> Markup {
    let rules: Vec<&String> = preview.file_rules.iter().chain(&preview.project_rules).collect();
    let removes = preview.removed_tags + preview.removed_untagged > 0;
    html! {
        h2 id="retention" { "Retention" }
        @if rules.is_empty() { p { "No retention policy applies, so all tags are kept." } }
        @else { ul { @for rule in rules { li { (rule) } } } }
        @if removes {
            p {
                @if preview.is_enabled { "Retention will remove " } @else { "Retention is turned off. Otherwise it would remove " }
                strong { (removed_counts(preview)) }
                @match preview.held_until_unix_ms {
                    Some(HELD_UNTIL_CONFIRMED_UNIX_MS) => { ". Removals that a faulty rule causes are held until an administrator confirms them" }
                    Some(until) => { ", not before " (format::date(until.cast_signed())) }
                    None => {}
                }
                "."
            }
            (removals(frame, name, preview))
        } @else { p.quiet { "There is nothing to remove at the moment." } }
        (kept_in_use(frame, name, preview))
    }
}
