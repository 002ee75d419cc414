//! Ends the two protections of an adoption: the hold on untagged images, and the tree itself.

use std::collections::{BTreeMap, HashSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobKey, Result,
    distribution::{
        DistributionTree, REPOSITORIES, REPOSITORY_PARTS, blob_shards, data_path, digest_of_data,
        fingerprint,
    },
    metadata::{WALKED_ROWS, retry_for_value},
};
use zot_storage::{
    Engine,
    tables::{BlobTable, ManifestTable, projection_mark, rows::ManifestRow},
};

use super::{
    notes::AdoptedContent,
    pass::{AdoptionContext, REPOSITORIES_AT_A_TIME},
    sizes::list_shard,
};

/// Manifests that are released in one transaction, at most.
const MANIFESTS_AT_A_TIME: usize = 250;

/// Unneeded files that are collected before they are removed. Each batch lists the image layouts.
const FILES_AT_A_TIME: usize = 100_000;

/// The operator's choices for the removal of the tree.
#[derive(Debug, Clone, Copy)]
pub struct ReleaseOptions {
    /// Whether to count only.
    pub is_dry_run: bool,
    /// Whether to delete content that could not be adopted too.
    pub is_forced: bool,
    /// Whether Distribution is known to have stopped, although it has written lately.
    pub is_source_stopped: bool,
}

/// The result of a release, or of its dry run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReleasedContent {
    /// Manifests that garbage collection may now remove once they have no tag.
    pub manifests: u64,
    /// Blobs of the tree that this registry does not need.
    pub freed_blobs: u64,
    /// Their size in bytes.
    pub freed_bytes: u64,
    /// Blobs of the tree that this registry goes on using.
    pub kept_blobs: u64,
    /// Their size in bytes.
    pub kept_bytes: u64,
}

/// Unpins the adopted manifests of all repositories. Returns their number.
pub(super) async fn unpin_all(
    engine: &Engine,
    tree: &dyn DistributionTree,
    cx: AdoptionContext<'_>,
    is_dry_run: bool,
) -> Result<u64> {
    let names = engine.content.repository_names().await?;
    let mut unpinned = 0;
    // Each manifest has a candidate too.
    let at_a_time = MANIFESTS_AT_A_TIME.min(engine.content.metadata.changes_max() / 2);
    for (done, name) in names.iter().enumerate() {
        (cx.progress)("releasing untagged images", done as u64, names.len() as u64);
        let adopted = AdoptedContent::read(tree, name, 0, u32::MAX).await?;
        let digests: Vec<Digest> = adopted.manifests.into_keys().collect();
        for some in digests.chunks(at_a_time) {
            unpinned += unpin(engine, name, some, is_dry_run).await?;
        }
    }
    engine.layouts.wake();
    Ok(unpinned)
}

async fn unpin(
    engine: &Engine,
    name: &RepositoryName,
    digests: &[Digest],
    is_dry_run: bool,
) -> Result<u64> {
    retry_for_value(|| async {
        let rows = engine
            .content
            .metadata
            .read_many(digests.iter().map(|it| ManifestTable::key(name, it)))
            .await?;
        let (mut changes, mut pinned) = (Vec::new(), Vec::new());
        for (digest, row) in digests.iter().zip(rows) {
            if let Some(row) = row.filter(|row| row.is_pinned) {
                changes.push(row.replace(&ManifestRow { is_pinned: false, ..row.value.clone() }));
                changes.extend(engine.content.candidate(name, digest));
                pinned.push(*digest);
            }
        }
        if let Some(first) = pinned.first().filter(|_| !is_dry_run) {
            if !engine.content.metadata.apply(changes).await? {
                return Ok(None);
            }
            // The image layout has the pins too, for a rebuild.
            engine.content.metadata.apply([projection_mark(name, first)]).await?;
        }
        Ok(Some(pinned.len() as u64))
    })
    .await
}

/// Removes the tree, except the bytes that the store refers to. The links go first, so that
/// Distribution never finds an image without its layers.
pub(super) async fn remove_tree(
    engine: &Engine,
    tree: &dyn DistributionTree,
    cx: AdoptionContext<'_>,
    is_dry_run: bool,
) -> Result<ReleasedContent> {
    if !is_dry_run {
        (cx.progress)("removing Distribution's repositories", 0, 0);
        let names = stream::iter(tree.repositories(usize::MAX).await?);
        let removals = names.map(|name| remove_repository(engine, tree, name));
        removals.buffer_unordered(REPOSITORIES_AT_A_TIME).try_collect::<()>().await?;
    }
    let needed = needed_bytes(engine, tree).await?;
    let shards = blob_shards();
    let mut released = ReleasedContent::default();
    let mut unneeded = Vec::new();
    let all = shards.len();
    for (done, (directory, start)) in shards.into_iter().enumerate() {
        (cx.progress)("removing Distribution's blobs", done as u64, all as u64);
        let mut linked = Vec::new();
        for (digest, size) in list_shard(tree, directory, start).await? {
            if needed.contains(&fingerprint(&digest)) {
                released.kept_blobs += 1;
                released.kept_bytes += size;
                // On a disk, the store has its own name for the bytes.
                linked.extend(tree.is_local().then(|| data_path(&digest)));
            } else {
                unneeded.push((digest, size));
            }
        }
        if unneeded.len() >= FILES_AT_A_TIME || done + 1 == all {
            let some = std::mem::take(&mut unneeded);
            linked.extend(unreferenced(engine, tree, some, &mut released).await?);
        }
        if !is_dry_run {
            engine.content.expect_sole_writer().await?;
            tree.remove_files(linked).await?;
        }
    }
    Ok(released)
}

async fn remove_repository(
    engine: &Engine,
    tree: &dyn DistributionTree,
    name: String,
) -> Result<()> {
    engine.content.expect_sole_writer().await?;
    for part in REPOSITORY_PARTS.into_iter().rev() {
        tree.remove_directory(&format!("{REPOSITORIES}/{name}/{part}")).await?;
    }
    Ok(())
}

/// Returns the bytes of the tree that rows refer to.
async fn needed_bytes(engine: &Engine, tree: &dyn DistributionTree) -> Result<HashSet<u128>> {
    engine.layouts.compare_layouts().await?;
    let mut needed = HashSet::new();
    let mut blobs = engine.content.metadata.rows(BlobTable::all(), WALKED_ROWS);
    while let Some((digest, blob)) = blobs.next().await? {
        let stored_as = if tree.is_local() { Some(digest) } else { digest_of_data(&blob.place) };
        needed.extend(stored_as.as_ref().map(fingerprint));
    }
    Ok(needed)
}

/// Returns the paths of those bytes that no image layout points to either, and counts all.
async fn unreferenced(
    engine: &Engine,
    tree: &dyn DistributionTree,
    bytes: Vec<(Digest, u64)>,
    released: &mut ReleasedContent,
) -> Result<Vec<String>> {
    let mut referenced = HashSet::new();
    if let Some(layouts) = engine.layouts.store().filter(|_| !tree.is_local()) {
        // In a bucket, this only names the places.
        let files: Vec<_> =
            bytes.iter().map(|(it, _)| (data_path(it), BlobKey::shared(it))).collect();
        let places = tree.keep(files).await?;
        let sizes: BTreeMap<String, u64> =
            places.into_iter().zip(bytes.iter().map(|(_, size)| *size)).collect();
        let places = layouts.referenced_places(&sizes).await?;
        referenced.extend(places.iter().filter_map(|place| digest_of_data(place)));
    }
    let mut paths = Vec::new();
    for (digest, size) in bytes {
        if referenced.contains(&digest) {
            released.kept_blobs += 1;
            released.kept_bytes += size;
        } else {
            released.freed_blobs += 1;
            released.freed_bytes += size;
            paths.push(data_path(&digest));
        }
    }
    Ok(paths)
}
