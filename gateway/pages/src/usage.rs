//! Storage usage against a quota.

use maud::{Markup, html};
use zot_contract::{QuotaKind, QuotaStatus};

use crate::format;

/// The definition of the figure, which differs from the sizes in lists.
pub(crate) const DEFINITION: &str =
    "Each layer counts once. Deleted images count until garbage collection removes them.";

/// The stored bytes, with a meter if they have a limit.
pub(crate) fn usage(quota: &QuotaStatus) -> Markup {
    let title = match (quota.limit_bytes, quota.kind) {
        (None, _) => "Stored".to_owned(),
        (Some(_), QuotaKind::Project) => "Project quota".to_owned(),
        (Some(_), QuotaKind::Repository) => "Repository quota".to_owned(),
        (Some(_), QuotaKind::Group) => format!("Quota {}", quota.name),
    };
    html! {
        div.usage title=(DEFINITION) {
            p {
                span.quiet { (title) }
                span {
                    @match (quota.used_bytes, quota.limit_bytes) {
                        (Some(used), Some(limit)) => { strong { (format::size(used)) } " of " (format::size(limit)) }
                        (Some(used), None) => { strong { (format::size(used)) } ", no quota" }
                        (None, Some(limit)) => { (format::size(limit)) }
                        (None, None) => { "no quota" }
                    }
                }
            }
            @if let Some((used, limit)) = quota.used_bytes.zip(quota.limit_bytes) { (meter(used, limit, &title)) }
            @if quota.used_bytes.zip(quota.limit_bytes).is_some_and(|(used, limit)| used >= limit) {
                p.error { "Full: delete images, or ask for a larger quota." }
            } @else if quota.used_bytes.is_none() { p.quiet { "The usage is not counted yet." } }
            @else { p.quiet { "Shared layers count once." } }
            @if let Some((used, limit)) = quota.manifest_bytes.zip(quota.manifest_limit_bytes) {
                p.quiet { "Manifests use " (format::size(used)) " of a separate " (format::size(limit)) "." }
            }
        }
    }
}

/// The share of a limit that is used.
pub(crate) fn meter(used: u64, limit: u64, label: &str) -> Markup {
    let percent = (u128::from(used) * 100 / u128::from(limit.max(1))).min(100);
    html! { meter min="0" max="100" low="75" high="90" optimum="0" value=(percent) aria-label=(label) { (percent) " %" } }
}
