//! Reads manifests from the tree, and finds and checks their blobs.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use serde::{Deserialize, de::IgnoredAny};
use zot_graph::{FindingKind, GraphManifest, ManifestNeeds, MigrationReport};
use zot_oci::{Digest, Manifest, MediaType, RepositoryName, Tag, media_types};
use zot_ports::{
    Result,
    distribution::{DistributionTree, data_path},
    metadata::INLINE_BYTES_MAX,
};

use super::{
    listing::{LayerLinks, TreeLink},
    sizes::{TreeBytes, TreeSizes},
};

/// The largest manifest that Distribution accepts, in bytes.
pub(super) const MANIFEST_BYTES_MAX: u64 = 4 << 20;

const IRREGULAR: &str = "its `data` is not a regular file; symbolic links are not followed";
const MISMATCH: &str = "its content does not match its digest";

/// A manifest that a pass has to handle.
#[derive(Debug, Clone)]
pub(super) struct WantedManifest {
    pub(super) digest: Digest,
    pub(super) link: TreeLink,
    /// The tags that point to it and are new or moved.
    pub(super) tags: Vec<WantedTag>,
    /// Whether an earlier pass has adopted it.
    pub(super) was_adopted: bool,
}

/// A tag that is new or moved in the tree.
#[derive(Debug, Clone)]
pub(super) struct WantedTag {
    pub(super) tag: Tag,
    pub(super) modified_unix_ms: u64,
    /// The manifest with which an earlier pass has adopted it.
    pub(super) adopted: Option<Digest>,
}

/// A valid manifest of the tree.
#[derive(Debug)]
pub(super) struct TreeImage {
    pub(super) wanted: WantedManifest,
    pub(super) manifest: GraphManifest,
    pub(super) parsed: Manifest,
    /// Whether the tree lacks a config or a layer.
    pub(super) is_incomplete: bool,
}

/// A blob of the tree.
#[derive(Debug, Clone, Copy)]
pub(super) struct TreeBlob {
    pub(super) digest: Digest,
    /// The digest under which the tree stores the bytes.
    pub(super) stored_as: Digest,
    pub(super) size: u64,
}

/// The reason why content cannot be adopted.
type Rejection = (FindingKind, String);

/// The fields from which Distribution derives the media type, which it does not store.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ManifestHead {
    schema_version: Option<u64>,
    media_type: Option<String>,
    manifests: Option<IgnoredAny>,
}

/// Reads the images of one repository.
pub(super) struct ImageReader<'a> {
    pub(super) tree: &'a dyn DistributionTree,
    pub(super) sizes: &'a TreeSizes,
    pub(super) name: &'a RepositoryName,
    pub(super) layers: &'a LayerLinks,
    /// Whether the tree is that of a cache, in which images are often incomplete.
    pub(super) is_cache: bool,
}

impl ImageReader<'_> {
    /// Reads manifests with the sizes of their bytes. Returns the valid ones, and the blobs they need.
    pub(super) async fn read(
        &self,
        wanted: Vec<(WantedManifest, TreeBytes)>,
        report: &mut MigrationReport,
    ) -> Result<(Vec<TreeImage>, Vec<TreeBlob>)> {
        let is_readable =
            |bytes: TreeBytes| matches!(bytes, TreeBytes::Size(..=MANIFEST_BYTES_MAX));
        let readable = wanted.iter().filter(|(_, bytes)| is_readable(*bytes));
        let paths: Vec<String> = readable.map(|(it, _)| data_path(&it.link.target)).collect();
        let mut contents = self.tree.read(paths, MANIFEST_BYTES_MAX).await?.into_iter();
        let mut images = Vec::with_capacity(wanted.len());
        for (wanted, bytes) in wanted {
            let content = if is_readable(bytes) { contents.next().flatten() } else { None };
            let parsed = match (content, bytes) {
                (Some(content), _) => parse_manifest(wanted.digest, content),
                (None, TreeBytes::Irregular) => Err((FindingKind::Damaged, IRREGULAR.to_owned())),
                (None, TreeBytes::Size(size)) if size > MANIFEST_BYTES_MAX => {
                    Err((FindingKind::Damaged, format!("{size} bytes are too many for a manifest")))
                }
                (None, _) => Err((FindingKind::DanglingLink, "its bytes are gone".to_owned())),
            };
            match parsed {
                Ok((manifest, parsed)) => {
                    images.push(TreeImage { wanted, manifest, parsed, is_incomplete: false });
                }
                Err((kind, detail)) => report.note(kind, self.describe(&wanted), detail),
            }
        }
        let blobs = self.find_blobs(&images).await?;
        images.retain_mut(|image| self.check_blobs(image, &blobs, report));
        let needed = images.iter().flat_map(|image| image.manifest.needs.all_blobs());
        let found = needed.filter_map(|blob| blobs.get(&blob.digest)?.as_ref().ok());
        let found: BTreeMap<Digest, TreeBlob> = found.map(|blob| (blob.digest, *blob)).collect();
        Ok((images, found.into_values().collect()))
    }

    /// Reports the blobs that an image lacks. Returns whether to adopt it: Distribution serves such a
    /// manifest too, but a cache can fetch the image again.
    fn check_blobs(
        &self,
        image: &mut TreeImage,
        blobs: &HashMap<Digest, std::result::Result<TreeBlob, Rejection>>,
        report: &mut MigrationReport,
    ) -> bool {
        for blob in &image.manifest.needs.blobs {
            let Some(Err((kind, detail))) = blobs.get(&blob.digest) else { continue };
            if self.is_cache {
                let detail = "the cache has only a part of the image, which is fetched again";
                report.note(FindingKind::Omitted, self.describe(&image.wanted), detail);
                return false;
            }
            let detail = format_args!("blob {}: {detail}", blob.digest);
            report.note(*kind, self.describe(&image.wanted), detail);
            image.is_incomplete = true;
        }
        true
    }

    /// Looks for all blobs of some images.
    async fn find_blobs(
        &self,
        images: &[TreeImage],
    ) -> Result<HashMap<Digest, std::result::Result<TreeBlob, Rejection>>> {
        let needed = images.iter().flat_map(|image| image.manifest.needs.all_blobs());
        let needed: BTreeMap<Digest, u64> = needed.map(|blob| (blob.digest, blob.size)).collect();
        let mut found = HashMap::with_capacity(needed.len());
        let mut linked = Vec::new();
        let missing = |detail: &str| Err((FindingKind::MissingBlob, detail.to_owned()));
        let damaged = |detail: &str| Err((FindingKind::Damaged, detail.to_owned()));
        for (digest, size) in needed {
            match self.layers.bytes_of(&digest) {
                Some(stored_as) => linked.push(TreeBlob { digest, stored_as, size }),
                None => found.extend([(digest, missing("the repository has no link to it"))]),
            }
        }
        let stored: Vec<Digest> = linked.iter().map(|blob| blob.stored_as).collect();
        let sizes = self.sizes.get(self.tree, &stored).await?;
        let mut doubtful = Vec::new();
        for (stated, bytes) in linked.into_iter().zip(sizes) {
            let blob = match bytes {
                TreeBytes::Absent => missing("its bytes are gone"),
                TreeBytes::Irregular => damaged(IRREGULAR),
                TreeBytes::Size(size) => {
                    let is_cheap = self.tree.is_local() && size <= INLINE_BYTES_MAX as u64;
                    // Only bytes under their own name and with their stated size are left to scrub.
                    if is_cheap
                        || size == 0
                        || size != stated.size
                        || stated.stored_as != stated.digest
                    {
                        doubtful.push(stated);
                    }
                    Ok(TreeBlob { size, ..stated })
                }
            };
            found.insert(stated.digest, blob);
        }
        let files: Vec<_> =
            doubtful.iter().map(|it| (data_path(&it.stored_as), it.digest.algorithm())).collect();
        let hashes = self.tree.hash(files).await?;
        for (blob, hashed) in doubtful.into_iter().zip(hashes) {
            if hashed != Some(blob.digest) {
                found.insert(blob.digest, damaged(MISMATCH));
            }
        }
        Ok(found)
    }

    fn describe(&self, WantedManifest { digest, tags, .. }: &WantedManifest) -> String {
        match tags.first() {
            Some(first) => format!("{}:{}@{digest}", self.name, first.tag),
            None => format!("{}@{digest}", self.name),
        }
    }
}

fn parse_manifest(
    digest: Digest,
    bytes: Bytes,
) -> std::result::Result<(GraphManifest, Manifest), Rejection> {
    let invalid = |error: &dyn std::fmt::Display| {
        (FindingKind::Damaged, format!("it is not a valid manifest: {error}"))
    };
    if Digest::of(digest.algorithm(), &bytes) != digest {
        return Err((FindingKind::Damaged, MISMATCH.to_owned()));
    }
    let head: ManifestHead = serde_json::from_slice(&bytes).map_err(|error| invalid(&error))?;
    if head.schema_version == Some(1) {
        let advice = "convert it with `skopeo copy --format v2s2` while the old registry runs";
        return Err((FindingKind::Schema1, advice.to_owned()));
    }
    let media_type = match head.media_type.filter(|stated| !stated.is_empty()) {
        Some(stated) => stated.parse::<MediaType>().map_err(|error| invalid(&error))?,
        None if head.manifests.is_some() => media_types::OCI_INDEX,
        None => media_types::OCI_MANIFEST,
    };
    let parsed = Manifest::parse_served(&media_type, &bytes).map_err(|error| invalid(&error))?;
    let needs = ManifestNeeds::of(&parsed);
    Ok((GraphManifest { digest, media_type, bytes, needs, tags: Vec::new() }, parsed))
}
