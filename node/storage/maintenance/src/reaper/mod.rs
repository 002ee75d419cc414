//! Removes the bytes of blobs that no row needs.

mod condemned;
mod round;

pub use round::UnreferencedBytes;

use std::sync::Arc;

use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobAddress, Result,
    metadata::{Row, RowKey},
};
use zot_storage::{
    ContentStore, Engine, ImageLayouts,
    tables::{
        BlobTable, HolderTable, LinkTable,
        rows::{BlobRow, DeletedRow, LinkRow, ManifestRow},
    },
};

/// Repositories with a blob whose links are read at a time.
const HOLDERS_AT_A_TIME: usize = 1000;

/// The outcome of an attempt to remove shared bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BytesRemovalOutcome {
    /// The bytes are gone. This many were freed.
    Freed(u64),
    /// A repository has the blob, or it was gone already.
    Needless,
    /// A push is storing a blob with this name.
    Busy,
}

/// Removes bytes that no row refers to.
#[derive(Debug, Clone)]
pub struct BytesReaper {
    content: ContentStore,
    layouts: Arc<ImageLayouts>,
}

impl BytesReaper {
    /// Works on the store of an engine that has all its options.
    pub fn new(engine: &Engine) -> Self {
        Self { content: engine.content.clone(), layouts: engine.layouts.clone() }
    }

    /// Removes bytes that only the removed link of a repository named. zot without `dedupe` stores
    /// a blob once for each repository. In metadata that commit 88302612 read from such a bucket,
    /// the blob's row names one of these copies, and the link of each repository names its own.
    /// Returns whether it removed them.
    ///
    /// A repository that was linked to them at this moment reads those that the blob's row names.
    pub(crate) async fn remove_copy(&self, digest: &Digest, at: &BlobAddress) -> Result<bool> {
        if at.place.is_empty() || !self.layouts.has_all_rows() {
            return Ok(false);
        }
        let blob = self.content.metadata.value(BlobTable::key(digest)).await?;
        if blob.is_none_or(|blob| blob.address(digest).as_ref() == Some(at)) {
            return Ok(false);
        }
        let mut holders =
            self.content.metadata.ids(HolderTable::of_blob(digest), HOLDERS_AT_A_TIME);
        while let page = holders.page().await?
            && !page.is_empty()
        {
            let links = self
                .content
                .metadata
                .read_many(page.iter().map(|(_, name)| LinkTable::key(name, digest)))
                .await?;
            for ((_, name), link) in page.iter().zip(links) {
                if link.and_then(|link| link.address(name, digest)).as_ref() == Some(at) {
                    return Ok(false);
                }
            }
        }
        self.content.delete_bytes(at).await.map(|()| true)
    }

    /// Removes the bytes of a shared blob if no repository has it. `content/links.rs` of the engine says
    /// how a push at the same time keeps them.
    pub(crate) async fn release_shared(&self, digest: &Digest) -> Result<BytesRemovalOutcome> {
        let metadata = &self.content.metadata;
        let Some(blob) = metadata.read(BlobTable::key(digest)).await? else {
            return Ok(BytesRemovalOutcome::Needless);
        };
        // The next sweep finds the blob if no repository has it.
        if !self.layouts.has_all_rows() || self.has_holder(digest).await? {
            return Ok(BytesRemovalOutcome::Needless);
        }
        let _name = if self.content.blobs.staging().reuses_names {
            let Some(lock) = self.content.names.remove(digest) else {
                return Ok(BytesRemovalOutcome::Busy);
            };
            Some(lock)
        } else {
            None
        };
        if !metadata.apply([blob.replace(&BlobRow { leaving: true, ..blob.value.clone() })]).await?
        {
            return Ok(BytesRemovalOutcome::Needless);
        }
        let Some(marked) = metadata.read(BlobTable::key(digest)).await?.filter(|row| row.leaving)
        else {
            return Ok(BytesRemovalOutcome::Needless);
        };
        let is_needed = self.has_holder(digest).await?;
        let decision = if is_needed { marked.replace(&blob) } else { marked.delete() };
        if !metadata.apply([decision]).await? || is_needed {
            return Ok(BytesRemovalOutcome::Needless);
        }
        if let Some(at) = blob.address(digest) {
            self.content.delete_bytes(&at).await?;
        }
        Ok(BytesRemovalOutcome::Freed(blob.size))
    }

    /// Whether a repository has a shared blob. Removes holders without a link, which an upgrade may
    /// have left.
    async fn has_holder(&self, digest: &Digest) -> Result<bool> {
        let metadata = &self.content.metadata;
        while let Some((_, name)) = metadata.ids(HolderTable::of_blob(digest), 1).next().await? {
            let link = LinkTable::key(&name, digest);
            let stale = [link.clone().expect_absent(), HolderTable::key(digest, &name).delete()];
            if metadata.exists(link).await? || !metadata.apply(stale).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes bytes that one repository had to itself, unless a row refers to them. Returns
    /// whether it did.
    pub(crate) async fn remove_own(&self, name: &RepositoryName, at: &BlobAddress) -> Result<bool> {
        let digest = at.key.digest();
        if self.content.blobs.staging().reuses_names {
            // If a push is storing these bytes, its rows will refer to them.
            let Some(_name) = self.content.names.remove(digest) else { return Ok(false) };
            let is_unneeded = !self.refers_to(name, at).await?;
            if is_unneeded {
                self.content.delete_bytes(at).await?;
            }
            return Ok(is_unneeded);
        }
        if !at.place.is_empty() {
            // No place is used twice, and the row that referred to it is gone.
            return self.content.delete_bytes(at).await.map(|()| true);
        }
        // The key may be used again at any time.
        self.content.condemn(at.as_str().to_owned()).await?;
        let is_unneeded = !self.refers_to(name, at).await?;
        self.settle_condemned(at.as_str(), is_unneeded).await
    }

    /// Whether a row of a repository refers to bytes that the repository has to itself.
    pub(crate) async fn refers_to(&self, name: &RepositoryName, at: &BlobAddress) -> Result<bool> {
        let digest = at.key.digest();
        let keys = [
            RowKey::Manifest(name.clone(), *digest),
            RowKey::Deleted(name.clone(), *digest),
            RowKey::Link(name.clone(), *digest),
        ];
        let found = self.content.metadata.get_many(&keys).await?;
        for (key, row) in keys.iter().zip(found) {
            let Some(row) = row else { continue };
            if address(key, &row)?.is_some_and(|address| address.as_str() == at.as_str()) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The address of the bytes that a row refers to; nothing if the row itself holds them.
fn address(key: &RowKey, row: &Row) -> Result<Option<BlobAddress>> {
    Ok(match key {
        RowKey::Blob(digest) => row.read::<BlobRow>(key)?.address(digest),
        RowKey::Link(name, digest) => row.read::<LinkRow>(key)?.address(name, digest),
        RowKey::Manifest(name, digest) => row.read::<ManifestRow>(key)?.address(name, digest),
        RowKey::Deleted(name, digest) => {
            row.read::<DeletedRow>(key)?.manifest.address(name, digest)
        }
        _ => None,
    })
}
