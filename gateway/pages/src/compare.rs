//! The comparison of two tags: first what changed, then the files.

use std::collections::BTreeSet;

use maud::{Markup, html};
use zot_findings::{ScanReport, Vulnerability};
use zot_search::{ComparedLayer, FileChange, FileChanges, ImageComparison, PropertyDifference};

use crate::{commands::readable, format, frame::PageFrame, link, vulnerabilities::table};

/// Two tags of a repository.
#[derive(Debug)]
pub struct ComparisonPage<'a> {
    /// The repository.
    pub repository: &'a str,
    /// The tag that someone has.
    pub before: &'a str,
    /// The tag that someone wants.
    pub after: &'a str,
    /// The platform that is compared; empty if unknown.
    pub platform: &'a str,
    /// Other tags to choose from.
    pub others: &'a [String],
    /// The vulnerabilities that only one of the images has, if both were scanned.
    pub vulnerabilities: Option<VulnerabilityChanges>,
    /// The files that differ, if someone asked for them, or the reason why they are unknown.
    pub files: Option<Result<FileChanges, String>>,
}

/// The vulnerabilities that only one of two images has.
#[derive(Debug, Default)]
pub struct VulnerabilityChanges {
    /// Those of the first one.
    pub fixed: Vec<Vulnerability>,
    /// Those of the second one.
    pub gained: Vec<Vulnerability>,
}

impl VulnerabilityChanges {
    /// Compares the vulnerabilities of two images.
    pub fn between(old: &ScanReport, new: &ScanReport) -> Self {
        let without = |report: &ScanReport, other: &ScanReport| {
            let known: BTreeSet<&str> =
                other.vulnerabilities.iter().map(|found| found.id.as_str()).collect();
            let found = report.vulnerabilities.iter();
            found.filter(|found| !known.contains(found.id.as_str())).cloned().collect()
        };
        Self { fixed: without(old, new), gained: without(new, old) }
    }
}

/// The page that compares two tags.
pub fn compare(
    frame: &PageFrame,
    compared: &ComparisonPage<'_>,
    comparison: &ImageComparison,
) -> String {
    let ComparisonPage { repository, before, after, platform, vulnerabilities, files, .. } =
        compared;
    let content = html! {
        p.path { a href=(link::repository(repository)) { (repository) } }
        h1 { (before) " → " (after) }
        p {
            "An upgrade from " a href=(link::image(repository, before)) { (before) } " to "
            a href=(link::image(repository, after)) { (after) } " pulls " strong { (format::size(comparison.pulled_bytes())) }
            @if !platform.is_empty() { " for " (platform) } ". "
            a href=(link::comparison(repository, after, before)) { "Swap" }
        }
        (choice(compared))
        h2 { "What changed" }
        (layers(comparison))
        (differences(&comparison.differences, before, after))
        @if let Some(changes) = vulnerabilities { (vulnerability_changes(changes)) }
        h2 { "Files" }
        @match files {
            None => p { a href={ (link::comparison(repository, before, after)) "&files=on" } rel="nofollow" { "Compare the files" } ", which reads all layers and may take a while." },
            Some(Ok(changes)) => (file_changes(changes, before, after)),
            Some(Err(reason)) => p.error role="alert" { "The files cannot be compared: " (reason) "." },
        }
    };
    frame.page(&format!("{repository}: {before} → {after}"), &content)
}

/// The form for other tags, which can be typed.
fn choice(compared: &ComparisonPage<'_>) -> Markup {
    let ComparisonPage { repository, before, after, others, .. } = compared;
    html! {
        form.filters action=(link::repository(repository)) {
            label { "From " input name="tag" value=(before) list="tags" autocomplete="off" required; }
            label { "to " input name="tag" value=(after) list="tags" autocomplete="off" required; }
            datalist id="tags" { @for other in *others { option value=(other) {} } }
            button.main name="compare" value="typed" { "Compare" }
        }
    }
}

fn layers(comparison: &ImageComparison) -> Markup {
    let row = |class: &str, sign: &str, compared: &ComparedLayer| {
        html! {
            tr {
                td class={ "name long " (class) } { (sign) " " code { (readable(&compared.command)) } }
                td { (format::size(compared.layer.size)) }
                td { code title=(compared.layer.digest) { (format::short(&compared.layer.digest)) } }
            }
        }
    };
    html! {
        @if comparison.added.is_empty() && comparison.removed.is_empty() {
            p { "Both have the same layers." }
        } @else {
            div.wide {
                table.stack {
                    thead { tr { th { "Layer" } th { "Size" } th { "Digest" } } }
                    tbody {
                        @for layer in &comparison.removed { (row("removed", "−", layer)) }
                        @for layer in &comparison.added { (row("added", "+", layer)) }
                    }
                }
            }
            @if !comparison.common.is_empty() {
                details.more {
                    summary { (format::count(comparison.common.len() as u64, "layer is", "layers are")) " the same" }
                    div.wide { table.stack { tbody { @for layer in &comparison.common { (row("", "", layer)) } } } }
                }
            }
        }
    }
}

/// A value of one of the images. On a narrow window, its sign says of which one.
fn value(class: &str, sign: &str, value: Option<&str>) -> Markup {
    html! { td class={ "long " (class) } { @if let Some(value) = value { span.narrow-only { (sign) } (value) } } }
}

fn differences(differences: &[PropertyDifference], before: &str, after: &str) -> Markup {
    html! {
        @if differences.is_empty() {
            p { "Settings, environment, labels and annotations are the same." }
        } @else {
            div.wide {
                table.stack {
                    thead { tr { th { "Name" } th { (before) } th { (after) } } }
                    tbody {
                        @for difference in differences {
                            tr {
                                td.name title=(difference.list) { (difference.name) }
                                (value("removed", "− ", difference.before.as_deref()))
                                (value("added", "+ ", difference.after.as_deref()))
                            }
                        }
                    }
                }
            }
        }
    }
}

fn vulnerability_changes(changes: &VulnerabilityChanges) -> Markup {
    let VulnerabilityChanges { fixed, gained } = changes;
    let lists = [("gained", "removed", gained), ("fixed", "added", fixed)];
    html! {
        h2 id="vulnerabilities" { "Vulnerabilities" }
        p {
            span.added { (fixed.len()) " fixed" } ", " span.removed { (gained.len()) " gained" }
        }
        @for (text, class, found) in lists {
            @if !found.is_empty() {
                details.more open[found.len() <= 10] {
                    summary class=(class) { (found.len()) " " (text) }
                    (table(found, None))
                }
            }
        }
    }
}

fn file_changes(changes: &FileChanges, before: &str, after: &str) -> Markup {
    let FileChanges { added, removed, changed, largest } = changes;
    let size = |label: &str, size: Option<u64>| html! { @if let Some(size) = size { span.narrow-only { (label) } (format::size(size)) } };
    html! {
        @if largest.is_empty() {
            p { "All files are the same." }
        } @else {
            p {
                (format::number(*added as u64)) " new, " (format::number(*removed as u64)) " gone, " (format::number(*changed as u64)) " with other content. "
                @if added + removed + changed > largest.len() { "Largest size differences:" }
            }
            div.wide {
                table.stack {
                    thead { tr { th { "File" } th { (before) } th { (after) } th { "Difference" } } }
                    tbody {
                        @for FileChange { path, before, after } in largest {
                            @let (old, new) = (before.unwrap_or_default(), after.unwrap_or_default());
                            tr {
                                td.name { (path) }
                                td { (size("was ", *before)) }
                                td { (size("now ", *after)) }
                                td {
                                    @if new == old { "same size" }
                                    @else { @if new > old { "+" } @else { "−" } (format::size(new.abs_diff(old))) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
