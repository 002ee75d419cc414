//! The `index.json` of a repository. It lists each manifest once for each of its tags.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::IgnoredAny};
use zot_oci::{Annotations, Descriptor, Digest, RepositoryName, Tag};
use zot_ports::metadata::MetadataStore;

use crate::{
    Error, Result,
    private_marks::PrivateMarks,
    tables::{ManifestTable, TagTable, rows::ManifestRow},
};

/// The annotation that holds a tag in an image layout (image-spec, "Pre-Defined Annotation Keys").
pub const REFERENCE_NAME: &str = "org.opencontainers.image.ref.name";

/// The annotation with which this registry seals an `index.json`: a digest of its manifests and
/// tags.
///
/// Other tools, such as zot and skopeo, keep annotations when they change the index. So a matching
/// seal means that the index is as this registry wrote it, and another seal identifies the index
/// that the other tool started from.
const SEAL: &str = "dev.zotregistry.layout.seal";

/// The annotation that says how new an `index.json` in a bucket is: the time before which its rows
/// were read, in milliseconds since the Unix epoch. It is later than that of every index before. A
/// row of the repository has the same time before the file is written, so a file with a later time
/// than the row is newer than the rows.
const AS_OF: &str = "dev.zotregistry.layout.as-of";

/// The annotation of entries whose manifest stays without a tag, so that it does after a rebuild.
pub const PINNED: &str = "dev.zotregistry.layout.pinned";

/// The annotation of a repository with content from a private upstream, whose host it names.
const PRIVATE: &str = "dev.zotregistry.layout.private-upstream";

/// Rows read at a time.
const ROWS_AT_A_TIME: usize = 1000;

/// The parts of an image index that a layout needs.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LayoutIndex {
    schema_version: u32,
    manifests: Vec<LayoutIndexEntry>,
    annotations: Annotations,
}

/// A manifest with one of its tags. It takes a fifth of the memory of its descriptor.
#[derive(Debug)]
pub(crate) struct LayoutIndexEntry {
    media_type: String,
    digest: Digest,
    size: u64,
    tag: Option<Tag>,
    is_pinned: bool,
}

impl LayoutIndexEntry {
    /// Returns one entry for each tag, or one without a tag.
    pub(crate) fn all_of(digest: Digest, row: &ManifestRow, tags: Vec<Tag>) -> Vec<Self> {
        let (size, is_pinned) = (row.size, row.is_pinned);
        let entry = |tag: Option<Tag>| Self {
            media_type: row.media_type.clone(),
            digest,
            size,
            tag,
            is_pinned,
        };
        if tags.is_empty() {
            vec![entry(None)]
        } else {
            tags.into_iter().map(Some).map(entry).collect()
        }
    }

    pub(crate) fn descriptor(&self) -> Descriptor {
        let tag = self.tag.as_ref().map(|tag| (REFERENCE_NAME.to_owned(), tag.to_string()));
        let pin = self.is_pinned.then(|| (PINNED.to_owned(), true.to_string()));
        Descriptor {
            media_type: self.media_type.clone(),
            digest: self.digest,
            size: self.size,
            artifact_type: None,
            annotations: tag.into_iter().chain(pin).collect(),
        }
    }

    fn digest_and_tag(&self) -> (Digest, Option<&str>) {
        (self.digest, self.tag.as_ref().map(Tag::as_str))
    }
}

impl Serialize for LayoutIndexEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        self.descriptor().serialize(serializer)
    }
}

/// An image index that was read from a layout.
#[derive(Debug, Deserialize)]
pub(crate) struct FoundIndex {
    /// zot writes `null` for a repository without manifests.
    #[serde(deserialize_with = "null_is_empty")]
    manifests: Vec<FoundIndexEntry>,
    #[serde(default)]
    annotations: serde_json::Value,
}

/// An entry of an index. One that this registry cannot use, for example because of its digest
/// algorithm, does not affect the others.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum FoundIndexEntry {
    Usable(Descriptor),
    Unusable(IgnoredAny),
}

fn null_is_empty<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> std::result::Result<Vec<FoundIndexEntry>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

impl FoundIndex {
    /// Returns the usable descriptors, and the number of unusable entries.
    pub(crate) fn descriptors(self) -> (Vec<Descriptor>, usize) {
        let entries = self.manifests.len();
        let usable = self.manifests.into_iter().filter_map(|entry| match entry {
            FoundIndexEntry::Usable(descriptor) => Some(descriptor),
            FoundIndexEntry::Unusable(_) => None,
        });
        let usable: Vec<_> = usable.collect();
        let unusable = entries - usable.len();
        (usable, unusable)
    }
}

impl FoundIndex {
    /// The seal of this registry's index from which this one was made; empty if there is none.
    pub(crate) fn seal(&self) -> String {
        self.annotations.get(SEAL).and_then(|seal| seal.as_str()).unwrap_or_default().to_owned()
    }

    /// The host in its annotation [`PRIVATE`].
    pub(crate) fn private_upstream(&self) -> Option<String> {
        self.annotations.get(PRIVATE)?.as_str().map(str::to_owned)
    }

    /// The time of its annotation [`AS_OF`]; zero without one.
    pub(crate) fn as_of_unix_ms(&self) -> u64 {
        self.annotations.get(AS_OF).and_then(|time| time.as_str()?.parse().ok()).unwrap_or_default()
    }

    /// Reads the `index.json` of a repository.
    pub(crate) fn decode(bytes: &[u8], name: &RepositoryName) -> Result<Self> {
        serde_json::from_slice(bytes)
            .map_err(|error| Error::damaged(format!("index of {name}"), error))
    }
}

/// The seal of an index with these manifests, which may be in any order.
pub(crate) fn seal(manifests: &[Descriptor]) -> String {
    seal_of(manifests.iter().map(digest_and_tag))
}

/// Returns the digest of an entry of an index, and its tag.
pub(crate) fn digest_and_tag(entry: &Descriptor) -> (Digest, Option<&str>) {
    (entry.digest, entry.annotations.get(REFERENCE_NAME).map(String::as_str))
}

fn seal_of<'a>(entries: impl Iterator<Item = (Digest, Option<&'a str>)>) -> String {
    let entries = entries.map(|(digest, tag)| format!("{digest} {}\n", tag.unwrap_or_default()));
    let mut entries: Vec<String> = entries.collect();
    entries.sort_unstable();
    Digest::sha256(entries.concat().as_bytes()).to_string()
}

impl LayoutIndex {
    fn new(manifests: Vec<LayoutIndexEntry>) -> Self {
        let seal = seal_of(manifests.iter().map(LayoutIndexEntry::digest_and_tag));
        let annotations = [(SEAL.to_owned(), seal)].into();
        Self { schema_version: 2, manifests, annotations }
    }

    /// Builds an index without the rows: `found` with the entries of some pushes, the oldest first.
    ///
    /// It keeps the time of `found`. So rows that still have the pushes, and later changes, prevail.
    pub(crate) fn with_pushes(found: Option<FoundIndex>, pushed: Vec<Descriptor>) -> Self {
        let as_of_unix_ms = found.as_ref().map_or(0, FoundIndex::as_of_unix_ms);
        let host = found.as_ref().and_then(FoundIndex::private_upstream);
        let listed = found.map(|found| found.descriptors().0).unwrap_or_default();
        let mut rows: BTreeMap<Digest, ManifestRow> = BTreeMap::new();
        let mut targets: BTreeMap<Tag, Digest> = BTreeMap::new();
        for entry in listed.into_iter().chain(pushed) {
            let tag = entry.annotations.get(REFERENCE_NAME).and_then(|tag| tag.parse::<Tag>().ok());
            targets.extend(tag.map(|tag| (tag, entry.digest)));
            let row = rows.entry(entry.digest).or_default();
            row.is_pinned |= entry.annotations.contains_key(PINNED);
            row.size = entry.size;
            row.media_type = entry.media_type;
        }
        let mut tags: BTreeMap<Digest, Vec<Tag>> = BTreeMap::new();
        for (tag, digest) in targets {
            tags.entry(digest).or_default().push(tag);
        }
        let manifests = rows.iter().flat_map(|(digest, row)| {
            LayoutIndexEntry::all_of(*digest, row, tags.remove(digest).unwrap_or_default())
        });
        let mut index = Self::new(manifests.collect());
        index.annotations.extend(host.map(|host| (PRIVATE.to_owned(), host)));
        if as_of_unix_ms == 0 { index } else { index.dated(as_of_unix_ms) }
    }

    /// Adds the annotation [`AS_OF`].
    pub(crate) fn dated(mut self, unix_ms: u64) -> Self {
        self.annotations.insert(AS_OF.to_owned(), unix_ms.to_string());
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.manifests.is_empty()
    }

    /// Returns each manifest once with each of its tags, or once without a tag.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (Digest, Option<&str>)> {
        self.manifests.iter().map(LayoutIndexEntry::digest_and_tag)
    }

    pub(crate) fn seal(&self) -> &str {
        self.annotations.get(SEAL).map_or("", String::as_str)
    }

    pub(crate) fn encode(&self) -> Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from).map_err(Error::metadata("encode"))
    }

    /// Builds the index of a repository from its rows.
    pub(crate) async fn read(metadata: &dyn MetadataStore, name: &RepositoryName) -> Result<Self> {
        let mut tags = tags(metadata, name).await?;
        let mut manifests = Vec::new();
        let mut rows = metadata.rows(ManifestTable::after(name, None), ROWS_AT_A_TIME);
        while let Some(((_, digest), row)) = rows.next().await? {
            manifests.extend(LayoutIndexEntry::all_of(
                digest,
                &row,
                tags.remove(&digest).unwrap_or_default(),
            ));
        }
        // After the manifests, because the mark is written before them.
        let (mut index, host) =
            (Self::new(manifests), PrivateMarks(metadata).upstream(name).await?);
        index.annotations.extend(host.map(|host| (PRIVATE.to_owned(), host)));
        Ok(index)
    }
}

async fn tags(
    metadata: &dyn MetadataStore,
    name: &RepositoryName,
) -> Result<BTreeMap<Digest, Vec<Tag>>> {
    let mut tags: BTreeMap<Digest, Vec<Tag>> = BTreeMap::new();
    let mut rows = metadata.rows(TagTable::in_repository(name), ROWS_AT_A_TIME);
    while let Some(((_, tag), row)) = rows.next().await? {
        tags.entry(row.target()?).or_default().push(tag);
    }
    Ok(tags)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use zot_oci::DigestAlgorithm;

    use super::*;

    fn read(text: &str) -> (Vec<Descriptor>, usize) {
        serde_json::from_str::<FoundIndex>(text).unwrap().descriptors()
    }

    #[test]
    fn an_index_written_by_zot_is_read() {
        assert_eq!(read(r#"{"schemaVersion":2,"manifests":null}"#), (vec![], 0));
    }

    #[test]
    fn an_unusable_entry_costs_no_other() {
        let usable = format!(r#"{{"mediaType":"x","digest":"{}","size":1}}"#, Digest::sha256(b"x"));
        let (found, unusable) = read(&format!(
            r#"{{"manifests":[{{"mediaType":"x","digest":"md5:0","size":1}},{usable},7]}}"#
        ));
        assert_eq!((found.len(), unusable), (1, 2));
    }

    #[test]
    fn what_is_no_index_is_none() {
        for text in ["{}", "[]", "null", r#"{"manifests":7}"#, r#"{"manifests":[{]}"#] {
            assert!(serde_json::from_str::<FoundIndex>(text).is_err(), "{text}");
        }
    }

    fn decode(bytes: &[u8]) -> Result<(Vec<Descriptor>, usize)> {
        FoundIndex::decode(bytes, &"a".parse().unwrap()).map(FoundIndex::descriptors)
    }

    fn any_descriptor() -> impl Strategy<Value = Descriptor> {
        let digest = (0..DigestAlgorithm::ALL.len(), any::<u8>())
            .prop_map(|(algorithm, byte)| Digest::of(DigestAlgorithm::ALL[algorithm], &[byte]));
        let annotations = prop::collection::btree_map(any::<String>(), any::<String>(), 0..3);
        (any::<String>(), digest, any::<u64>(), any::<Option<String>>(), annotations).prop_map(
            |(media_type, digest, size, artifact_type, annotations)| Descriptor {
                media_type,
                digest,
                size,
                artifact_type,
                annotations,
            },
        )
    }

    fn any_entry() -> impl Strategy<Value = LayoutIndexEntry> {
        (any_descriptor(), prop::option::of("[a-z0-9_][A-Za-z0-9_.-]{0,9}"), any::<bool>())
            .prop_map(|(Descriptor { media_type, digest, size, .. }, tag, is_pinned)| {
                let tag = tag.map(|tag| tag.parse::<Tag>().unwrap());
                LayoutIndexEntry { media_type, digest, size, tag, is_pinned }
            })
    }

    /// A field of a descriptor, and a wrong value for it.
    fn any_damage() -> impl Strategy<Value = (&'static str, Value)> {
        let values = vec![
            json!(null),
            json!(-1),
            json!(1.5),
            json!("sha256:0"),
            json!([7]),
            json!({"a": null}),
            json!(true),
        ];
        (
            prop::sample::select(vec![
                "mediaType",
                "digest",
                "size",
                "artifactType",
                "annotations",
            ]),
            prop::sample::select(values),
        )
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(entries in prop::collection::vec(any_entry(), 0..4)) {
            let manifests: Vec<Descriptor> = entries.iter().map(LayoutIndexEntry::descriptor).collect();
            let written = LayoutIndex::new(entries).encode().unwrap();
            let sealed = FoundIndex::decode(&written, &"a".parse().unwrap()).unwrap().seal();
            prop_assert_eq!(sealed, seal(&manifests));
            prop_assert_eq!(decode(&written).unwrap(), (manifests, 0));
        }

        #[test]
        fn a_damaged_entry_costs_no_other(entries in prop::collection::vec((any_descriptor(), prop::option::of(any_damage())), 0..6)) {
            let written = entries.iter().map(|(descriptor, damage)| {
                let mut entry = json!(descriptor);
                damage.iter().for_each(|(field, value)| entry[*field] = value.clone());
                entry
            });
            let index = json!({"manifests": written.collect::<Vec<_>>()});
            let (found, unusable) = decode(index.to_string().as_bytes()).unwrap();
            prop_assert_eq!(found.len() + unusable, entries.len());
            let intact = entries.iter().filter(|(_, damage)| damage.is_none());
            prop_assert!(intact.into_iter().all(|(descriptor, _)| found.contains(descriptor)));
        }

        #[test]
        fn any_bytes_are_an_index_or_an_error(
            manifest in any_entry(), place in any::<prop::sample::Index>(), bytes in prop::collection::vec(any::<u8>(), 0..4), cut in any::<bool>(),
        ) {
            let mut index = LayoutIndex::new(vec![manifest]).encode().unwrap().to_vec();
            let place = place.index(index.len());
            let end = if cut { index.len() } else { index.len().min(place + bytes.len()) };
            index.splice(place..end, bytes.iter().copied());
            let _ = (decode(&index), decode(&bytes));
        }
    }
}
