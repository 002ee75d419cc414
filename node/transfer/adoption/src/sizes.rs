//! Finds the sizes of the tree's bytes. In a bucket, one listing replaces a request for each blob.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::OnceCell;
use zot_oci::Digest;
use zot_ports::{
    Result,
    distribution::{DistributionTree, blob_shards, data_path, digest_of_data, fingerprint},
};

/// A later pass lists the bucket only if it needs more sizes than this.
const LOOKUPS_MAX: usize = 2000;

/// Parts of the bucket that are listed at a time.
const SHARDS_AT_A_TIME: usize = 4;

/// The bytes of a digest in the tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TreeBytes {
    Absent,
    /// A symbolic link, or anything else but a file.
    Irregular,
    Size(u64),
}

/// The sizes of all bytes. A listing takes 32 bytes of memory for each blob.
#[derive(Debug)]
pub(super) struct TreeSizes {
    listed: OnceCell<Vec<(u128, u64)>>,
    lookups: AtomicUsize,
}

impl TreeSizes {
    /// A first pass needs the sizes of nearly everything.
    pub(super) fn new(is_first_pass: bool) -> Self {
        let lookups = if is_first_pass { LOOKUPS_MAX } else { 0 };
        Self { listed: OnceCell::new(), lookups: lookups.into() }
    }

    pub(super) async fn get(
        &self,
        tree: &dyn DistributionTree,
        digests: &[Digest],
    ) -> Result<Vec<TreeBytes>> {
        let lookups = self.lookups.fetch_add(digests.len(), Ordering::Relaxed) + digests.len();
        let listed: &[(u128, u64)] = if tree.is_local() || lookups <= LOOKUPS_MAX {
            &[]
        } else {
            self.listed.get_or_try_init(|| list_sizes(tree)).await?.as_slice()
        };
        let size = |digest: &Digest| {
            let at = listed.binary_search_by_key(&fingerprint(digest), |(listed, _)| *listed);
            at.ok().map(|at| TreeBytes::Size(listed[at].1))
        };
        // The running registry may have stored them since the listing.
        let unlisted: Vec<String> =
            digests.iter().filter(|digest| size(digest).is_none()).map(data_path).collect();
        let found = tree.stat(unlisted).await?;
        let mut found = found.into_iter().map(|file| match file {
            Some(file) if file.is_regular => TreeBytes::Size(file.size),
            Some(_) => TreeBytes::Irregular,
            None => TreeBytes::Absent,
        });
        let sizes = digests.iter().map(|digest| size(digest).or_else(|| found.next()));
        Ok(sizes.map(|size| size.unwrap_or(TreeBytes::Absent)).collect())
    }
}

async fn list_sizes(tree: &dyn DistributionTree) -> Result<Vec<(u128, u64)>> {
    let mut shards = Vec::new();
    for (directory, start) in blob_shards() {
        shards.push(list_shard(tree, directory, start));
    }
    let mut shards = stream::iter(shards).buffer_unordered(SHARDS_AT_A_TIME);
    let mut sizes = Vec::new();
    while let Some(shard) = shards.try_next().await? {
        sizes.extend(shard.iter().map(|(digest, size)| (fingerprint(digest), *size)));
    }
    sizes.sort_unstable();
    Ok(sizes)
}

/// Lists one of the [`blob_shards`].
pub(super) async fn list_shard(
    tree: &dyn DistributionTree,
    directory: String,
    start: String,
) -> Result<Vec<(Digest, u64)>> {
    let files = tree.list(&directory, &start).await?.into_iter().filter(|file| file.is_regular);
    let sizes = files
        .filter_map(|it| Some((digest_of_data(&format!("{directory}/{}", it.path))?, it.size)));
    Ok(sizes.collect())
}
