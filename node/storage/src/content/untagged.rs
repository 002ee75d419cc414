//! Finds the manifests that no tag points to, which clients can still pull by digest.

use std::collections::{BTreeSet, HashSet};

use zot_macros::boxed;
use zot_oci::{Digest, Manifest, RepositoryName, Tag};

use super::ContentStore;
use crate::{
    Error, Result,
    tables::{ManifestTable, TagTable, rows::ImageArrival},
};

/// Rows read at a time. That of a manifest may have 16 KiB.
const MANIFESTS_AT_A_TIME: usize = 500;
const TAGS_AT_A_TIME: usize = 1000;

/// When an image was pushed and pulled. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageTimes {
    /// The tag; nothing for a manifest without tags.
    pub tag: Option<Tag>,
    /// The manifest.
    pub digest: Digest,
    /// When the tag was pushed, or the manifest if it has none.
    pub pushed_unix_ms: u64,
    /// When the tag or its manifest was pulled or used last; nothing if neither was counted.
    pub pulled_unix_ms: Option<u64>,
    /// Its arrival, if it was first pushed to another registry.
    pub arrival: Option<ImageArrival>,
}

impl ImageTimes {
    /// Returns when this store got the image.
    pub fn stored_unix_ms(&self) -> u64 {
        self.arrival.map_or(self.pushed_unix_ms, |arrival| arrival.unix_ms)
    }
}

impl ContentStore {
    /// Returns the tags of a repository with the times of their pushes, and without those of pulls.
    pub async fn tag_times(&self, name: &RepositoryName) -> Result<Vec<ImageTimes>> {
        let mut tags = Vec::new();
        let mut rows = self.metadata.rows(TagTable::in_repository(name), TAGS_AT_A_TIME);
        while let Some(((_, tag), row)) = rows.next().await? {
            tags.push(ImageTimes {
                tag: Some(tag),
                digest: row.target()?,
                pushed_unix_ms: row.pushed_unix_ms,
                pulled_unix_ms: None,
                arrival: row.arrival,
            });
        }
        Ok(tags)
    }

    /// Returns the manifests of a repository that are not `tagged` and match a filter. Without
    /// `candidates`, this reads all manifests of the repository.
    #[boxed]
    pub async fn untagged_manifests(
        &self,
        name: &RepositoryName,
        candidates: Option<BTreeSet<Digest>>,
        tagged: &HashSet<Digest>,
        filter: fn(&Manifest) -> bool,
    ) -> Result<Vec<ImageTimes>> {
        let candidates = match candidates {
            Some(candidates) => candidates,
            None => self.manifest_digests(name).await?,
        };
        let untagged: Vec<Digest> =
            candidates.into_iter().filter(|digest| !tagged.contains(digest)).collect();
        let mut found = Vec::new();
        for digests in untagged.chunks(MANIFESTS_AT_A_TIME) {
            let rows = self
                .metadata
                .read_many(digests.iter().map(|digest| ManifestTable::key(name, digest)))
                .await?;
            for (digest, row) in digests.iter().zip(rows) {
                let Some(row) = row else { continue };
                match self.parsed_manifest(name, digest, &row).await {
                    Ok(manifest) if filter(&manifest) => found.push(ImageTimes {
                        tag: None,
                        digest: *digest,
                        pushed_unix_ms: row.pushed_unix_ms,
                        pulled_unix_ms: None,
                        arrival: row.arrival,
                    }),
                    // No client can pull a damaged manifest.
                    Ok(_) | Err(Error::Damaged { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(found)
    }

    /// Returns the digests of all manifests of a repository.
    pub async fn manifest_digests(&self, name: &RepositoryName) -> Result<BTreeSet<Digest>> {
        let manifests =
            self.metadata.ids(ManifestTable::after(name, None), MANIFESTS_AT_A_TIME).all().await?;
        Ok(manifests.into_iter().map(|(_, digest)| digest).collect())
    }
}
