//! Finds image layouts that were deleted, entirely or in part, and marks their content so that the
//! projector writes them again.
//!
//! Pulls do not read layouts, so nothing else notices the loss until a rebuild needs them.

use std::collections::HashSet;

use zot_oci::{Digest, RepositoryName};

use super::Projector;
use crate::{Result, tables::LinkTable};

/// Rows read at a time.
const PAGE: usize = 1000;

/// The most references of one blob in which to look for a manifest that the layout should have.
const REFERENCES_MAX: usize = 16;

impl Projector {
    /// Writes the layouts again that have no index or no `oci-layout` file. Skips those that are
    /// `listed`, which a rebuild finds.
    pub(super) async fn repair_indexes(&self, listed: &[RepositoryName]) -> Result<()> {
        let listed: HashSet<&RepositoryName> = listed.iter().collect();
        for name in self.content.repository_names().await? {
            if !listed.contains(&name) {
                self.repair_index(&name).await?;
            }
        }
        Ok(())
    }

    /// Writes everything again that is missing in one layout. Lists the layout.
    pub(crate) async fn repair_layout(&self, name: &RepositoryName) -> Result<()> {
        if self.repair_index(name).await? {
            return Ok(());
        }
        // Before the listing: the projector adds content before it removes the marks.
        let projected = self.importer.projected_manifests(name).await?;
        let listed: HashSet<Digest> =
            self.layouts.contents(name).await?.into_iter().map(|found| found.digest).collect();
        let mut missing = Vec::new();
        for digest in projected.iter().filter(|digest| !listed.contains(digest)) {
            if self.content.manifest_row(name, digest).await?.is_some_and(|row| !row.damaged) {
                missing.push(*digest);
            }
        }
        missing.extend(self.missing_blobs(name, &listed, &projected).await?);
        self.project_again(name, &missing).await
    }

    /// Returns whether the index was missing.
    async fn repair_index(&self, name: &RepositoryName) -> Result<bool> {
        if self.has_index(name).await? {
            return self.repair_marker(name).await.map(|()| false);
        }
        let projected = Vec::from_iter(self.importer.projected_manifests(name).await?);
        // The projector may have written the first index meanwhile.
        if projected.is_empty() || self.has_index(name).await? {
            return Ok(false);
        }
        self.project_again(name, &projected).await.map(|()| true)
    }

    /// Without its `oci-layout` file, other tools and a rebuild from a disk skip a layout.
    async fn repair_marker(&self, name: &RepositoryName) -> Result<()> {
        // The projector may have removed the layout meanwhile.
        if !self.layouts.has_marker(name).await? && self.has_index(name).await? {
            self.layouts.write_marker(name).await?;
            warn_of_missing(name, 1);
        }
        Ok(())
    }

    async fn has_index(&self, name: &RepositoryName) -> Result<bool> {
        Ok(if self.layouts.has_stamps() {
            self.layouts.index_stamp(name).await?.is_some()
        } else {
            self.layouts.index(name).await?.is_some()
        })
    }

    /// Returns the undamaged blobs of `projected` manifests that are not `listed`.
    async fn missing_blobs(
        &self,
        name: &RepositoryName,
        listed: &HashSet<Digest>,
        projected: &HashSet<Digest>,
    ) -> Result<Vec<Digest>> {
        let mut missing = Vec::new();
        let mut links = self.content.metadata.rows(LinkTable::in_repository(name), PAGE);
        while let Some(((_, digest), link)) = links.next().await? {
            if listed.contains(&digest) || link.damaged {
                continue;
            }
            let manifests =
                self.content.referring_page(name, &digest, None, REFERENCES_MAX).await?;
            if manifests.iter().any(|manifest| projected.contains(manifest)) {
                missing.push(digest);
            }
        }
        Ok(missing)
    }

    async fn project_again(&self, name: &RepositoryName, missing: &[Digest]) -> Result<()> {
        if !missing.is_empty() {
            self.importer.mark(name, missing).await?;
            warn_of_missing(name, missing.len());
            self.wake();
        }
        Ok(())
    }
}

fn warn_of_missing(name: &RepositoryName, missing: usize) {
    tracing::warn!(
        repository = %name,
        missing,
        "an image layout is missing or incomplete; writing it again from the metadata. Check what deletes files from the storage, such as a lifecycle rule"
    );
}
