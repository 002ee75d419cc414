//! Records which repositories have content from an upstream with `clientCredentials`, so that it is
//! still known after the configuration has changed.

use zot_macros::boxed;
use zot_oci::RepositoryName;

use super::ContentStore;
use crate::{
    Result,
    metadata::{
        MetadataStore, RowCondition, RowKey, RowRange, Transaction,
        private_mark::{PRIVATE_MARKS, PrivateMark},
    },
};

/// Records read at a time.
const PAGE: usize = 1000;

impl ContentStore {
    /// Records that a repository gets content from a private upstream. An earlier record stays.
    #[boxed]
    pub async fn mark_private(&self, repository: &RepositoryName, upstream: &str) -> Result<()> {
        PrivateMark::write(&*self.metadata, repository, upstream).await
    }

    /// Returns the [`private_repositories`] of this store.
    #[boxed]
    pub async fn private_repositories(&self) -> Result<Vec<(RepositoryName, String)>> {
        private_repositories(&*self.metadata).await
    }

    /// Removes the mark of a repository that has no manifests and no blobs. Returns whether it did.
    #[boxed]
    pub async fn unmark_private_if_empty(&self, repository: &RepositoryName) -> Result<bool> {
        if has_content(&*self.metadata, repository).await? {
            return Ok(false);
        }
        let mut unmark = Transaction::new();
        unmark.delete(PrivateMark::key(repository), RowCondition::Anything);
        self.metadata.commit(unmark).await.map(|_| true)
    }
}

/// Returns the repositories that are marked as private, each with its upstream.
#[boxed]
pub async fn private_repositories(
    metadata: &dyn MetadataStore,
) -> Result<Vec<(RepositoryName, String)>> {
    let mut marked = Vec::new();
    let mut rows = metadata.scan_all(RowRange::Progress(PRIVATE_MARKS.to_owned(), None), PAGE);
    while let Some((key, row)) = rows.next().await? {
        let record: PrivateMark = row.read(&key)?;
        let RowKey::Progress(name) = key else { continue };
        let repository = name.strip_prefix(PRIVATE_MARKS).map(str::parse::<RepositoryName>);
        if let Some(Ok(repository)) = repository {
            marked.push((repository, record.upstream));
        }
    }
    Ok(marked)
}

/// Whether a repository has a manifest or a blob.
#[boxed]
pub async fn has_content(
    metadata: &dyn MetadataStore,
    repository: &RepositoryName,
) -> Result<bool> {
    let manifests = RowRange::Manifests(repository.clone(), None);
    for range in [manifests, RowRange::Links(repository.clone(), None)] {
        if !metadata.keys(&range, 1).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
