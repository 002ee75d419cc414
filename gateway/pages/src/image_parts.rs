//! The parts of an image's page: layers, files, values, and what belongs to the image.

use maud::{Markup, html};
use zot_oci::Descriptor;
use zot_search::{ArtifactFile, BuildStep, ImageAround, ImageView, ManifestDetails};

use crate::{commands::readable, format, frame::PageFrame, link};

/// The width of the bar of layers, in its own units.
const BAR: f64 = 960.0;

/// The rows of a table that are shown at first.
const FIRST: usize = 12;

/// The maximum number of rows of a table. A config of 1 MiB can have 300,000 steps or variables.
const ROWS_MAX: usize = 1000;

/// The longest label that a search finds, in characters.
const SEARCHED_MAX: usize = 200;

/// The layers with the commands that made them.
pub(crate) fn layers(frame: &PageFrame, manifest: &ManifestDetails) -> Markup {
    let steps = manifest.steps.len();
    // Folding a few is not worth a click.
    let (first, further) = manifest.steps.split_at(if steps > FIRST + 3 { FIRST } else { steps });
    html! {
        (bar(manifest))
        (step_table(frame, first))
        @if !further.is_empty() {
            details.more { summary { "Show " (further.len()) " more steps" } (step_table(frame, further)) }
        }
    }
}

/// The layers as parts of a bar, by size.
fn bar(manifest: &ManifestDetails) -> Markup {
    let total = manifest.layers.iter().map(|layer| layer.size as f64).sum::<f64>().max(1.0);
    let mut x = 0.0;
    let parts = manifest.layers_with_commands().enumerate().map(|(number, (layer, command))| {
        let (width, at) = (layer.size as f64 / total * BAR, x);
        x += width;
        html! {
            rect class={ "tone" (number % 6) } x={ (format!("{at:.1}")) } y="0" width={ (format!("{:.1}", (width - 1.0).max(0.5))) } height="28" { title { (format::size(layer.size)) " " (readable(command)) } }
        }
    });
    html! { svg.bar viewBox={ "0 0 " (BAR) " 28" } preserveAspectRatio="none" role="img" aria-label="Layers by size" { @for part in parts { (part) } } }
}

fn step_table(frame: &PageFrame, steps: &[BuildStep]) -> Markup {
    html! {
        div.wide {
            table.stack {
                thead { tr { th { "Command" } th { "Size" } th { "Layer" } th { "When" } } }
                tbody { @for step in steps.iter().take(ROWS_MAX) { (step_row(frame, step)) } }
            }
        }
        (rows_left_out(steps.len()))
    }
}

fn rows_left_out(rows: usize) -> Markup {
    html! {
        @if rows > ROWS_MAX { p { (format::number((rows - ROWS_MAX) as u64)) " more are not shown." } }
    }
}

fn step_row(frame: &PageFrame, step: &BuildStep) -> Markup {
    html! {
        tr class=[step.is_empty.then_some("quiet")] {
            td.long.name { code title=(step.command) { (readable(&step.command)) } }
            td { @if let Some(layer) = step.layer { (format::size(layer.size)) } }
            td { @if let Some(layer) = step.layer { a href=(link::search(&layer.digest.to_string())) title="Images with this layer" { code { (format::short(&layer.digest)) } } } }
            td { @if step.created_unix_ms > 0 { (format::ago(step.created_unix_ms, frame.now_unix_ms)) } }
        }
    }
}

/// The files of an artifact, with links that download them.
pub(crate) fn files(page: &str, files: &[ArtifactFile]) -> Markup {
    html! {
        h2 id="files" { "Files" }
        div.wide {
            table.stack {
                thead { tr { th { "Name" } th { "Size" } th { "Type" } th { "Digest" } } }
                tbody {
                    @for (number, file) in files.iter().enumerate() {
                        tr {
                            td.name { a href={ (page) @if page.contains('?') { "&" } @else { "?" } "file=" (number) } download=(file.name) { (file.name) } }
                            td { (format::size(file.size)) }
                            td { (file.media_type) }
                            td { code title=(file.digest) { (format::short(&file.digest)) } }
                        }
                    }
                }
            }
        }
    }
}

/// Names with their values. Long lists are folded. If the values are `labels`, each leads to the
/// images that have the same.
pub(crate) fn values(title: &str, values: &[(String, String)], are_labels: bool) -> Markup {
    let is_searched = |name: &str, value: &str| {
        are_labels && !value.is_empty() && name.len() + value.len() < SEARCHED_MAX
    };
    html! {
        @if !values.is_empty() {
            details.part open[values.len() <= FIRST] {
                summary { h2 { (title) } " " span.quiet { (values.len()) } }
                div.wide {
                    table.values {
                        tbody {
                            @for (name, value) in values.iter().take(ROWS_MAX) {
                                tr {
                                    th scope="row" { (name) }
                                    td.long {
                                        @if is_searched(name, value) { a href=(link::search(&format!("{name}={value}"))) title="Images with the same" { (value) } }
                                        @else { (value) }
                                    }
                                }
                            }
                        }
                    }
                }
                (rows_left_out(values.len()))
            }
        }
    }
}

/// The attachments of an image, such as signatures and SBOMs.
pub(crate) fn attached(name: &str, tag: &str, referrers: &[Descriptor]) -> Markup {
    html! {
        @if !referrers.is_empty() {
            h2 id="attached" { "Attached" }
            div.wide {
                table.stack {
                    thead { tr { th { "Type" } th { "Size" } th { "Digest" } } }
                    tbody {
                        @for referrer in referrers {
                            @let page = format!("{}?attached={}", link::image(name, tag), link::encoded(&referrer.digest.to_string()));
                            tr {
                                td.name { a href=(page) { (kind(referrer)) } }
                                td { (format::size(referrer.size)) }
                                td { code title=(referrer.digest) { (format::short(&referrer.digest)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The type of an attached manifest, in words if it is a usual one.
pub(crate) fn kind(referrer: &Descriptor) -> &str {
    let kind = referrer.artifact_type.as_deref().unwrap_or(referrer.media_type.as_str());
    match kind {
        _ if kind.contains("spdx") => "SBOM (SPDX)",
        _ if kind.contains("cyclonedx") => "SBOM (CycloneDX)",
        _ if kind.contains("in-toto") => "Attestation (in-toto)",
        _ if kind.contains("cosign") || kind.contains("sigstore") => {
            "Signature or attestation (cosign)"
        }
        _ if kind.contains("notary") => "Signature (notation)",
        _ if kind.contains("markdown") => "Description",
        _ => kind,
    }
}

/// Images that belong to this one.
pub(crate) fn related(title: &str, id: &str, images: &[ImageView], frame: &PageFrame) -> Markup {
    html! {
        @if !images.is_empty() {
            h2 id=(id) { (title) }
            ul.plain {
                @for image in images {
                    li {
                        a href=(link::image(image.repository.as_str(), &image.tag)) { (image.repository) ":" (image.tag) }
                        span.quiet {
                            " "
                            @if image.tags.len() > 1 { "also " (image.tags.iter().skip(1).take(5).cloned().collect::<Vec<_>>().join(", ")) ", " }
                            (format::size(image.size))
                            @if image.built_unix_ms > 0 { ", " (format::ago(image.built_unix_ms, frame.now_unix_ms)) }
                        }
                    }
                }
            }
        }
    }
}

/// The derived images, which use this one as their base image. All of them have its last layer.
pub(crate) fn derived(around: &ImageAround, frame: &PageFrame) -> Markup {
    let left = around.derived.total - around.derived.entries.len();
    html! {
        (related("Derived images", "derived", &around.derived.entries, frame))
        @if let Some(layer) = around.last_layer.filter(|_| left > 0) {
            p { a href=(link::search(&layer.to_string())) { "Show all " (format::number(around.derived.total as u64)) } }
        }
    }
}
