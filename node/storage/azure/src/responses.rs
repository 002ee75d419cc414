//! Parses the XML in Azure's responses.

use std::time::SystemTime;

use aws_smithy_xml::decode::{Document, ScopedDecoder, XmlDecodeError, try_data};
use zot_bucket::{BoxError, BucketListEntry, IncompleteListing};

/// A result page of blobs.
#[derive(Debug, Default)]
pub(crate) struct BlobsPage {
    pub(crate) blobs: Vec<BucketListEntry<String>>,
    /// The beginning of the next result page, if there is one.
    pub(crate) marker: Option<String>,
    /// Whether an entry is a directory. Only accounts with a hierarchical namespace have those.
    pub(crate) has_directories: bool,
}

/// A key that Azure lends to sign presigned URLs.
#[derive(Debug, Clone, Default)]
pub(crate) struct DelegationKey {
    /// The names of the fields that a presigned URL repeats, with their values.
    pub(crate) fields: Vec<(&'static str, String)>,
    pub(crate) key: String,
}

fn document(text: &[u8]) -> Result<&str, BoxError> {
    Ok(std::str::from_utf8(text)?.trim_start_matches('\u{feff}'))
}

/// Reads a list of blobs.
pub(crate) fn blobs_page(text: &[u8]) -> Result<BlobsPage, BoxError> {
    let (mut page, mut is_whole) = (BlobsPage::default(), false);
    let mut document = Document::new(document(text)?);
    let mut root = document.root_element()?;
    while let Some(mut element) = root.next_tag() {
        match element.start_el().local() {
            "Blobs" => {
                while let Some(mut blob) = element.next_tag() {
                    let (entry, is_directory) = blob_entry(&mut blob)?;
                    if entry.what.is_empty() {
                        return Err(IncompleteListing::UnnamedEntry.into());
                    }
                    page.has_directories |= is_directory;
                    page.blobs.push(entry);
                }
            }
            "NextMarker" => {
                page.marker =
                    Some(try_data(&mut element)?.into_owned()).filter(|marker| !marker.is_empty());
                is_whole = true;
            }
            _ => {}
        }
    }
    // The decoder stops silently at broken XML. Every list ends with this element, if an empty one.
    is_whole
        .then_some(page)
        .ok_or_else(|| "the response is not a whole list: it has no `NextMarker`".into())
}

/// Reads an entry of a list, and whether it is a directory.
fn blob_entry(
    blob: &mut ScopedDecoder<'_, '_>,
) -> Result<(BucketListEntry<String>, bool), XmlDecodeError> {
    let mut entry = BucketListEntry { what: String::new(), since: None, size: 0 };
    let mut is_directory = false;
    while let Some(mut field) = blob.next_tag() {
        match field.start_el().local() {
            "Name" => entry.what = try_data(&mut field)?.into_owned(),
            "Properties" => {
                while let Some(mut property) = field.next_tag() {
                    match property.start_el().local() {
                        "Last-Modified" => {
                            entry.since = httpdate::parse_http_date(&try_data(&mut property)?).ok();
                        }
                        "ResourceType" => is_directory = try_data(&mut property)? == "directory",
                        "Content-Length" => {
                            entry.size = try_data(&mut property)?.parse().unwrap_or_default();
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    Ok((entry, is_directory))
}

/// Reads the text of an error.
pub(crate) fn error_message(text: &[u8]) -> Option<String> {
    let mut document = Document::new(document(text).ok()?);
    let mut root = document.root_element().ok()?;
    while let Some(mut element) = root.next_tag() {
        if element.start_el().local() == "Message" {
            // The other lines have the number of the request and the time.
            return try_data(&mut element).ok()?.lines().next().map(str::to_owned);
        }
    }
    None
}

/// Reads a key for presigned URLs.
pub(crate) fn delegation_key(text: &[u8]) -> Result<DelegationKey, BoxError> {
    let mut found = DelegationKey::default();
    let mut document = Document::new(document(text)?);
    let mut root = document.root_element()?;
    while let Some(mut element) = root.next_tag() {
        let name = match element.start_el().local() {
            "SignedOid" => "skoid",
            "SignedTid" => "sktid",
            "SignedStart" => "skt",
            "SignedExpiry" => "ske",
            "SignedService" => "sks",
            "SignedVersion" => "skv",
            "Value" => "",
            _ => continue,
        };
        let value = try_data(&mut element)?.into_owned();
        if name.is_empty() { found.key = value } else { found.fields.push((name, value)) }
    }
    Ok(found)
}

/// Returns a time as Azure writes it in presigned URLs.
pub(crate) fn iso(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_with_its_marker() {
        let text = "\u{feff}<?xml version=\"1.0\" encoding=\"utf-8\"?><EnumerationResults ServiceEndpoint=\"x\"><Prefix>a</Prefix><Blobs><Blob><Name>a&amp;b</Name><Properties><Last-Modified>Wed, 09 Sep 2009 09:20:02 GMT</Last-Modified><Content-Length>12</Content-Length><BlobType>BlockBlob</BlobType></Properties></Blob></Blobs><NextMarker>2!8</NextMarker></EnumerationResults>";
        let page = blobs_page(text.as_bytes()).unwrap();
        let [blob] = page.blobs.as_slice() else { panic!("{page:?}") };
        assert_eq!((blob.what.as_str(), blob.size), ("a&b", 12));
        assert!(blob.since.is_some());
        assert_eq!(page.marker.as_deref(), Some("2!8"));
        let last = "<EnumerationResults><Blobs/><NextMarker/></EnumerationResults>";
        let page = blobs_page(last.as_bytes()).unwrap();
        assert!(page.blobs.is_empty() && page.marker.is_none());
        assert!(blobs_page(b"\xff").is_err());
        let (cut, _) = text.split_once("</Blobs>").unwrap();
        for incomplete in [cut, "<html><body>Sign in to the proxy</body></html>"] {
            assert!(blobs_page(incomplete.as_bytes()).is_err(), "{incomplete}");
        }
    }

    #[test]
    fn errors_have_a_text() {
        let text = "<Error><Code>BlobNotFound</Code><Message>The specified blob does not exist.\nRequestId:1</Message></Error>";
        assert_eq!(
            error_message(text.as_bytes()).as_deref(),
            Some("The specified blob does not exist.")
        );
        assert_eq!(error_message(b"<html>"), None);
    }
}
