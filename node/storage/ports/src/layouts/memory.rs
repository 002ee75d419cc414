//! Image layouts in memory, for tests.

use std::{collections::BTreeMap, time::SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use super::{FOUND_INDEX_FILE, LayoutBlob, LayoutChange, LayoutContent, LayoutStore};
use crate::{BlobKey, Error, Result};

/// Image layouts in memory. They refer to content in the blob store by its address.
#[derive(Debug, Default)]
pub struct MemoryLayouts {
    repositories: Mutex<BTreeMap<RepositoryName, MemoryRepositoryLayout>>,
}

#[derive(Debug, Default)]
struct MemoryRepositoryLayout {
    index: Option<Bytes>,
    kept_index: Option<Bytes>,
    contents: BTreeMap<Digest, (LayoutContent, SystemTime)>,
}

impl MemoryLayouts {
    fn content(&self, repository: &RepositoryName, digest: &Digest) -> Option<LayoutContent> {
        let repositories = self.repositories.lock();
        repositories.get(repository)?.contents.get(digest).map(|(content, _)| content.clone())
    }
}

#[boxed]
impl LayoutStore for MemoryLayouts {
    async fn apply(&self, repository: &RepositoryName, changes: Vec<LayoutChange>) -> Result<()> {
        let mut repositories = self.repositories.lock();
        let contents = &mut repositories.entry(repository.clone()).or_default().contents;
        for change in changes {
            match change {
                LayoutChange::Add(content) => {
                    contents.insert(*content.digest(), (content, SystemTime::now()))
                }
                LayoutChange::Remove(digest) => contents.remove(&digest),
            };
        }
        Ok(())
    }

    async fn write_index(&self, repository: &RepositoryName, index: Bytes) -> Result<()> {
        self.repositories.lock().entry(repository.clone()).or_default().index = Some(index);
        Ok(())
    }

    async fn remove(&self, repository: &RepositoryName) -> Result<()> {
        self.repositories.lock().remove(repository);
        Ok(())
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }

    async fn repositories(&self) -> Result<Vec<RepositoryName>> {
        let repositories = self.repositories.lock();
        Ok(repositories
            .iter()
            .filter(|(_, repository)| repository.index.is_some())
            .map(|(name, _)| name.clone())
            .collect())
    }

    async fn index(&self, repository: &RepositoryName) -> Result<Option<Bytes>> {
        Ok(self.repositories.lock().get(repository).and_then(|repository| repository.index.clone()))
    }

    async fn contents(&self, repository: &RepositoryName) -> Result<Vec<LayoutBlob>> {
        let repositories = self.repositories.lock();
        let contents =
            repositories.get(repository).into_iter().flat_map(|repository| &repository.contents);
        let found = contents.map(|(digest, (content, modified))| {
            let size = match content {
                LayoutContent::Stored { size, .. } => *size,
                LayoutContent::Inline { bytes, .. } => bytes.len() as u64,
            };
            LayoutBlob { digest: *digest, size, modified: *modified }
        });
        Ok(found.collect())
    }

    async fn read(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Bytes>> {
        match self.content(repository, digest) {
            Some(
                LayoutContent::Inline { bytes, .. }
                | LayoutContent::Stored { bytes: Some(bytes), .. },
            ) => Ok(Some(bytes)),
            Some(LayoutContent::Stored { .. }) => {
                Err(Error::remote(format!("read {digest}"), "it is in the blob store"))
            }
            None => Ok(None),
        }
    }

    async fn keep_index(&self, repository: &RepositoryName) -> Result<String> {
        let index = self.index(repository).await?;
        let index = index
            .ok_or_else(|| Error::damaged(format!("layout of {repository}"), "it has no index"))?;
        self.repositories
            .lock()
            .entry(repository.clone())
            .or_default()
            .kept_index
            .get_or_insert(index);
        Ok(format!("{repository}/{FOUND_INDEX_FILE}"))
    }

    async fn is_intact(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool> {
        Ok(match self.content(repository, digest) {
            Some(LayoutContent::Inline { bytes, .. }) => {
                Digest::of(digest.algorithm(), &bytes) == *digest
            }
            // The memory blob store never damages bytes.
            Some(LayoutContent::Stored { .. }) => true,
            None => false,
        })
    }

    async fn keep(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        _key: &BlobKey,
    ) -> Result<String> {
        match self.content(repository, digest) {
            Some(LayoutContent::Stored { at, .. }) => Ok(at.place),
            _ => Err(Error::damaged(
                format!("layout of {repository}"),
                format!("it does not show where {digest} is"),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn memory_keeps_the_contract() {
        super::super::suite::layouts_suite(
            &MemoryLayouts::default(),
            &crate::blobs::MemoryBlobs::default(),
        )
        .await;
    }
}
