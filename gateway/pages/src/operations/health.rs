//! The findings of `zot doctor`, and storage usage.

use maud::{Markup, html};
use zot_admin::HealthFinding;
use zot_cluster::LimitedSpace;

use crate::format;

/// The share of a space from which it counts as full, in percent.
const FULL: u64 = 90;

/// The problems that administrators should look at, or that there are none, and then the warnings.
pub(super) fn findings(findings: &[HealthFinding]) -> Markup {
    let (problems, warnings): (Vec<&HealthFinding>, Vec<&HealthFinding>) =
        findings.iter().partition(|finding| finding.is_problem());
    html! {
        @if problems.is_empty() {
            p.notice.added role="status" { "No problems." }
        } @else {
            div.notice.removed role="status" { (list(&problems, "problem", "problems")) }
        }
        @if !warnings.is_empty() {
            div.notice.doubtful { (list(&warnings, "warning", "warnings")) }
        }
    }
}

fn list(findings: &[&HealthFinding], one: &str, several: &str) -> Markup {
    html! {
        p { strong { (format::count(findings.len() as u64, one, several)) } }
        ul.plain {
            @for finding in findings {
                li {
                    (sentence(&finding.cause, &finding.subject))
                    @if !finding.processes.is_empty() { "Reported by " (finding.processes.join(", ")) ". " }
                    (sentence(&finding.consequence, ""))
                    "Next step: " (format::message(&finding.next_step)) "."
                }
            }
        }
    }
}

/// A text of a finding as a sentence, in which the `subject` stands out.
fn sentence(text: &str, subject: &str) -> Markup {
    let mut text = text.to_owned();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    html! {
        @for (number, part) in text.split('`').enumerate() {
            @if number % 2 == 1 && part == subject { strong { (part) } } @else if number % 2 == 1 { code { (part) } } @else { (part) }
        }
        ". "
    }
}

/// The disks and quotas with their usage.
pub(super) fn spaces(spaces: &[(String, LimitedSpace)]) -> Markup {
    html! {
        @if !spaces.is_empty() {
            h2 id="space" { "Storage usage" }
            div.wide {
                table.stack {
                    thead { tr { th { "Disk or quota" } th { "Used" } th { "Limit" } th { span.unseen { "Share" } } } }
                    tbody {
                        @for (member, space) in spaces {
                            tr {
                                td.name { @if !member.is_empty() { (member) ": " } (space.name) @if space.is_quota { " " span.badge { "quota" } } }
                                td { @match space.used { Some(used) => (format::size(used)), None => "not counted yet" } }
                                td { span.narrow-only { "of " } (format::size(space.limit)) }
                                td { meter min="0" max="100" high=(FULL) value=(percent(space)) { (percent(space)) " %" } " " (percent(space)) " %" }
                            }
                        }
                    }
                }
            }
            @if spaces.iter().any(|(_, space)| space.is_quota) { p.quiet { "A quota counts each layer once, and deleted images until garbage collection removes them. Of the projects, only the fullest are listed." } }
        }
    }
}

fn percent(space: &LimitedSpace) -> u64 {
    let used = u128::from(space.used.unwrap_or_default()) * 100;
    u64::try_from(used / u128::from(space.limit.max(1))).unwrap_or(u64::MAX)
}
