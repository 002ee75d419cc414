//! Images in use: their workloads, and the sources that report them.

use maud::{Markup, html};
use zot_admin::CheckedRule;
use zot_contract::{UseSource, UsedImage};
use zot_oci::{Digest, RepositoryName};
use zot_search::{ImageView, VulnerabilityLookup};

use crate::{format, frame::PageFrame, link};

/// The workloads that a list of several images shows for each.
const WORKLOADS_SHOWN: usize = 10;

/// A search among the images in use. Empty texts are no condition.
#[derive(Debug, Default)]
pub struct UseQuery {
    /// A repository, optionally with a tag or a digest.
    pub image: String,
    /// The identifier of a vulnerability.
    pub vulnerability: String,
    /// Whether a pull policy must refuse the image, at least in a dry run.
    pub is_blocked: bool,
    /// The beginning of the result page.
    pub cursor: String,
}

/// A result page of images in use.
#[derive(Debug, Default)]
pub struct UsedImageList {
    /// The images.
    pub images: Vec<UsedImageView>,
    /// The images that were skipped because their vulnerabilities are unknown.
    pub unscanned: u64,
    /// The cursor of the next page.
    pub next: Option<String>,
}

/// An image in use.
#[derive(Debug)]
pub struct UsedImageView {
    /// Its repository.
    pub repository: RepositoryName,
    /// Its workloads, with their names if the reader may see them.
    pub used: UsedImage,
    /// The pull policy that refuses it, if the search asked for that.
    pub refusal: Option<CheckedRule>,
}

/// A source, as far as the reader may see it.
#[derive(Debug)]
pub struct UseSourceView {
    /// The source.
    pub source: UseSource,
    /// Whether the reader may remove it.
    pub may_remove: bool,
}

/// The page of the images in use. An error says what is wrong with the query.
pub fn images_in_use(
    frame: &PageFrame,
    query: &UseQuery,
    found: &Result<UsedImageList, String>,
    sources: &[UseSourceView],
) -> String {
    let silent =
        sources.iter().filter(|it| it.source.is_silent && !it.source.scope.is_empty()).count()
            as u64;
    let missing: u64 = sources.iter().map(|it| it.source.missing).sum();
    let content = html! {
        h1 { "Images in use" }
        p.quiet { "Clusters and hosts report what they run with " code { "zot in-use" } ". Retention and garbage collection keep these images." }
        @if silent > 0 {
            div.notice.doubtful { p { a href="#sources" { (format::count(silent, "source is", "sources are")) " silent" } ". Retention is paused there, and this list may be outdated." } }
        }
        @if missing > 0 {
            div.notice.removed { p { a href="#sources" { (format::count(missing, "image is", "images are")) " running, but no longer pullable" } ". No search finds such images." } }
        }
        form.filters action="/in-use" {
            label { "Image " input name="image" value=(query.image) placeholder="team/app:v1"; }
            @if frame.are_scanned { label { "Vulnerability " input name="vulnerability" value=(query.vulnerability) placeholder="CVE-2024-3094"; } }
            label { input type="checkbox" name="blocked" checked[query.is_blocked]; " Fails a pull policy" }
            button { "Apply" }
        }
        @match found {
            Ok(found) => (results(query, found)),
            Err(reason) => div.notice.removed role="alert" { p { "Cannot search: " (format::message(reason)) "." } },
        }
        @if !sources.is_empty() {
            h2 id="sources" { "Sources" }
            div.wide {
                table.stack {
                    thead { tr { th { "Source" } th { "Last report" } th { "Uses" } th { "Reporter" } th { "Repositories" } td {} } }
                    tbody { @for view in sources { (source_row(frame, view)) } }
                }
            }
        }
    };
    frame.page("Images in use", &content)
}

fn results(query: &UseQuery, found: &UsedImageList) -> Markup {
    let shown = if found.images.len() == 1 { usize::MAX } else { WORKLOADS_SHOWN };
    html! {
        @if found.unscanned > 0 {
            div.notice.doubtful { p { (format::count(found.unscanned, "image in use has", "images in use have")) " no scan result for the digest that runs, and may be affected too." } }
        }
        @if found.images.is_empty() && found.next.is_none() { p { "Found no image in use." } }
        ul.cards {
            @for UsedImageView { repository, used, refusal } in &found.images {
                li {
                    @match used.tags.first() {
                        Some(tag) => a.name href=(link::image(repository.as_str(), tag.as_str())) { (repository) ":" (tag) },
                        None => a.name href=(link::search(&format!("{repository}@{}", used.digest))) { (repository) "@" (format::short(&used.digest)) },
                    }
                    @if let Some(rule) = refusal {
                        " " @if rule.dry_run { span.badge.doubtful { "would be blocked" } } @else { span.badge.critical { "blocked" } }
                        p { (format::message(&rule.reason)) }
                    }
                    (workloads(repository.as_str(), used, shown))
                }
            }
        }
        @if let Some(next) = &found.next {
            nav.pager aria-label="Pagination" {
                a rel="next" href={
                    "/in-use?image=" (link::encoded(&query.image)) "&vulnerability=" (link::encoded(&query.vulnerability))
                    @if query.is_blocked { "&blocked=on" } "&cursor=" (link::encoded(next))
                } { "Next →" }
            }
        }
    }
}

fn workloads(repository: &str, used: &UsedImage, shown: usize) -> Markup {
    let further = used.workloads.saturating_sub(used.named.len().min(shown) as u64);
    html! {
        p.quiet {
            (format::count(used.workloads, "workload", "workloads")) " of " (format::count(used.sources, "source", "sources"))
            @if used.named.is_empty() { ". Their names need the action " code { "viewWorkloads" } "." }
        }
        @if !used.named.is_empty() {
            table.values { tbody {
                @for workload in used.named.iter().take(shown) {
                    tr { th scope="row" { (workload.source) } td.long { @if workload.name.is_empty() { "unnamed" } @else { (workload.name) } } }
                }
            } }
            @if further > 0 { p { a href=(link_of(repository, &used.digest)) { (format::number(further)) " more" } } }
        }
    }
}

fn source_row(frame: &PageFrame, UseSourceView { source, may_remove }: &UseSourceView) -> Markup {
    html! {
        tr {
            td.name { (source.name) @if source.scope.is_empty() { " " span.badge.doubtful { "revoked" } } @else if source.is_silent { " " span.badge.doubtful { "silent" } } }
            td { @match source.reported_unix_ms { Some(time) => (format::ago(time.cast_signed(), frame.now_unix_ms)), None => "none" } }
            td.long {
                (format::count(source.images, "image", "images"))
                @if source.missing > 0 { " " span.badge.critical { (format::number(source.missing)) " not pullable" } }
                @for image in &source.missing_images { div { code { (image) } } }
            }
            td { (source.reporter) }
            td.long { @for rule in &source.scope { code { (rule.pattern) } @if !rule.except.is_empty() { " except " code { (rule.except.join(" ")) } } " " } }
            td {
                @if *may_remove {
                    button.danger data-delete={ "/zot/api/v1/in-use/sources/" (link::encoded(&source.name)) }
                        data-name={ "the source " (source.name) ", and let retention remove its images after the grace period, even if they still run" } aria-label={ "Remove " (source.name) } hidden { "Remove" }
                }
            }
        }
    }
}

fn link_of(repository: &str, digest: &Digest) -> String {
    format!("/in-use?image={}", link::encoded(&format!("{repository}@{digest}")))
}

/// The badge of an image in a list.
pub(crate) fn badge(image: &ImageView) -> Markup {
    html! {
        @match image.workloads {
            Some(0) => {}
            Some(count) => { " " a.badge href=(link_of(image.repository.as_str(), &image.digest)) { "in use by " (format::number(count)) } }
            None => { " " span.badge.doubtful title="The reports of images in use were not read in time" { "use not checked" } }
        }
    }
}

/// The part of an image's page that shows where it runs.
pub(crate) fn section(repository: &str, used: Option<&[UsedImage]>) -> Markup {
    html! {
        @match used.map(<[_]>::first) {
            Some(None) => {}
            Some(Some(used)) => { h2 id="in-use" { "In use" } (workloads(repository, used, WORKLOADS_SHOWN)) }
            None => p.quiet { "Whether this image is in use could not be read in time." },
        }
    }
}

/// Leads from the search for a vulnerability to its workloads, which also run untagged images.
pub(crate) fn vulnerability_link(frame: &PageFrame, text: &str) -> Markup {
    html! {
        @if frame.sees_use() && frame.are_scanned && VulnerabilityLookup::is_identifier(text) {
            p { a href={ "/in-use?vulnerability=" (link::encoded(text.trim())) } { "Workloads with this vulnerability" } }
        }
    }
}
