//! The list of an archive's content.

use std::{
    collections::{BTreeMap, HashSet},
    fmt::{self, Display},
    str::FromStr,
    time::SystemTime,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zot_oci::{Digest, MediaType, RepositoryName, Tag};
use zot_timing::{rfc3339_millis, unix_ms};

use crate::{ArchiveError, Result};

/// The names of the list and of its signature in an archive.
pub(crate) const LIST_NAME: &str = "zot-export.json";
pub(crate) const SIGNATURE_NAME: &str = "zot-export.json.sig";

/// The names of the files for other tools, in the order in which an archive has them.
pub(crate) const LAYOUT_NAMES: [&str; 3] = ["oci-layout", "index.json", "manifest.json"];

/// The format that this release writes, and the newest that it reads.
pub(crate) const VERSION: u32 = 1;

/// The largest list. It has room for about 400,000 images.
pub(crate) const LIST_BYTES_MAX: u64 = 512 << 20;

/// The most bytes of all manifests of an archive. Both commands hold them in memory.
pub(crate) const MANIFESTS_BYTES_MAX: u64 = 2 << 30;

/// The most bytes of all files of an archive. No sum of sizes overflows below it.
const ARCHIVE_BYTES_MAX: u64 = 1 << 60;

/// The hexadecimal digits of a short digest. If two digests begin alike, an export leaves out too
/// much, and the import names what is missing.
const SHORT_DIGITS: usize = 16;

/// The tags of a repository and the digests of its pinned images, each with the short digests of its
/// manifest and then of everything that belongs to it, between spaces.
pub(crate) type DeliveredTags = BTreeMap<String, String>;

/// The content of an archive, and what a registry has after it was imported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveList {
    pub(crate) version: u32,
    /// When the export began.
    pub(crate) created: ExportTime,
    /// The time of the export, or the date, that this one builds on.
    pub(crate) since: Option<ExportTime>,
    /// The files of [`LAYOUT_NAMES`].
    pub(crate) layout: [ListedFile; 3],
    /// The manifests. An index comes after those that it lists.
    pub(crate) manifests: Vec<ListedManifest>,
    /// The other content, in the order of the archive.
    pub(crate) blobs: Vec<ListedFile>,
    /// The content that the manifests need and the archive leaves out.
    pub(crate) base: Vec<BaseContent>,
    /// The tags of this export and of those that it builds on, by repository.
    pub(crate) delivered: BTreeMap<String, DeliveredTags>,
}

/// A file in an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListedFile {
    #[serde(with = "text")]
    pub(crate) digest: Digest,
    pub(crate) size: u64,
}

/// A manifest of a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ListedManifest {
    #[serde(with = "text")]
    pub(crate) repository: RepositoryName,
    #[serde(default, with = "texts", skip_serializing_if = "Vec::is_empty")]
    pub(crate) tags: Vec<Tag>,
    #[serde(with = "text")]
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    #[serde(with = "text")]
    pub(crate) media_type: MediaType,
    /// When the manifest and each of its tags were pushed, as far as the registry knew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pushed: Option<ExportTime>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tags_pushed: BTreeMap<String, ExportTime>,
    /// Whether the image is exported by its digest, so that the other side keeps it without a tag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) pinned: bool,
}

/// Content that the importing registry is expected to have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BaseContent {
    #[serde(with = "text")]
    pub(crate) digest: Digest,
    /// A repository that has it.
    #[serde(with = "text")]
    pub(crate) repository: RepositoryName,
}

/// A time by the clock of the exporting machine, to the millisecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ExportTime {
    pub(crate) unix_ms: u64,
}

impl ArchiveList {
    /// Reads a list. `place` names its file in errors.
    pub(crate) fn parse(bytes: &[u8], place: &str) -> Result<Self> {
        #[derive(Deserialize)]
        struct ListVersion {
            version: u32,
        }
        let unreadable = |error: serde_json::Error| {
            // The error may quote the file.
            let error = error.to_string().replace(char::is_control, " ");
            ArchiveError::Refused(format!(
                "{place} is damaged, or does not come from `zot export`: cannot read its list: {error}"
            ))
        };
        let ListVersion { version } = serde_json::from_slice(bytes).map_err(unreadable)?;
        if version > VERSION {
            return Err(ArchiveError::Refused(format!(
                "{place} has format {version}, and this release reads up to {VERSION}: use the release that exported it"
            )));
        }
        let list: Self = serde_json::from_slice(bytes).map_err(unreadable)?;
        list.check_sizes()?;
        Ok(list)
    }

    /// Returns the bytes of the list.
    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>> {
        self.check_sizes()?;
        serde_json::to_vec(self)
            .ok()
            .filter(|bytes| bytes.len() as u64 <= LIST_BYTES_MAX)
            .ok_or_else(too_large)
    }

    fn check_sizes(&self) -> Result<()> {
        let manifests =
            self.manifests.iter().map(|manifest| manifest.size).fold(0, u64::saturating_add);
        let files = self.layout.iter().chain(&self.blobs);
        let others = files.map(|file| file.size).fold(0, u64::saturating_add);
        if manifests > MANIFESTS_BYTES_MAX || others > ARCHIVE_BYTES_MAX {
            return Err(too_large());
        }
        Ok(())
    }

    /// Returns the files of the manifests in the order of the archive. Repositories share one.
    pub(crate) fn manifest_files(&self) -> Vec<ListedFile> {
        let mut seen = HashSet::new();
        let first = self.manifests.iter().filter(|manifest| seen.insert(manifest.digest));
        first.map(|manifest| ListedFile { digest: manifest.digest, size: manifest.size }).collect()
    }

    /// Returns the name and size of each entry that follows the list and its signature.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (String, u64)> {
        let layout = LAYOUT_NAMES.iter().zip(self.layout);
        let content = self.manifest_files().into_iter().chain(self.blobs.iter().copied());
        layout
            .map(|(name, file)| ((*name).to_owned(), file.size))
            .chain(content.map(|file| (blob_name(&file.digest), file.size)))
    }
}

/// Returns the error for more images than an archive can have.
pub(crate) fn too_large() -> ArchiveError {
    ArchiveError::Refused(
        "too many images for one archive: export fewer repositories at a time".to_owned(),
    )
}

impl ListedFile {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self { digest: Digest::sha256(bytes), size: bytes.len() as u64 }
    }
}

impl ListedManifest {
    /// Returns the name of the image for people.
    pub(crate) fn name(&self) -> String {
        match self.tags.first() {
            Some(tag) => format!("{}:{tag}", self.repository),
            None => format!("{}@{}", self.repository, self.digest),
        }
    }
}

/// Returns the name of content in an image layout.
pub(crate) fn blob_name(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm(), digest.hex())
}

/// Returns the beginning of a digest. The list names delivered content by it, so that it stays
/// small beside a few new images.
pub(crate) fn short(digest: &Digest) -> String {
    let mut hex = digest.hex();
    hex.truncate(SHORT_DIGITS);
    hex
}

impl From<SystemTime> for ExportTime {
    fn from(time: SystemTime) -> Self {
        Self { unix_ms: unix_ms(time) }
    }
}

impl Display for ExportTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        rfc3339_millis(self.unix_ms).fmt(f)
    }
}

impl FromStr for ExportTime {
    type Err = humantime::TimestampError;

    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        humantime::parse_rfc3339(text).map(Self::from)
    }
}

impl Serialize for ExportTime {
    fn serialize<S: Serializer>(&self, to: S) -> std::result::Result<S::Ok, S::Error> {
        text::serialize(self, to)
    }
}

impl<'de> Deserialize<'de> for ExportTime {
    fn deserialize<D: Deserializer<'de>>(from: D) -> std::result::Result<Self, D::Error> {
        text::deserialize(from)
    }
}

/// Writes a value as its text.
mod text {
    use std::{fmt::Display, str::FromStr};

    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(value: &impl Display, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(value)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
        from: D,
    ) -> Result<T, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}

/// Writes values as their texts.
mod texts {
    use std::{fmt::Display, str::FromStr};

    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(
        values: &[impl Display],
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_seq(values.iter().map(ToString::to_string))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
        from: D,
    ) -> Result<Vec<T>, D::Error> {
        let texts = Vec::<String>::deserialize(from)?;
        texts.iter().map(|text| text.parse().map_err(D::Error::custom)).collect()
    }
}
