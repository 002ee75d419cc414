//! The known vulnerabilities of an image, the worst first.

use maud::{Markup, html};
use zot_findings::{ScanReport, Severity, Vulnerability};
use zot_search::{BuildStep, ManifestDetails, SeverityCounts};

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

/// The highest severity in a list, with the number of vulnerabilities.
pub(crate) fn badge(tally: Option<SeverityCounts>) -> Markup {
    html! {
        @if let Some(tally) = tally {
            @match tally.worst() {
                Some((worst, count)) => { " " span class={ "badge " (css_class(worst)) } title={ (counts(&tally)) " vulnerabilities" } { (count) " " (name(worst)) } }
                None => { " " span.badge.added title="No known vulnerabilities" { "clean" } }
            }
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
    let left = report.vulnerabilities.len().saturating_sub(SHOWN) + report.left_out;
    let shown = report.vulnerabilities.get(..SHOWN).unwrap_or(&report.vulnerabilities);
    let (first, further) = shown.split_at(shown.len().min(FIRST));
    html! {
        h2 id="vulnerabilities" { "Vulnerabilities" }
        p {
            @if !report.error.is_empty() { "This image could not be scanned: " (report.error) }
            @else if tally.total() == 0 { "None are known." }
            @else { (counts(&tally)) }
            span.quiet { " · scanned by " (report.scanner) " " (format::ago(scanned, frame.now_unix_ms)) }
        }
        @if !first.is_empty() { (table(first, details)) }
        @if !further.is_empty() {
            details.more { summary { "Show " (further.len()) " more" } (table(further, details)) }
        }
        @if left > 0 { p { (format::number(left as u64)) " more: " code { "zot scan FILE " (image) } " lists them." } }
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
