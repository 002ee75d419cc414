//! The searchable facts of a manifest: read once, when its digest is first seen.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use parking_lot::RwLock;
use serde_json::Value;
use zot_contract::DescribedImage;
use zot_oci::{Digest, Manifest, ManifestKind, media_types};

use crate::{artifact_kind::ArtifactKind, image_labels::ImageLabels, scans::ManifestFindings};

/// The longest text of an image that is kept, in bytes. Longer ones are cut.
const TEXT_BYTES_MAX: usize = 4 << 10;

/// The longest media type or part of a platform that is kept, in bytes. Valid ones are shorter.
const WORD_BYTES_MAX: usize = 256;

/// The facts about a manifest that do not depend on its repository.
#[derive(Debug)]
pub(crate) struct ManifestFacts {
    pub(crate) digest: Digest,
    /// The media type in its OCI form, which zot's command line expects.
    pub(crate) media_type: Word,
    pub(crate) artifact_type: Word,
    /// The size of the manifest itself, in bytes.
    pub(crate) bytes: u64,
    /// The size with its config and layers. An index may list it thousands of times.
    size: u64,
    pub(crate) config: Option<ContentReference>,
    pub(crate) layers: Vec<ContentReference>,
    /// The manifests that an index lists.
    pub(crate) children: Vec<ChildManifest>,
    /// Whether it belongs to the image that its tag names, as a signature of cosign does.
    pub(crate) is_attachment: bool,
    /// When it was built, in milliseconds since the Unix epoch; zero if unknown.
    pub(crate) built_unix_ms: i64,
    pub(crate) platform: IndexedPlatform,
    /// Most images have none.
    texts: Option<Box<ImageTexts>>,
    /// Its labels and annotations.
    pub(crate) labels: ImageLabels,
    /// The last scan for known vulnerabilities.
    scan: RwLock<Option<Arc<ManifestFindings>>>,
}

/// A text that is often the same, and then takes no memory of its own.
pub(crate) type Word = Cow<'static, str>;

/// Such texts.
const WORDS: [&str; 14] = [
    "",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
    "linux",
    "windows",
    "amd64",
    "arm64",
    "arm/v7",
    "arm64/v8",
    "386",
    "ppc64le",
    "s390x",
];

fn word(text: &str) -> Word {
    let text = cut_to(text, WORD_BYTES_MAX);
    WORDS
        .iter()
        .find(|word| **word == text)
        .map_or_else(|| Cow::Owned(text.to_owned()), |word| Cow::Borrowed(*word))
}

/// A blob or manifest that a manifest names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ContentReference {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
}

/// An entry of an index.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ChildManifest {
    pub(crate) digest: Digest,
    pub(crate) platform: IndexedPlatform,
}

/// An operating system and an architecture with its variant; empty if unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IndexedPlatform {
    pub(crate) os: Word,
    pub(crate) arch: Word,
}

/// The texts that describe an image; empty if it has none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ImageTexts {
    pub(crate) description: String,
    pub(crate) licenses: String,
    pub(crate) vendor: String,
    pub(crate) documentation: String,
    pub(crate) source: String,
    pub(crate) title: String,
    pub(crate) authors: String,
    pub(crate) labels: String,
}

impl ManifestFacts {
    /// Reads a manifest with its config. Fields that are missing or of another type count as empty:
    /// clients can pull such images too.
    pub(crate) fn read(digest: Digest, image: &DescribedImage) -> Self {
        let manifest: Value = serde_json::from_slice(&image.manifest).unwrap_or_default();
        let config: Value = serde_json::from_slice(&image.config).unwrap_or_default();
        let described = manifest.get("config").and_then(content);
        let artifact_type =
            [text(&manifest, "artifactType"), text(&manifest["config"], "mediaType")];
        let texts = ImageTexts::read(&manifest, &config);
        let layers: Vec<_> = list(&manifest, "layers").filter_map(content).collect();
        let bytes = image.manifest.len() as u64;
        let sizes = described.iter().chain(&layers).map(|content| content.size);
        Self {
            digest,
            media_type: word(&media_type(image)),
            artifact_type: word(
                artifact_type.into_iter().find(|text| !text.is_empty()).unwrap_or_default(),
            ),
            bytes,
            size: sizes.fold(bytes, u64::saturating_add),
            config: described,
            layers,
            children: list(&manifest, "manifests").filter_map(child).collect(),
            is_attachment: is_attachment(&manifest, image),
            built_unix_ms: built(&manifest, &config),
            platform: platform(&config),
            texts: (texts != ImageTexts::default()).then(|| Box::new(texts)),
            labels: ImageLabels::read(&manifest, &config),
            scan: RwLock::default(),
        }
    }

    /// The texts that describe the image.
    pub(crate) fn texts(&self) -> ImageTexts {
        self.texts.as_deref().cloned().unwrap_or_default()
    }

    /// The sentence that describes the image; empty if there is none.
    pub(crate) fn description(&self) -> &str {
        self.texts.as_deref().map_or("", |texts| &texts.description)
    }

    /// The kind of the artifact.
    pub(crate) fn kind(&self) -> ArtifactKind {
        ArtifactKind::of(&self.artifact_type)
    }

    /// The last scan for known vulnerabilities, in whichever repository.
    pub(crate) fn scan(&self) -> Option<Arc<ManifestFindings>> {
        self.scan.read().clone()
    }

    /// Whether a condition admits the last scan. Without a scan it does not.
    pub(crate) fn has_finding(&self, is_wanted: impl Fn(&ManifestFindings) -> bool) -> bool {
        self.scan.read().as_deref().is_some_and(is_wanted)
    }

    /// Notes a scan.
    pub(crate) fn note_scan(&self, scan: Option<Arc<ManifestFindings>>) {
        *self.scan.write() = scan;
    }

    /// Takes the last scan from another summary of the same manifest, if this one has none.
    pub(crate) fn take_scan(&self, other: &Self) {
        let (found, mut scan) = (other.scan(), self.scan.write());
        if scan.is_none() {
            *scan = found;
        }
    }

    /// Whether it is an index, which may also list nothing, or further indexes.
    pub(crate) fn is_index(&self) -> bool {
        self.media_type == media_types::OCI_INDEX.as_str()
    }

    /// Whether containers can run it. Charts and other artifacts have configs of other types, and
    /// attestations are for the platform `unknown`.
    pub(crate) fn is_runnable(&self) -> bool {
        let configs = [
            "application/vnd.oci.image.config.v1+json",
            "application/vnd.docker.container.image.v1+json",
        ];
        configs.iter().any(|config| self.artifact_type == *config) && self.platform.os != "unknown"
    }

    /// The size of the manifest with its config and layers, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Whether it is one of these manifests, or names one of these digests.
    pub(crate) fn names_any(&self, digests: &BTreeSet<Digest>) -> bool {
        let contents = self.config.iter().chain(&self.layers).map(|content| &content.digest);
        let mut named = contents.chain(self.children.iter().map(|child| &child.digest));
        digests.contains(&self.digest) || named.any(|digest| digests.contains(digest))
    }

    /// The digests of everything that the manifest names, each once.
    pub(crate) fn names(&self) -> BTreeSet<Digest> {
        let contents = self.config.iter().chain(&self.layers).map(|content| content.digest);
        contents.chain(self.children.iter().map(|child| child.digest)).collect()
    }
}

impl ImageTexts {
    fn read(manifest: &Value, config: &Value) -> Self {
        let sources = [&manifest["annotations"], &config["config"]["Labels"]];
        let find = |key: &str, former: &str| {
            let keys =
                [format!("org.opencontainers.image.{key}"), format!("org.label-schema.{former}")];
            let found = keys
                .iter()
                .flat_map(|key| sources.iter().map(|source| text(source, key)))
                .find(|text| !text.is_empty());
            cut(found.unwrap_or_default())
        };
        let authors = find("authors", "authors");
        Self {
            description: find("description", "description"),
            licenses: find("licenses", "license"),
            vendor: find("vendor", "vendor"),
            documentation: find("documentation", "usage"),
            source: find("source", "vcs-url"),
            title: find("title", "name"),
            authors: if authors.is_empty() { cut(text(config, "author")) } else { authors },
            labels: cut(sources
                .iter()
                .map(|source| text(source, "org.label-schema.labels"))
                .find(|text| !text.is_empty())
                .unwrap_or_default()),
        }
    }

    /// These texts, with those of `other` in place of missing ones.
    pub(crate) fn or(&self, other: &Self) -> Self {
        let or =
            |one: &String, other: &String| if one.is_empty() { other.clone() } else { one.clone() };
        Self {
            description: or(&self.description, &other.description),
            licenses: or(&self.licenses, &other.licenses),
            vendor: or(&self.vendor, &other.vendor),
            documentation: or(&self.documentation, &other.documentation),
            source: or(&self.source, &other.source),
            title: or(&self.title, &other.title),
            authors: or(&self.authors, &other.authors),
            labels: or(&self.labels, &other.labels),
        }
    }
}

impl IndexedPlatform {
    /// Its name, like `linux/amd64`; empty if unknown.
    pub(crate) fn name(&self) -> String {
        if self.is_empty() { String::new() } else { self.to_string() }
    }

    /// Whether nothing is known of it.
    pub(crate) fn is_empty(&self) -> bool {
        self.os.is_empty() && self.arch.is_empty()
    }
}

fn is_attachment(manifest: &Value, image: &DescribedImage) -> bool {
    // Most manifests need not be parsed once more.
    let has_files = list(manifest, "layers").any(|layer| text(layer, "mediaType").contains(".tar"));
    !has_files
        && Manifest::parse_served(&image.media_type, &image.manifest)
            .is_ok_and(|parsed| parsed.is_attachment())
}

fn media_type(image: &DescribedImage) -> String {
    let known = match ManifestKind::of(&image.media_type) {
        Some(ManifestKind::Image) => media_types::OCI_MANIFEST,
        Some(ManifestKind::Index) => media_types::OCI_INDEX,
        None => image.media_type.clone(),
    };
    known.to_string()
}

fn list<'v>(value: &'v Value, key: &str) -> impl Iterator<Item = &'v Value> {
    value.get(key).and_then(Value::as_array).into_iter().flatten()
}

fn text<'v>(value: &'v Value, key: &str) -> &'v str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn cut(text: &str) -> String {
    cut_to(text, TEXT_BYTES_MAX).to_owned()
}

/// The beginning of a text, cut between characters.
pub(crate) fn cut_to(text: &str, bytes_max: usize) -> &str {
    text.get(..text.floor_char_boundary(bytes_max)).unwrap_or_default()
}

fn content(value: &Value) -> Option<ContentReference> {
    Some(ContentReference {
        digest: text(value, "digest").parse().ok()?,
        size: value.get("size").and_then(Value::as_u64).unwrap_or_default(),
    })
}

fn child(value: &Value) -> Option<ChildManifest> {
    Some(ChildManifest {
        digest: text(value, "digest").parse().ok()?,
        platform: platform(&value["platform"]),
    })
}

/// The platform in a config, or in an entry of an index.
fn platform(value: &Value) -> IndexedPlatform {
    let (arch, variant) = (text(value, "architecture"), text(value, "variant"));
    let arch = if variant.is_empty() || arch.is_empty() {
        word(arch)
    } else {
        word(&format!("{arch}/{variant}"))
    };
    IndexedPlatform { os: word(text(value, "os")), arch }
}

/// When an image was built: as its annotations or labels say, or its config, or the last entry of
/// its history.
fn built(manifest: &Value, config: &Value) -> i64 {
    let sources = [&manifest["annotations"], &config["config"]["Labels"]];
    let named = ["org.opencontainers.image.created", "org.label-schema.build-date"];
    let named = sources.iter().flat_map(|source| named.iter().map(|key| text(source, key)));
    let last = config
        .get("history")
        .and_then(Value::as_array)
        .and_then(|history| history.last())
        .map_or("", |last| text(last, "created"));
    named.chain([text(config, "created"), last]).find_map(unix_ms).unwrap_or_default()
}

/// Parses a time. Go writes the year 1 for a time that is not set.
pub(crate) fn unix_ms(text: &str) -> Option<i64> {
    let time = chrono::DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis();
    (time >= 0).then_some(time)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use zot_contract::suite::content::{CONFIG, LAYER, describe};

    use super::*;

    fn described(manifest: &Value, config: &Value) -> DescribedImage {
        let media_type = media_types::DOCKER_MANIFEST;
        let (manifest, config) = (manifest.to_string().into(), config.to_string().into());
        DescribedImage {
            media_type,
            manifest,
            config,
            referrers: Vec::new(),
            indexes: Vec::new(),
            index_deleted_unix_ms: 0,
        }
    }

    #[test]
    fn an_image_is_described_by_its_manifest_then_by_its_config() {
        let manifest = json!({
            "config": describe(CONFIG, b"config"),
            "layers": [describe(LAYER, b"layer")],
            "annotations": { "org.opencontainers.image.title": "From the manifest", "org.label-schema.vendor": "Old" },
        });
        let config = json!({
            "os": "linux", "architecture": "arm", "variant": "v7", "created": "2024-05-01T10:00:00.5+02:00", "author": "Ann",
            "config": { "Labels": { "org.opencontainers.image.title": "From the config", "org.opencontainers.image.vendor": "New" } },
        });
        let summary = ManifestFacts::read(Digest::sha256(b""), &described(&manifest, &config));
        assert_eq!(summary.media_type, media_types::OCI_MANIFEST.as_str());
        assert_eq!(summary.size(), manifest.to_string().len() as u64 + 6 + 5);
        assert_eq!(summary.platform, IndexedPlatform { os: "linux".into(), arch: "arm/v7".into() });
        assert_eq!(summary.built_unix_ms, 1_714_550_400_500);
        let ImageTexts { title, vendor, authors, .. } = &summary.texts();
        assert_eq!([title, vendor, authors], ["From the manifest", "New", "Ann"]);
    }

    #[test]
    fn broken_documents_are_described_as_far_as_they_can_be_read() {
        let broken = json!({ "layers": [null, { "digest": "x" }, describe(LAYER, b"layer")], "annotations": [], "config": 7 });
        let summary = ManifestFacts::read(
            Digest::sha256(b""),
            &described(
                &broken,
                &json!({ "created": "0001-01-01T00:00:00Z", "history": [null], "os": 7 }),
            ),
        );
        assert_eq!(
            (summary.layers.len(), summary.built_unix_ms, summary.platform.is_empty()),
            (1, 0, true)
        );
        ManifestFacts::read(Digest::sha256(b""), &described(&json!(null), &json!("x")));
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        assert_eq!(cut(&"ä".repeat(TEXT_BYTES_MAX)).len(), TEXT_BYTES_MAX);
        assert_eq!(cut(&format!("x{}", "ä".repeat(TEXT_BYTES_MAX))).len(), TEXT_BYTES_MAX - 1);
    }
}
