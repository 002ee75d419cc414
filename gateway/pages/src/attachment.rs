//! The page of an attachment of an image, such as an SBOM.

use maud::{Markup, html};
use zot_oci::Descriptor;
use zot_search::{Attachment, AttachmentText, ListedPackage};

use crate::{
    format,
    frame::PageFrame,
    image_parts::{files, kind, values},
    link,
    markdown::markdown,
};

/// The maximum number of packages on a page. The file has all.
const PACKAGES: usize = 1000;

/// The page of what is attached to an image.
pub fn attachment(
    frame: &PageFrame,
    (repository, tag): (&str, &str),
    referrer: &Descriptor,
    attachment: &Attachment,
) -> String {
    let title = kind(referrer);
    let digest = attachment.details.digest.map(|digest| digest.to_string()).unwrap_or_default();
    let image = link::image(repository, tag);
    let page = format!("{image}?attached={}", link::encoded(&digest));
    let content = html! {
        p.path { a href=(image) { (repository) ":" (tag) } }
        h1 { (title) }
        p { code { (digest) } }
        @match &attachment.text {
            AttachmentText::None => {}
            AttachmentText::Packages(packages) => (table(packages)),
            AttachmentText::Markdown(text) => div.text { (markdown(text)) },
            AttachmentText::Plain(text) => pre.document { (text) },
        }
        @if !attachment.details.files.is_empty() { (files(&page, &attachment.details.files)) }
        (values("Annotations", &attachment.details.annotations, false))
    };
    frame.page(&format!("{title} of {repository}:{tag}"), &content)
}

fn table(packages: &[ListedPackage]) -> Markup {
    html! {
        p { (format::count(packages.len() as u64, "package", "packages")) }
        div.wide {
            table.stack {
                thead { tr { th { "Package" } th { "Version" } th { "Licence" } } }
                tbody {
                    @for package in packages.iter().take(PACKAGES) {
                        tr { td.name { (package.name) } td { (package.version) } td { (package.licence) } }
                    }
                }
            }
        }
        @if packages.len() > PACKAGES { p { "The file below lists all packages." } }
    }
}
