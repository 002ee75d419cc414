//! The fields of a retention policy, and the preview of its removals.

use maud::{Markup, html};
use serde_json::{Value, json};
use zot_config::{JsonForm as _, storage::RetentionPolicyConfig};
use zot_contract::RetentionPreview;
use zot_oci::RepositoryName;

use crate::{
    fields::{FormFields, instead},
    format,
    frame::PageFrame,
    tag_policies::{kept_in_use, removals, removed_counts},
};

pub(super) fn policy_fields(policy: FormFields<'_>) -> Markup {
    let keep = |rule: FormFields<'_>| {
        html! {
            div.fields { (rule.patterns("patterns", "Keep tags that match", "Regular expressions, such as ^v[0-9]. The first rule that matches a tag applies")) }
            (limits(rule))
            p.caption { "A tag stays if it meets one of these. Without any, all matching tags stay." }
        }
    };
    let keeps_none =
        RetentionPolicyConfig::from_json(policy.0).is_ok_and(|it| it.keep_tags.keep_none());
    let rules = if keeps_none { FormFields(&Value::Null) } else { policy };
    let keep_rules = html! {
        (rules.ordered_list("keepTags", "keep rule", Some("patterns"), &json!({}), &keep))
        p.caption { "Tags that match no rule are deleted. Without any rule, all tags stay." }
    };
    html! {
        div.fields { (policy.repositories()) }
        (instead("none", keeps_none, "Keep no tag", "Deletes all tags that are not immutable", &keep_rules))
        div.choices {
            (policy.flag("deleteUntagged", "Delete untagged images", ""))
            (policy.flag("deleteReferrers", "Delete orphaned signatures and SBOMs", ""))
        }
        (policy.optional("keepUntagged", "Keep some untagged images", &limits))
    }
}

fn limits(rule: FormFields<'_>) -> Markup {
    html! {
        div.fields.numbers {
            (rule.count("mostRecentlyPushedCount", "Last pushed (count)"))
            (rule.count("mostRecentlyPulledCount", "Last pulled (count)"))
            (rule.days("pushedWithin", "Pushed within (days)"))
            (rule.days("pulledWithin", "Pulled within (days)"))
        }
    }
}

/// The part of a page that shows what retention would remove from some repositories of a project.
/// `next` is the last of them, if there are more.
pub fn retention_preview(
    frame: &PageFrame,
    repositories: &[(RepositoryName, RetentionPreview)],
    next: Option<&str>,
) -> String {
    let mut all = RetentionPreview::default();
    for (_, preview) in repositories {
        all.removed_tags += preview.removed_tags;
        all.removed_untagged += preview.removed_untagged;
        all.kept_tags += preview.kept_tags;
    }
    let losing = repositories.iter().filter(|(_, it)| it.removed_tags + it.removed_untagged > 0);
    let losing: Vec<_> = losing.collect();
    let part = html! {
        div.preview {
            div.notice.doubtful[!losing.is_empty()] {
                p {
                    "In " (format::count(repositories.len() as u64, "repository", "repositories")) ", retention would remove "
                    strong { (removed_counts(&all)) } ", and keep " (format::count(all.kept_tags, "tag", "tags")) ". This preview changes nothing."
                }
                @if losing.iter().any(|(_, preview)| !preview.is_enabled) { p { "The configuration file turns retention off, so nothing is removed for now." } }
            }
            @for (name, preview) in &losing {
                details.more open[losing.len() <= 3] {
                    summary { (name) ": " (removed_counts(preview)) ", " (format::size(preview.bytes)) }
                    (removals(frame, name.as_str(), preview))
                }
            }
            @for (name, preview) in repositories { (kept_in_use(frame, name.as_str(), preview)) }
            @if let Some(next) = next { p { "The project has more repositories. " button type="button" data-preview=(next) { "Preview the next ones" } } }
        }
    };
    part.into_string()
}
