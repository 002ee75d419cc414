//! Adds content that is missing in the image layouts: blobs that no manifest lists, and files that
//! another tool deleted. That happens before a rebuild, which would lose all content that the
//! layouts lack, and when a process with local image layouts stops.

use std::collections::{BTreeMap, HashSet};

use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{RowKey, RowKind, WALKED_ROWS};

use super::{
    Projector,
    change::{blobs, contents},
};
use crate::{Result, image_layouts::index::LayoutIndex};

/// The most blobs or manifests whose digests are in memory at a time.
const NAMES_MAX: usize = 100_000;

/// Blobs added to a layout at a time. It limits the memory for small ones.
const BLOBS_AT_A_TIME: usize = 200;

impl Projector {
    /// Adds missing content to all layouts.
    pub(crate) async fn show_missing(&self) -> Result<()> {
        // Blobs first, because a damaged row of a manifest ends this.
        let added = self.show_missing_of(RowKind::Links).await?
            + self.show_missing_of(RowKind::Manifests).await?;
        if added > 0 { self.layouts.sync().await } else { Ok(()) }
    }

    /// Adds missing blobs, or missing manifests with their blobs. Returns how many were missing.
    async fn show_missing_of(&self, kind: RowKind) -> Result<usize> {
        let mut keys = self.content.metadata.all_keys(kind, WALKED_ROWS);
        let mut added = 0;
        loop {
            let mut repositories = BTreeMap::<RepositoryName, Vec<Digest>>::new();
            for _ in 0..NAMES_MAX {
                let Some(RowKey::Link(name, digest) | RowKey::Manifest(name, digest)) =
                    keys.next().await?
                else {
                    break;
                };
                repositories.entry(name).or_default().push(digest);
            }
            if repositories.is_empty() {
                return Ok(added);
            }
            for (name, digests) in repositories {
                added += self.complete(&name, kind, digests).await?;
            }
        }
    }

    /// Adds those `digests` to a layout that it lacks. Writes its index if there is none. Returns
    /// how many were missing.
    async fn complete(
        &self,
        name: &RepositoryName,
        kind: RowKind,
        mut digests: Vec<Digest>,
    ) -> Result<usize> {
        let shown: HashSet<Digest> =
            self.layouts.contents(name).await?.into_iter().map(|found| found.digest).collect();
        digests.retain(|digest| !shown.contains(digest));
        if kind == RowKind::Manifests {
            for digest in &digests {
                self.add(name, contents(self, name, digest).await?.unwrap_or_default()).await?;
            }
        } else {
            for some in digests.chunks(BLOBS_AT_A_TIME) {
                self.add(name, blobs(self, name, some).await?).await?;
            }
        }
        if self.layouts.index(name).await?.is_none() {
            self.layouts
                .write_index(
                    name,
                    LayoutIndex::read(self.content.metadata.as_ref(), name).await?.encode()?,
                )
                .await?;
        }
        Ok(digests.len())
    }
}
