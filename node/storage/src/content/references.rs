//! References: rows that say which manifests need some content.

use std::collections::HashSet;

use zot_macros::boxed;
use zot_oci::{Digest, Manifest, RepositoryName};
use zot_ports::metadata::ConflictRetries;

use super::ContentStore;
use crate::{
    Error, Result,
    tables::{
        DeletedManifestTable, ManifestTable, ReferenceTable, projection_mark, rows::ManifestRow,
    },
};

/// References read at a time. The first one mostly decides.
const REFERENCES_AT_A_TIME: usize = 4;

/// References read at a time if all are needed.
const PAGE: usize = 1000;

impl ContentStore {
    /// Returns a manifest of the repository that refers to `target`, which is a blob or another
    /// manifest.
    pub async fn referencing_manifest(
        &self,
        repository: &RepositoryName,
        target: &Digest,
    ) -> Result<Option<Digest>> {
        self.referring(repository, target, false).await
    }

    /// Returns a manifest that refers to `target`, and that the repository has or a user can still
    /// restore.
    pub async fn needs(
        &self,
        repository: &RepositoryName,
        target: &Digest,
    ) -> Result<Option<Digest>> {
        self.referring(repository, target, true).await
    }

    async fn referring(
        &self,
        repository: &RepositoryName,
        target: &Digest,
        counts_deleted: bool,
    ) -> Result<Option<Digest>> {
        let (mut attempts, mut after) = (ConflictRetries::default(), None);
        loop {
            let manifests =
                self.referring_page(repository, target, after.take(), REFERENCES_AT_A_TIME).await?;
            let keys = manifests.iter().flat_map(|digest| {
                [
                    ManifestTable::key(repository, digest).raw,
                    DeletedManifestTable::key(repository, digest).raw,
                ]
            });
            let rows = self.metadata.get_many(&keys.collect::<Vec<_>>()).await?;
            for (manifest, rows) in manifests.iter().zip(rows.chunks(2)) {
                match rows {
                    [Some(_), _] => return Ok(Some(*manifest)),
                    [None, Some(_)] if counts_deleted => return Ok(Some(*manifest)),
                    [None, Some(_)] => after = Some(*manifest),
                    _ => {
                        // An interrupted push left the reference, or a push in progress has just
                        // written it, and will write it again.
                        self.drop_references(repository, manifest, &[*target]).await?;
                        attempts.again().await?;
                        after = None;
                        break;
                    }
                }
            }
            if manifests.is_empty() {
                return Ok(None);
            }
        }
    }

    /// Returns the first `limit` manifests after `after` with a reference to `target`. They may not exist.
    pub(crate) async fn referring_page(
        &self,
        repository: &RepositoryName,
        target: &Digest,
        after: Option<Digest>,
        limit: usize,
    ) -> Result<Vec<Digest>> {
        let page = self
            .metadata
            .ids(ReferenceTable::after(repository, target, after), limit)
            .page()
            .await?;
        Ok(page.into_iter().map(|(.., manifest)| manifest).collect())
    }

    /// Whether a manifest that is here lists this one.
    #[boxed]
    pub async fn is_listed(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool> {
        let mut references =
            self.metadata.ids(ReferenceTable::after(repository, digest, None), PAGE);
        while let Some((.., index)) = references.next().await? {
            if self.manifest_row(repository, &index).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The manifests that need a blob or manifest, and those of them that no other one lists. A
    /// manifest needs itself.
    pub async fn manifests_with(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<(HashSet<Digest>, HashSet<Digest>)> {
        let (mut needing, mut roots, mut left) = (HashSet::new(), HashSet::new(), vec![*digest]);
        if self.manifest_row(name, digest).await?.is_some() {
            needing.insert(*digest);
        }
        while let Some(target) = left.pop() {
            let mut is_listed = false;
            let mut references =
                self.metadata.ids(ReferenceTable::after(name, &target, None), PAGE);
            while let Some((.., manifest)) = references.next().await? {
                // References of deleted manifests stay for a while.
                if self.manifest_row(name, &manifest).await?.is_some() {
                    is_listed = true;
                    if needing.insert(manifest) {
                        left.push(manifest);
                    }
                }
            }
            if !is_listed && needing.contains(&target) {
                roots.insert(target);
            }
        }
        Ok((needing, roots))
    }

    /// Removes references of a manifest that neither exists nor can be restored. A push of this
    /// manifest that counts on them conflicts and starts over.
    pub async fn drop_references(
        &self,
        repository: &RepositoryName,
        manifest: &Digest,
        targets: &[Digest],
    ) -> Result<()> {
        for some in targets.chunks(self.metadata.changes_max() - 3) {
            let mut changes = vec![
                ManifestTable::key(repository, manifest).expect_absent(),
                // A remote store reads one row after the other. If a client deletes the manifest in
                // between, neither may be found.
                DeletedManifestTable::key(repository, manifest).expect_absent(),
                projection_mark(repository, manifest),
            ];
            changes.extend(
                some.iter()
                    .map(|target| ReferenceTable::key(repository, target, manifest).delete()),
            );
            if !self.metadata.apply(changes).await? {
                // The manifest was pushed again, with its references, or was only just deleted.
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns everything that a manifest refers to. Nothing is known of a damaged one. If it is
    /// removed, its references stay: whoever finds one later sees that the manifest is gone, and
    /// removes it.
    pub async fn targets_of(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Result<Vec<Digest>> {
        match self.parsed_manifest(repository, digest, row).await {
            Ok(manifest) => Ok(references(&manifest)),
            Err(Error::Damaged { .. }) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}

/// The blobs and manifests that cannot be deleted while this manifest exists, each once.
pub fn references(manifest: &Manifest) -> Vec<Digest> {
    let named = manifest.blobs.iter().chain(&manifest.non_distributable).chain(&manifest.children);
    let mut targets: Vec<Digest> = named.map(|descriptor| descriptor.digest).collect();
    targets.sort_unstable();
    targets.dedup();
    targets
}
