//! The notes about an adoption. They are stored beside the content and not in rows, so that a
//! rebuild does not bring back what clients have deleted.
//!
//! A note that says "adopted" is only true while the rows or the image layouts have the image. So
//! each entry names its pass, and each note the *lineage* of the rows: a random number in a row,
//! which is lost with them. Under other rows, only the entries of projected passes count.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::{
    Error, Result,
    distribution::{DistributionTree, NOTES},
};
use zot_storage::tables::rows::DigestField;

/// The tags and manifests of a repository that passes have handled. Later passes leave them alone,
/// whatever has become of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct AdoptedContent {
    pub(super) manifests: BTreeMap<Digest, AdoptedManifest>,
    pub(super) tags: BTreeMap<Tag, AdoptedTag>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AdoptedManifest {
    pub(super) pass: u32,
    /// Whether it lacked a blob. Each pass looks for that again.
    pub(super) is_incomplete: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AdoptedTag {
    pub(super) pass: u32,
    pub(super) digest: Digest,
    /// The time of its link.
    pub(super) modified_unix_ms: u64,
    /// Whether the link need not be read while it has that time.
    pub(super) is_settled: bool,
}

/// The stored form of [`AdoptedContent`].
#[derive(Clone, PartialEq, Message)]
struct AdoptedContentNote {
    #[prost(fixed64, tag = "1")]
    lineage: u64,
    #[prost(message, repeated, tag = "2")]
    entries: Vec<AdoptedEntryField>,
}

/// A tag, or a manifest if `tag` is empty.
#[derive(Clone, PartialEq, Message)]
struct AdoptedEntryField {
    #[prost(message, required, tag = "1")]
    digest: DigestField,
    #[prost(uint32, tag = "2")]
    pass: u32,
    #[prost(string, tag = "3")]
    tag: String,
    #[prost(uint64, tag = "4")]
    modified_unix_ms: u64,
    #[prost(bool, tag = "5")]
    is_incomplete: bool,
    #[prost(bool, tag = "6")]
    is_settled: bool,
}

impl AdoptedContent {
    /// Reads the entries that count under rows of this `lineage`.
    pub(super) async fn read(
        tree: &dyn DistributionTree,
        name: &RepositoryName,
        lineage: u64,
        projected: u32,
    ) -> Result<Self> {
        let file = note_name(name);
        let mut content = Self::default();
        let Some(bytes) = tree.note(&file).await? else { return Ok(content) };
        let what = || format!("{NOTES}/{file} (delete it to adopt all of `{name}` again)");
        let note =
            AdoptedContentNote::decode(bytes).map_err(|error| Error::damaged(what(), error))?;
        for entry in note.entries {
            let AdoptedEntryField {
                digest,
                pass,
                tag,
                modified_unix_ms,
                is_incomplete,
                is_settled,
            } = entry;
            let digest = Digest::try_from(&digest)?;
            if note.lineage != lineage && pass > projected {
                continue;
            }
            if tag.is_empty() {
                content.manifests.insert(digest, AdoptedManifest { pass, is_incomplete });
            } else {
                let tag = tag.parse::<Tag>().map_err(|error| Error::damaged(what(), error))?;
                content.tags.insert(tag, AdoptedTag { pass, digest, modified_unix_ms, is_settled });
            }
        }
        Ok(content)
    }

    /// Returns the name and the content of the note.
    pub(super) fn to_note(&self, name: &RepositoryName, lineage: u64) -> (String, Bytes) {
        let manifests = self.manifests.iter().map(|(digest, adopted)| AdoptedEntryField {
            digest: digest.into(),
            pass: adopted.pass,
            is_incomplete: adopted.is_incomplete,
            ..Default::default()
        });
        let tags = self.tags.iter().map(|(tag, adopted)| AdoptedEntryField {
            digest: (&adopted.digest).into(),
            pass: adopted.pass,
            tag: tag.to_string(),
            modified_unix_ms: adopted.modified_unix_ms,
            is_incomplete: false,
            is_settled: adopted.is_settled,
        });
        let note = AdoptedContentNote { lineage, entries: manifests.chain(tags).collect() };
        (note_name(name), note.encode_to_vec().into())
    }
}

/// A hash, because names of repositories nest and are longer than those of files.
fn note_name(name: &RepositoryName) -> String {
    Digest::sha256(name.as_str().as_bytes()).hex()
}
