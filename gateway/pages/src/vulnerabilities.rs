//! The known vulnerabilities of an image, the worst first.

use maud::{Markup, html};
use zot_findings::{ScanReport, Severity, Vulnerability};
use zot_search::{ArtifactKind, BuildStep, ImageView, ManifestDetails, SeverityCounts};

use crate::{commands::readable, format, frame::PageFrame, link, markdown::is_link};

/// The maximum number of vulnerabilities on a page, and those that are shown at first.
const SHOWN: usize = 200;
const FIRST: usize = 15;

/// The longest command beside a package, in bytes. Thousands of packages may come from one step.
const COMMAND_BYTES_MAX: usize = 1000;

/// The known vulnerabilities of an image, if it was scanned.
#[derive(Debug, Default)]
pub enum ImageScanState {
    /// This registry does not scan images.
    #[default]
    Off,
    /// The image was not scanned yet.
    Waiting,
    /// It was scanned.
    Done(ScanReport),
}

/// The vulnerabilities that a user wants to see.
#[derive(Debug, Default)]
pub struct VulnerabilityFilter {
    /// A part of the identifier, the title or a package's name.
    pub text: String,
    /// The name of the lowest severity; any if empty.
    pub severity: String,
    /// Whether a package must have a fixed version.
    pub is_fixable: bool,
    /// The number of the platform that the page shows.
    pub platform: usize,
}

impl VulnerabilityFilter {
    fn apply<'r>(&self, report: &'r ScanReport) -> Vec<&'r Vulnerability> {
        let text = self.text.trim().to_lowercase();
        let has_text = |found: &str| found.to_lowercase().contains(&text);
        let lowest = Severity::ALL.into_iter().find(|severity| name(*severity) == self.severity);
        let admits = |found: &&Vulnerability| {
            let mut packages = found.packages.iter();
            lowest.is_none_or(|lowest| found.severity >= lowest)
                && (!self.is_fixable || found.packages.iter().any(|it| !it.fixed.is_empty()))
                && (has_text(&found.id)
                    || has_text(&found.title)
                    || packages.any(|it| has_text(&it.name)))
        };
        report.vulnerabilities.iter().filter(admits).collect()
    }

    fn form(&self) -> Markup {
        html! {
            form.filters action="#vulnerabilities" aria-label="Filter vulnerabilities" {
                input type="hidden" name="platform" value=(self.platform);
                label { "Filter " input type="search" name="cve" value=(self.text) placeholder="CVE or package"; }
                label {
                    "Severity "
                    select name="severity" {
                        option value="" { "any" }
                        @for severity in [Severity::Critical, Severity::High, Severity::Medium] {
                            option value=(name(severity)) selected[name(severity) == self.severity] { (name(severity)) @if severity != Severity::Critical { " or worse" } }
                        }
                    }
                }
                label { input type="checkbox" name="fixable" checked[self.is_fixable]; " Has a fix" }
                button { "Apply" }
            }
        }
    }
}

/// The highest severity in all platforms of an image, with the number of vulnerabilities.
pub(crate) fn badge(frame: &PageFrame, image: &ImageView) -> Markup {
    html! {
        @if let Some(tally) = image.vulnerabilities {
            @match tally.worst() {
                Some((worst, count)) => {
                    " " span class={ "badge " (css_class(worst)) } title={ (counts(&tally)) " vulnerabilities" } {
                        (count) " " (name(worst))
                        @if image.platforms.len() > 1 { " in " (image.platforms.len()) " platforms" }
                    }
                }
                None => { " " span.badge.added title="No known vulnerabilities" { "clean" } }
            }
        } @else if frame.are_scanned && image.kind == ArtifactKind::Image {
            " " span.badge.doubtful title="Its vulnerabilities are unknown" { "not scanned" }
        }
    }
}

/// The class of a severity.
fn css_class(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "critical",
        Severity::High => "removed",
        Severity::Medium => "doubtful",
        Severity::Low | Severity::Unknown => "",
    }
}

/// The part of an image's page. `details` show which command added a package.
pub(crate) fn vulnerabilities(
    frame: &PageFrame,
    image: &str,
    scan: &ImageScanState,
    details: Option<&ManifestDetails>,
    filter: &VulnerabilityFilter,
) -> Markup {
    let report = match scan {
        ImageScanState::Off => return html! {},
        ImageScanState::Waiting => {
            return html! { h2 id="vulnerabilities" { "Vulnerabilities" } p.quiet { "This image has not been scanned yet." } };
        }
        ImageScanState::Done(report) => report,
    };
    let tally = SeverityCounts::of(report);
    let scanned = i64::try_from(report.scanned_unix_ms).unwrap_or(i64::MAX);
    let found = filter.apply(report);
    let left = found.len().saturating_sub(SHOWN) + report.left_out;
    let shown: Vec<Vulnerability> = found.iter().take(SHOWN).copied().cloned().collect();
    let (first, further) = shown.split_at(shown.len().min(FIRST));
    html! {
        h2 id="vulnerabilities" { "Vulnerabilities" }
        p {
            @if !report.error.is_empty() { "This image could not be scanned: " (report.error) }
            @else if tally.total() == 0 { "None are known." }
            @else { (counts(&tally)) }
            @if let Some(details) = details.filter(|details| !details.platform.is_empty()) { span.quiet { " · " (details.platform) } }
            span.quiet { " · scanned by " (report.scanner) " " (format::ago(scanned, frame.now_unix_ms)) }
        }
        @if !report.vulnerabilities.is_empty() { (filter.form()) }
        @if found.len() < report.vulnerabilities.len() { p role="status" { (found.len()) " of " (report.vulnerabilities.len()) " match the filter." } }
        @if !first.is_empty() { (table(first, details)) }
        @if !further.is_empty() {
            details.more { summary { "Show " (further.len()) " more" } (table(further, details)) }
        }
        @if left > 0 { p { (format::number(left as u64)) " more: " code { "zot scan CONFIG " (image) } " lists them." } }
    }
}

/// A table of vulnerabilities.
pub(crate) fn table(found: &[Vulnerability], details: Option<&ManifestDetails>) -> Markup {
    let has_layers = details.is_some_and(|details| {
        found
            .iter()
            .flat_map(|found| &found.packages)
            .any(|package| details.step_of(&package.layer).is_some())
    });
    html! {
        div.wide {
            table.stack {
                thead { tr { th { "Vulnerability" } th { "Severity" } th { "Package" } th { "Fixed in" } @if has_layers { th { "Added by" } } th { "Title" } } }
                tbody { @for found in found { (row(found, details.filter(|_| has_layers))) } }
            }
        }
    }
}

fn command(step: &BuildStep) -> String {
    let (shown, rest) = step.command.split_at(step.command.floor_char_boundary(COMMAND_BYTES_MAX));
    readable(shown) + if rest.is_empty() { "" } else { "…" }
}

fn row(found: &Vulnerability, details: Option<&ManifestDetails>) -> Markup {
    html! {
        tr {
            td.name { a href=(link::search(&found.id)) title="Images with this vulnerability" { (found.id) } }
            td { span class={ "badge " (css_class(found.severity)) } { (name(found.severity)) } }
            td { @for package in &found.packages { div { (package.name) " " (package.installed) } } }
            td {
                @if found.packages.iter().any(|package| !package.fixed.is_empty()) {
                    span.narrow-only { "fixed in " }
                    @for package in &found.packages { div { @if package.fixed.is_empty() { "–" } @else { (package.fixed) } } }
                }
            }
            @if let Some(details) = details {
                td.long {
                    @for package in &found.packages {
                        @if let Some(step) = details.step_of(&package.layer) { div { code { (command(step)) } } }
                    }
                }
            }
            td.long {
                @if is_link(&found.reference) {
                    a href=(found.reference) rel="noreferrer" { @if found.title.is_empty() { "more" } @else { (found.title) } }
                } @else { (found.title) }
            }
        }
    }
}

/// The numbers of vulnerabilities, the worst first.
pub(crate) fn counts(tally: &SeverityCounts) -> String {
    let counts = Severity::ALL.into_iter().zip(tally.counts).rev().filter(|(_, count)| *count > 0);
    counts
        .map(|(severity, count)| format!("{count} {}", name(severity)))
        .collect::<Vec<_>>()
        .join(", ")
}

fn name(severity: Severity) -> String {
    severity.name().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_badge_distinguishes_unscanned_from_clean_and_lists_its_platforms() {
        let shown = |are_scanned, counts: Option<[usize; 5]>| {
            let image = ImageView {
                repository: "app".parse().unwrap(),
                tag: String::new(),
                tags: Vec::new(),
                digest: zot_oci::Digest::sha256(b""),
                kind: ArtifactKind::Image,
                size: 0,
                platforms: vec!["linux/amd64".to_owned(), "linux/arm64".to_owned()],
                built_unix_ms: 0,
                pushed_unix_ms: 0,
                pushed_by: String::new(),
                pulls: 0,
                signatures: std::sync::Arc::default(),
                vulnerabilities: counts.map(|counts| SeverityCounts { counts }),
                deletable: Vec::new(),
                was: None,
                verdict: zot_search::PullVerdict::Allowed,
                workloads: Some(0),
            };
            badge(&PageFrame { are_scanned, ..PageFrame::default() }, &image).0
        };
        assert_eq!(shown(false, None), "");
        assert!(shown(true, None).contains("not scanned"));
        assert!(shown(true, Some([0; 5])).contains("clean"));
        assert!(shown(true, Some([0, 0, 0, 1, 11])).contains("11 critical in 2 platforms"));
    }

    #[test]
    fn the_filter_selects_by_text_severity_and_fix() {
        let found = |id: &str, severity| Vulnerability {
            id: id.to_owned(),
            severity,
            ..Vulnerability::default()
        };
        let vulnerabilities =
            vec![found("CVE-1", Severity::Critical), found("CVE-2", Severity::Low)];
        let report = ScanReport { vulnerabilities, ..ScanReport::default() };
        let ids = |text: &str, severity: &str, is_fixable| {
            let (text, severity) = (text.to_owned(), severity.to_owned());
            let filter = VulnerabilityFilter { text, severity, is_fixable, platform: 0 };
            filter
                .apply(&report)
                .iter()
                .map(|found| found.id.as_str())
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(ids("", "", false), "CVE-1 CVE-2");
        assert_eq!(ids("cve-2", "", false), "CVE-2");
        assert_eq!(ids("", "high", false), "CVE-1");
        assert_eq!(ids("", "", true), "");
    }
}
