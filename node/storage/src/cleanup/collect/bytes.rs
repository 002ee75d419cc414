//! Removes the bytes of blobs that no row needs.

use prost::Message;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobAddress, BlobKey,
    metadata::{CommitOutcome, RowCondition, RowKey, RowRange, Transaction},
};

use super::settle::GarbageCandidateOutcome;
use crate::{
    GarbageCollector, Result,
    tables::rows::{BlobRow, BytesLocation, DeletedRow, LinkRow, ManifestRow},
};

/// Repositories with a blob whose links are read at a time.
const HOLDERS_AT_A_TIME: usize = 1000;

/// The outcome of an attempt to remove shared bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cleanup) enum BytesRemovalOutcome {
    /// The bytes are gone. This many were freed.
    Freed(u64),
    /// A repository has the blob, or it was gone already.
    Needless,
    /// A push is storing a blob with this name.
    Busy,
}

impl GarbageCollector {
    /// Removes the bytes of a blob after a repository's link to it was removed. Without the link,
    /// removes whatever that link left.
    pub(super) async fn release(
        &self,
        settled: &mut GarbageCandidateOutcome,
        name: &RepositoryName,
        link: Option<&LinkRow>,
    ) -> Result<()> {
        let digest = settled.candidate.digest;
        let own = match link {
            Some(link) if link.location() == BytesLocation::Own => link.address(name, &digest),
            Some(link) => {
                if let Some(at) = link.address(name, &digest)
                    && self.remove_copy(&digest, &at).await?
                {
                    settled.collected.bytes += link.size;
                }
                None
            }
            None => self
                .content
                .blobs
                .staging()
                .reuses_names
                .then(|| BlobKey::own(name, &digest).into()),
        };
        if let Some(at) = own
            && self.remove_own(name, &at).await?
        {
            settled.collected.bytes += link.map_or(0, |link| link.size);
        }
        match self.release_shared(&digest).await? {
            BytesRemovalOutcome::Freed(bytes) => settled.collected.bytes += bytes,
            BytesRemovalOutcome::Needless => {}
            BytesRemovalOutcome::Busy => settled.is_busy = true,
        }
        Ok(())
    }

    /// Removes bytes that only the removed link of a repository named. zot without `dedupe` stores
    /// a blob once for each repository. In metadata that commit 88302612 read from such a bucket,
    /// the blob's row names one of these copies, and the link of each repository names its own.
    /// Returns whether it removed them.
    ///
    /// A repository that was linked to them at this moment reads those that the blob's row names.
    async fn remove_copy(&self, digest: &Digest, at: &BlobAddress) -> Result<bool> {
        let key = RowKey::Blob(*digest);
        if at.place.is_empty() || !self.layouts.has_all_rows() {
            return Ok(false);
        }
        let Some(row) = self.content.metadata.get(&key).await? else { return Ok(false) };
        if row.read::<BlobRow>(&key)?.address(digest).as_ref() == Some(at) {
            return Ok(false);
        }
        let mut keys =
            self.content.metadata.all_keys(RowRange::Holders(*digest, None), HOLDERS_AT_A_TIME);
        while let Some(holders) = keys.next_page().await? {
            let names: Vec<RepositoryName> = holders.into_iter().filter_map(holder).collect();
            let links: Vec<RowKey> =
                names.iter().map(|name| RowKey::Link(name.clone(), *digest)).collect();
            let rows = self.content.metadata.get_many(&links).await?;
            for ((name, key), row) in names.iter().zip(&links).zip(rows) {
                let link = row.map(|row| row.read::<LinkRow>(key)).transpose()?;
                if link.and_then(|link| link.address(name, digest)).as_ref() == Some(at) {
                    return Ok(false);
                }
            }
        }
        self.content.delete_bytes(at).await.map(|()| true)
    }

    /// Removes the bytes of a shared blob if no repository has it. [`crate::engine::links`] says
    /// how a push at the same time keeps them.
    pub(in crate::cleanup) async fn release_shared(
        &self,
        digest: &Digest,
    ) -> Result<BytesRemovalOutcome> {
        let key = RowKey::Blob(*digest);
        let Some(row) = self.content.metadata.get(&key).await? else {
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
        let blob: BlobRow = row.read(&key)?;
        let mut mark = Transaction::new();
        mark.put(
            key.clone(),
            RowCondition::Version(row.version),
            BlobRow { leaving: true, ..blob.clone() }.encode_to_vec(),
        );
        if self.content.metadata.commit(mark).await? == CommitOutcome::Conflict {
            return Ok(BytesRemovalOutcome::Needless);
        }
        let Some(marked) = self.content.metadata.get(&key).await? else {
            return Ok(BytesRemovalOutcome::Needless);
        };
        if !marked.read::<BlobRow>(&key)?.leaving {
            return Ok(BytesRemovalOutcome::Needless);
        }
        let is_needed = self.has_holder(digest).await?;
        let mut decision = Transaction::new();
        if is_needed {
            decision.put(key.clone(), RowCondition::Version(marked.version), blob.encode_to_vec());
        } else {
            decision.delete(key, RowCondition::Version(marked.version));
        }
        if self.content.metadata.commit(decision).await? == CommitOutcome::Conflict || is_needed {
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
        loop {
            let holders = self.content.metadata.keys(&RowRange::Holders(*digest, None), 1).await?;
            let Some(RowKey::Holder(_, name)) = holders.into_iter().next() else {
                return Ok(false);
            };
            let link = RowKey::Link(name.clone(), *digest);
            if self.content.metadata.get(&link).await?.is_some() {
                return Ok(true);
            }
            let mut stale = Transaction::new();
            stale.delete(link, RowCondition::Absent);
            stale.delete(RowKey::Holder(*digest, name), RowCondition::Anything);
            if self.content.metadata.commit(stale).await? == CommitOutcome::Conflict {
                return Ok(true);
            }
        }
    }

    /// Removes bytes that one repository had to itself, unless a row refers to them. Returns
    /// whether it did.
    pub(super) async fn remove_own(&self, name: &RepositoryName, at: &BlobAddress) -> Result<bool> {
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
    pub(in crate::cleanup) async fn refers_to(
        &self,
        name: &RepositoryName,
        at: &BlobAddress,
    ) -> Result<bool> {
        let digest = at.key.digest();
        let keys = [
            RowKey::Manifest(name.clone(), *digest),
            RowKey::Deleted(name.clone(), *digest),
            RowKey::Link(name.clone(), *digest),
        ];
        let found = self.content.metadata.get_many(&keys).await?;
        for (key, row) in keys.iter().zip(found) {
            let Some(row) = row else { continue };
            let address = match key {
                RowKey::Manifest(..) => row.read::<ManifestRow>(key)?.address(name, digest),
                RowKey::Deleted(..) => row.read::<DeletedRow>(key)?.manifest.address(name, digest),
                _ => row.read::<LinkRow>(key)?.address(name, digest),
            };
            if address.is_some_and(|address| address.as_str() == at.as_str()) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn holder(key: RowKey) -> Option<RepositoryName> {
    match key {
        RowKey::Holder(_, name) => Some(name),
        _ => None,
    }
}
