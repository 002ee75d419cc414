//! Files that the web UI shows: attachments of an image, and Markdown descriptions.

use futures::TryStreamExt as _;
use serde_json::Value;
use zot_contract::{BlobBody, Result};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use crate::{
    ArtifactFile, ImageSearch, ManifestDetails, RegistryCallScope, manifest_facts::cut_to,
    workers::take_turn,
};

/// The largest file whose content is read, in bytes.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Files above this size, in bytes, are in memory one at a time.
const LARGE_FILE_BYTES: u64 = 256 << 10;

/// The most memory for a parsed JSON document, and about what an object and any other value take,
/// in bytes. An SBOM of the largest size needs about half of it.
const PARSED_BYTES_MAX: usize = 128 << 20;
const OBJECT_BYTES: usize = 700;
const VALUE_BYTES: usize = 100;

/// The longest text that is shown, in bytes. Longer ones are cut.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// A manifest that belongs to an image, with the content of its first file.
#[derive(Debug, Clone, Default)]
pub struct Attachment {
    /// The details of the manifest.
    pub details: ManifestDetails,
    /// The content.
    pub text: AttachmentText,
}

/// The content of a file, as people can read it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum AttachmentText {
    /// It is no text, or too large.
    #[default]
    None,
    /// An SBOM.
    Packages(Vec<ListedPackage>),
    /// A text in Markdown.
    Markdown(String),
    /// Another text.
    Plain(String),
}

/// A package in an SBOM.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedPackage {
    /// Its name.
    pub name: String,
    /// Its version; empty if unknown.
    pub version: String,
    /// Its licence; empty if unknown.
    pub licence: String,
}

impl ImageSearch {
    /// Reads a manifest of a repository with the content of its first file. The caller has checked
    /// that the reader may see it.
    ///
    /// # Errors
    /// The registry cannot read it at the moment.
    #[boxed]
    pub async fn attachment(
        &self,
        repository: &RepositoryName,
        manifest: Digest,
    ) -> Result<Option<Attachment>> {
        let Some(details) = self.details(repository, manifest).await? else {
            return Ok(None);
        };
        let text = match details.files.first() {
            Some(file) => self.read_text(repository, file).await?,
            None => AttachmentText::None,
        };
        Ok(Some(Attachment { details, text }))
    }

    /// Reads the first file in Markdown among those of a manifest, if there is one.
    ///
    /// # Errors
    /// The registry cannot read it at the moment.
    #[boxed]
    pub async fn readme(
        &self,
        repository: &RepositoryName,
        manifest: Digest,
    ) -> Result<Option<String>> {
        let details = self.details(repository, manifest).await?;
        let mut files = details.iter().flat_map(|details| &details.files);
        let Some(file) = files.find(|file| file.is_markdown()) else { return Ok(None) };
        match self.read_text(repository, file).await? {
            AttachmentText::Markdown(text) => Ok(Some(text)),
            _ => Ok(None),
        }
    }

    /// Opens a file of a repository. The caller has checked that the reader may see it.
    ///
    /// # Errors
    /// The registry cannot read it at the moment.
    #[boxed]
    pub async fn open_file(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobBody> {
        let cx = self.source.context(RegistryCallScope::Repository(repository));
        self.source.registry.read_blob(&cx, repository, digest, None).await
    }

    async fn read_text(
        &self,
        repository: &RepositoryName,
        file: &ArtifactFile,
    ) -> Result<AttachmentText> {
        // The descriptor may state any size, so the stored one decides. A cache need not fetch a
        // file that is declared too large, though.
        if file.size > FILE_BYTES_MAX {
            return Ok(AttachmentText::None);
        }
        let mut body = self.open_file(repository, &file.digest).await?;
        if body.size > FILE_BYTES_MAX {
            return Ok(AttachmentText::None);
        }
        let mut _turn = None;
        if body.size > LARGE_FILE_BYTES {
            // An open blob may hold a connection to the store, which must not wait here.
            drop(body);
            _turn = Some(take_turn(&self.previewing).await?);
            body = self.open_file(repository, &file.digest).await?;
        }
        let gathered = body.in_memory().try_fold(Vec::new(), |mut bytes, piece| async move {
            bytes.extend_from_slice(&piece);
            Ok(bytes)
        });
        let (file, bytes) = (file.clone(), gathered.await?);
        self.workers.try_run(move || AttachmentText::read(&file, &bytes)).await
    }
}

impl AttachmentText {
    fn read(file: &ArtifactFile, bytes: &[u8]) -> Self {
        let Ok(text) = std::str::from_utf8(bytes) else { return Self::None };
        if text.contains('\0') {
            return Self::None;
        }
        if file.is_markdown() {
            return Self::Markdown(cut(text));
        }
        let fits = parsed_bytes(bytes) <= PARSED_BYTES_MAX;
        let Some(Ok(document)) = fits.then(|| serde_json::from_str::<Value>(text)) else {
            return Self::Plain(cut(text));
        };
        // An attestation has the document inside.
        let packages = [&document, &document["predicate"]].into_iter().find_map(packages);
        packages.map_or_else(|| Self::Plain(indented(&document)), Self::Packages)
    }
}

fn cut(text: &str) -> String {
    cut_to(text, TEXT_BYTES_MAX).to_owned()
}

/// Estimates the memory of a JSON document after parsing, which can be 100 times its size.
fn parsed_bytes(json: &[u8]) -> usize {
    let bytes = json.iter().map(|byte| match byte {
        b'{' => OBJECT_BYTES,
        b'[' | b',' => VALUE_BYTES,
        _ => 1,
    });
    bytes.fold(0, usize::saturating_add)
}

/// The beginning of a document with indentation, which can multiply its size.
fn indented(document: &Value) -> String {
    let mut buffer = vec![0; TEXT_BYTES_MAX];
    let mut unused = &mut buffer[..];
    // This fails when the buffer is full.
    let _ = serde_json::to_writer_pretty(&mut unused, document);
    let length = TEXT_BYTES_MAX - unused.len();
    buffer[..length].utf8_chunks().next().map_or("", |chunk| chunk.valid()).to_owned()
}

/// The packages in a document of SPDX or CycloneDX.
fn packages(document: &Value) -> Option<Vec<ListedPackage>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut packages: Vec<ListedPackage> = if document["spdxVersion"].is_string() {
        let licence = |package: &Value| {
            let stated = ["licenseConcluded", "licenseDeclared"].map(|key| text(&package[key]));
            stated.into_iter().find(|licence| !licence.is_empty() && licence != "NOASSERTION")
        };
        let read = |package: &Value| ListedPackage {
            name: text(&package["name"]),
            version: text(&package["versionInfo"]),
            licence: licence(package).unwrap_or_default(),
        };
        document["packages"].as_array()?.iter().map(read).collect()
    } else if document["bomFormat"] == "CycloneDX" {
        let licence = |package: &Value| {
            let first = &package["licenses"][0];
            let stated = [&first["license"]["id"], &first["license"]["name"], &first["expression"]];
            stated.into_iter().map(text).find(|licence| !licence.is_empty())
        };
        let read = |package: &Value| ListedPackage {
            name: text(&package["name"]),
            version: text(&package["version"]),
            licence: licence(package).unwrap_or_default(),
        };
        document["components"].as_array()?.iter().map(read).collect()
    } else {
        return None;
    };
    packages.sort_unstable();
    packages.dedup();
    Some(packages)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(name: &str, text: &str) -> AttachmentText {
        let digest = Digest::sha256(text.as_bytes());
        let file =
            ArtifactFile { name: name.to_owned(), media_type: String::new(), digest, size: 1 };
        AttachmentText::read(&file, text.as_bytes())
    }

    #[test]
    fn a_bill_of_materials_is_a_list_of_packages() {
        let package = ListedPackage {
            name: "zlib".to_owned(),
            version: "1.3".to_owned(),
            licence: "Zlib".to_owned(),
        };
        let spdx = json!({ "spdxVersion": "SPDX-2.3", "packages": [{ "name": "zlib", "versionInfo": "1.3", "licenseConcluded": "NOASSERTION", "licenseDeclared": "Zlib" }] });
        let cyclonedx = json!({ "bomFormat": "CycloneDX", "components": [{ "name": "zlib", "version": "1.3", "licenses": [{ "license": { "id": "Zlib" } }] }] });
        for document in [&spdx, &json!({ "predicate": spdx }), &cyclonedx] {
            let expected = AttachmentText::Packages(vec![package.clone()]);
            assert_eq!(read("sbom.json", &document.to_string()), expected, "{document}");
        }
    }

    #[test]
    fn other_files_are_texts_if_they_can_be_read() {
        assert_eq!(read("README.md", "# A"), AttachmentText::Markdown("# A".to_owned()));
        assert_eq!(read("LICENSE", "x"), AttachmentText::Plain("x".to_owned()));
        assert_eq!(read("a.bin", "a\0"), AttachmentText::None);
    }

    #[test]
    fn json_is_indented_only_as_far_as_it_is_shown_and_parsed_only_if_it_fits() {
        assert_eq!(read("a.json", "[1]"), AttachmentText::Plain("[\n  1\n]".to_owned()));
        let nested = format!("{}{}0{}", "[".repeat(100), "0,".repeat(1000), "]".repeat(100));
        let AttachmentText::Plain(shown) = read("a.json", &nested) else { panic!("no text") };
        assert_eq!(shown.len(), TEXT_BYTES_MAX);
        let objects = format!("[{}0]", r#"{"":0},"#.repeat(PARSED_BYTES_MAX / OBJECT_BYTES));
        assert_eq!(read("a.json", &objects), AttachmentText::Plain(cut(&objects)));
    }
}
