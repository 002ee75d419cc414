//! Marks the repositories with content from an upstream with `clientCredentials`, so that it is still
//! known to be private after the configuration has changed. Image layouts and backups have the marks
//! too.

use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::metadata::MetadataStore;

use crate::{
    Result,
    tables::{LinkTable, ManifestTable, PrivateMarkTable, rows::PrivateMarkRow},
};

/// Marks read at a time.
const PAGE: usize = 1000;

/// The marks in a store.
#[derive(Debug, Clone, Copy)]
pub struct PrivateMarks<'a>(pub &'a dyn MetadataStore);

impl PrivateMarks<'_> {
    /// Returns the upstream of a marked repository.
    pub async fn upstream(self, repository: &RepositoryName) -> Result<Option<String>> {
        Ok(self.0.value(PrivateMarkTable::key(repository)).await?.map(|mark| mark.upstream))
    }

    /// Marks a repository. An earlier mark stays.
    #[boxed]
    pub async fn mark(&self, repository: &RepositoryName, upstream: &str) -> Result<()> {
        let mark = |earlier: Option<_>| {
            earlier.is_none().then(|| PrivateMarkRow { upstream: upstream.to_owned() })
        };
        self.0.update(PrivateMarkTable::key(repository), mark).await
    }

    /// Returns the marked repositories, each with its upstream.
    #[boxed]
    pub async fn list(&self) -> Result<Vec<(RepositoryName, String)>> {
        let marks = self.0.rows(PrivateMarkTable::starting_with("", None), PAGE).all().await?;
        Ok(marks.into_iter().map(|(repository, mark)| (repository, mark.value.upstream)).collect())
    }

    /// Whether a repository has a manifest or a blob.
    #[boxed]
    pub async fn has_content(&self, repository: &RepositoryName) -> Result<bool> {
        Ok(self.0.ids(ManifestTable::after(repository, None), 1).next().await?.is_some()
            || self.0.ids(LinkTable::in_repository(repository), 1).next().await?.is_some())
    }

    /// Removes the mark of a repository that has no content. Returns whether it did.
    #[boxed]
    pub async fn unmark_if_empty(&self, repository: &RepositoryName) -> Result<bool> {
        Ok(!self.has_content(repository).await?
            && self.0.apply([PrivateMarkTable::key(repository).delete()]).await?)
    }
}
