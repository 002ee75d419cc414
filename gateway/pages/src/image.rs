//! An image or another artifact: its platforms, layers and settings, and its base and derived
//! images.

use maud::{Markup, html};
use zot_contract::UsedImage;
use zot_search::{ArtifactKind, ImageAround, ImageView, ManifestDetails, SeverityCounts};

use crate::{
    commands::commands,
    format,
    frame::PageFrame,
    history::{TagHistory, by, earlier},
    image_parts::{attached, derived, files, layers, related, values},
    in_use, link,
    markdown::markdown,
    tag_policies::{TagPolicies, blocked_banner},
    vulnerabilities::{ImageScanState, VulnerabilityFilter, badge, vulnerabilities},
};

/// An image with the details of one of its manifests.
#[derive(Debug)]
pub struct ImagePage<'a> {
    /// The image.
    pub around: &'a ImageAround,
    /// The details of the manifest that is shown.
    pub details: Option<&'a ManifestDetails>,
    /// The number of the platform that is shown.
    pub shown: usize,
    /// The earlier values of its tag.
    pub history: TagHistory,
    /// The known vulnerabilities for this platform.
    pub scan: ImageScanState,
    /// The pull policies of its repository, with what they say about this platform.
    pub rules: Vec<(String, String)>,
    /// The reasons why they refuse this platform.
    pub refusals: Vec<String>,
    /// The other policies' effect on its tag.
    pub policies: TagPolicies,
    /// The vulnerabilities to list.
    pub filter: VulnerabilityFilter,
    /// The first of its files in Markdown.
    pub readme: Option<String>,
    /// Its workloads, if it is in use; nothing if that could not be read.
    pub used: Option<Vec<UsedImage>>,
}

/// The page of an image.
pub fn image(frame: &PageFrame, page: &ImagePage<'_>) -> String {
    let ImagePage {
        around,
        details,
        shown,
        history,
        scan,
        rules,
        refusals,
        policies,
        filter,
        readme,
        used,
    } = page;
    let ImageView { repository, tag, digest, kind, .. } = &around.image;
    let (name, manifest) = (repository.as_str(), *details);
    let content = html! {
        (link::parts_of(name, frame.project.as_deref()))
        (head(frame, &around.image, policies))
        @match manifest.filter(|_| around.manifests.len() > 1) {
            Some(manifest) => (blocked_banner(&format!("{tag} for {}", platform(&manifest.platform)), refusals)),
            None => (blocked_banner(tag, refusals)),
        }
        (summary(around, manifest, scan))
        (commands(frame, name, tag, *kind))
        p.digest {
            code { (digest) } " "
            button data-copy=(digest) aria-label="Copy the digest" hidden { "Copy" }
            @if around.image.deletable.contains(tag) && !policies.prevents_delete(tag) { (delete(name, tag)) }
        }
        (compare(around))
        (in_use::section(name, used.as_deref()))
        @if around.manifests.len() > 1 { (platforms(name, tag, around, *shown)) }
        @match manifest {
            Some(manifest) => (contents(frame, name, tag, manifest)),
            None => p { "The manifests of this image are not stored in this registry." },
        }
        @if let Some(text) = readme { h2 { "Description" } div.text { (markdown(text)) } }
        // Scanners know images only.
        @if *kind == ArtifactKind::Image { (vulnerabilities(frame, &format!("{name}:{tag}"), scan, manifest, filter)) }
        (values("Pull policies", rules, false))
        (attached(name, tag, &around.referrers))
        (related("Base images", "bases", &around.bases, frame))
        (derived(around, frame))
        (earlier(frame, name, history))
    };
    frame.page(&format!("{name}:{tag}"), &content)
}

fn head(frame: &PageFrame, image: &ImageView, policies: &TagPolicies) -> Markup {
    let name = image.repository.as_str();
    let others: Vec<&String> = image.tags.iter().filter(|tag| **tag != image.tag).collect();
    html! {
        h1 {
            a href=(link::repository(name)) { (name) } ":" (image.tag)
            (format::kind(image.kind))
            @if image.vulnerabilities.is_none() { (badge(frame, image)) }
            (format::signatures(&image.signatures))
            (policies.badges(std::slice::from_ref(&image.tag)))
        }
        p.quiet {
            (format::size(image.size))
            @if image.platforms.len() > 1 { " in " (image.platforms.len()) " platforms" }
            @if image.built_unix_ms > 0 { " · built " (format::ago(image.built_unix_ms, frame.now_unix_ms)) }
            @if image.pushed_unix_ms > 0 { " · pushed " (format::ago(image.pushed_unix_ms, frame.now_unix_ms)) (by(&image.pushed_by)) }
            " · " (format::count(image.pulls, "pull", "pulls"))
            @if !others.is_empty() {
                " · also "
                @for (number, tag) in others.iter().enumerate() {
                    @if number > 0 { ", " }
                    a href=(link::image(name, tag)) { (tag) }
                }
            }
        }
    }
}

/// Links to the parts of the page, with their numbers.
fn summary(
    around: &ImageAround,
    manifest: Option<&ManifestDetails>,
    scan: &ImageScanState,
) -> Markup {
    let count = |count: usize, one, several| format::count(count as u64, one, several);
    let mut parts: Vec<(&str, String)> = Vec::new();
    if let Some(manifest) = manifest {
        parts.push(match manifest.files.len() {
            0 => ("layers", count(manifest.layers.len(), "layer", "layers")),
            files => ("files", count(files, "file", "files")),
        });
    }
    if let ImageScanState::Done(report) = scan
        && report.error.is_empty()
    {
        let worst = SeverityCounts::of(report).worst();
        let text = worst.map_or("no vulnerabilities".to_owned(), |(severity, count)| {
            format!("{count} {}", severity.name().to_lowercase())
        });
        // Lists count the vulnerabilities of all platforms.
        let shown = manifest.filter(|_| around.manifests.len() > 1);
        let shown = shown.map(|shown| format!(" in {}", platform(&shown.platform)));
        parts.push(("vulnerabilities", text + &shown.unwrap_or_default()));
    } else if !matches!(scan, ImageScanState::Off) && around.image.kind == ArtifactKind::Image {
        parts.push(("vulnerabilities", "not scanned".to_owned()));
    }
    if !around.referrers.is_empty() {
        parts.push(("attached", count(around.referrers.len(), "attached", "attached")));
    }
    if let Some(base) = around.bases.first() {
        parts.push(("bases", format!("based on {}:{}", base.repository, base.tag)));
    }
    if around.derived.total > 0 {
        let derived = count(around.derived.total, "derived image", "derived images");
        parts.push(("derived", derived));
    }
    html! {
        nav.parts aria-label="Sections of this page" {
            @for (id, text) in parts { a href={ "#" (id) } { (text) } }
        }
    }
}

/// The form that compares the image with another tag, which is the release before at first.
fn compare(around: &ImageAround) -> Markup {
    let ImageView { repository, tag, .. } = &around.image;
    html! {
        @if let Some(before) = &around.before {
            form.filters action=(link::image(repository.as_str(), tag)) {
                label { "Compare with " input name="with" value=(before) list="tags" autocomplete="off" required; }
                datalist id="tags" { @for other in &around.others { option value=(other) {} } }
                button { "Compare" }
            }
        }
    }
}

fn platforms(name: &str, tag: &str, around: &ImageAround, shown: usize) -> Markup {
    html! {
        nav.tabs aria-label="Platforms" {
            @for (number, manifest) in around.manifests.iter().enumerate() {
                a href={ (link::image(name, tag)) "?platform=" (number) } aria-current=[(number == shown).then_some("page")] { (platform(around.platform(manifest))) }
            }
        }
    }
}

fn platform(name: &str) -> &str {
    match name {
        "" => "unknown platform",
        // BuildKit marks its attestations so.
        "unknown/unknown" => "attestation",
        name => name,
    }
}

fn contents(frame: &PageFrame, name: &str, tag: &str, manifest: &ManifestDetails) -> Markup {
    html! {
        @if manifest.files.is_empty() {
            h2 id="layers" { "Layers" }
            p.quiet { (platform(&manifest.platform)) ", " (format::size(manifest.size)) }
            (layers(frame, manifest))
        } @else {
            (values("About", &manifest.facts, false))
            (files(&link::image(name, tag), &manifest.files))
        }
        (values("Configuration", &manifest.settings, false))
        (values("Environment", &manifest.environment, false))
        (values("Labels", &manifest.labels, true))
        (values("Annotations", &manifest.annotations, true))
    }
}

/// The button that deletes a tag.
fn delete(name: &str, tag: &str) -> Markup {
    html! { button.danger data-delete-tags=(tag) data-repository=(name) aria-label={ "Delete " (name) ":" (tag) } hidden { "Delete" } }
}
