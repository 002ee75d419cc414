//! Repairs damaged bytes from another copy: one in the blob cache, or one in an image layout that
//! does not share the bytes.

use futures::StreamExt;
use zot_contract::UploadId;
use zot_oci::{Digest, DigestHasher, RepositoryName};
use zot_ports::{
    BlobAddress, Error, Result,
    blobs::{Opened, StagedBytes, in_memory},
};
use zot_storage::content::uncondemned;

use super::{
    Scrubber,
    stored_content::{StoredContent, StoredContentLocation},
};

/// Image layouts that are read for a good copy. On one disk, most of them share the damaged bytes.
const LAYOUTS_MAX: usize = 4;

/// The copies to look for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RepairSources {
    /// In the caches of the nodes, which costs nothing if this process has none.
    Cached,
    /// In image layouts too, which have to be read.
    Everywhere,
}

impl Scrubber {
    /// Stores damaged bytes again from another copy. Returns whether there is one.
    pub(super) async fn mend(&self, stored: &StoredContent, copies: RepairSources) -> Result<bool> {
        let StoredContentLocation::Store(at) = &stored.location else { return Ok(false) };
        let _name = self.content.storing(&stored.digest).await;
        let place = match self.restore_cached(stored, at).await? {
            None if copies == RepairSources::Everywhere => self.restore_shown(stored, at).await?,
            place => place,
        };
        let Some(place) = place else { return Ok(false) };
        let moved = stored.moved(place.clone())?;
        let is_mended = self
            .content
            .metadata
            .apply([moved, uncondemned(&BlobAddress { key: at.key.clone(), place })])
            .await?;
        if is_mended {
            self.settle_links(stored).await?;
        }
        Ok(is_mended)
    }

    /// Stores the copy in the cache under the key of the damaged bytes, if it is good. Returns its
    /// place.
    async fn restore_cached(
        &self,
        stored: &StoredContent,
        at: &BlobAddress,
    ) -> Result<Option<String>> {
        if !self.content.blobs.is_cached() {
            return Ok(None);
        }
        let repositories = self.repositories_with(stored).await?;
        // A cache that fails has no copy.
        let copy = self.content.blobs.read_copy(at, stored.size, repositories.first()).await;
        let Ok(Some(copy)) = copy else { return Ok(None) };
        let mut staged = self.content.blobs.stage(UploadId::random()).await?;
        match stage(staged.as_mut(), copy, stored).await {
            Ok(found) if found == stored.digest => {
                let place = staged.commit(&at.key).await?;
                staged.finish();
                return Ok(Some(place));
            }
            // The copy repairs nothing, and its segments may have come from the damaged bytes.
            Ok(_) | Err(Error::Damaged { .. }) => self.content.blobs.discard_copy(at).await,
            Err(_) => {}
        }
        staged.discard().await.map(|()| None)
    }

    /// Turns the copy in an image layout into the blob, if it is good. Returns its place.
    async fn restore_shown(
        &self,
        stored: &StoredContent,
        at: &BlobAddress,
    ) -> Result<Option<String>> {
        let Some(layouts) = self.layouts.store() else { return Ok(None) };
        let repositories: Vec<RepositoryName> = self.repositories_with(stored).await?;
        for repository in repositories.iter().take(LAYOUTS_MAX) {
            if layouts.is_intact(repository, &stored.digest).await.unwrap_or(false) {
                if self.content.blobs.staging().reuses_names {
                    // Otherwise the store takes bytes of the right size for good ones.
                    self.content.blobs.delete(at).await?;
                }
                return layouts.keep(repository, &stored.digest, &at.key).await.map(Some);
            }
        }
        Ok(None)
    }
}

/// Copies opened bytes to an upload. Returns their digest.
async fn stage(
    staged: &mut dyn StagedBytes,
    copy: Opened,
    stored: &StoredContent,
) -> Result<Digest> {
    let mut pieces = in_memory(copy);
    let mut hasher = DigestHasher::new(stored.digest.algorithm());
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        hasher.update(&piece);
        staged.write(vec![piece]).await?;
    }
    Ok(hasher.finish())
}
