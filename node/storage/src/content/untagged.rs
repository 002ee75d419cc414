//! Finds the manifests that no tag points to, which clients can still pull by digest.

use std::collections::{BTreeSet, HashSet};

use zot_macros::boxed;
use zot_oci::{Digest, Manifest, RepositoryName};

use super::ContentStore;
use crate::{
    Error, ImageTimes, Result,
    metadata::{RowKey, RowRange, rows::ManifestRow},
};

/// Rows read at a time. Each may have 16 KiB.
const MANIFESTS_AT_A_TIME: usize = 500;

impl ContentStore {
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
            let keys: Vec<RowKey> =
                digests.iter().map(|digest| RowKey::Manifest(name.clone(), *digest)).collect();
            let rows = self.metadata.get_many(&keys).await?;
            for ((digest, key), row) in digests.iter().zip(&keys).zip(rows) {
                let Some(row) = row else { continue };
                let row: ManifestRow = row.read(key)?;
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

    pub(crate) async fn manifest_digests(&self, name: &RepositoryName) -> Result<BTreeSet<Digest>> {
        let mut digests = BTreeSet::new();
        let mut keys =
            self.metadata.all_keys(RowRange::Manifests(name.clone(), None), MANIFESTS_AT_A_TIME);
        while let Some(key) = keys.next().await? {
            let RowKey::Manifest(_, digest) = key else { continue };
            digests.insert(digest);
        }
        Ok(digests)
    }
}
