//! The image layouts of repositories, which a projector keeps up to date with the rows.

use zot_macros::boxed;
use zot_oci::RepositoryName;

use super::ContentStore;
use crate::{Result, metadata::RowKey};

impl ContentStore {
    /// Updates image layouts with all acknowledged changes.
    #[boxed]
    pub async fn project(&self) -> Result<()> {
        match &self.projector {
            Some(projector) => projector.project_all().await,
            None => Ok(()),
        }
    }

    /// Takes over what other tools changed in the image layouts of stores in services. Does nothing
    /// if other processes have the same rows: then those have the changes.
    #[boxed]
    pub async fn take_over_layouts(&self) -> Result<()> {
        match &self.projector {
            Some(projector) => projector.take_over_all().await,
            None => Ok(()),
        }
    }

    /// Keeps image layouts up to date until the future is dropped.
    #[boxed]
    pub async fn keep_projecting(&self) {
        match &self.projector {
            Some(projector) => projector.run().await,
            None => std::future::pending().await,
        }
    }

    /// Looks something up in the rows. If they do not have the repository, its image layout may
    /// have been copied in: then it is read into rows, and the lookup is repeated.
    pub(crate) async fn in_rows_or_layout<T, F>(
        &self,
        repository: &RepositoryName,
        look_up: impl Fn() -> F + Send + Sync,
    ) -> zot_contract::Result<T>
    where
        F: Future<Output = zot_contract::Result<T>> + Send,
        T: Send,
    {
        let found = loop {
            let losses = self.metadata.losses();
            self.compare_layout(repository).await;
            let found = look_up().await;
            // If the store has lost rows meanwhile, they may be those of the response.
            if self.metadata.losses() == losses {
                break found;
            }
        };
        let is_unknown = matches!(found, Err(zot_contract::RegistryError::NameUnknown { .. }));
        match &self.projector {
            Some(projector) if is_unknown && projector.find(repository).await? => look_up().await,
            _ => found,
        }
    }

    /// Waits until the rows of a repository have what its image layout lists. They may lack
    /// something after a start, if they are a backup.
    pub(crate) async fn compare_layout(&self, repository: &RepositoryName) {
        if let Some(projector) = &self.projector {
            projector.compare(repository).await;
        }
    }

    /// Reads an image layout that was copied in, before a push writes the first rows of its
    /// repository. Lookups do so only while there are none.
    pub(crate) async fn find_layout(&self, repository: &RepositoryName) -> Result<()> {
        let Some(projector) =
            self.projector.as_ref().filter(|projector| projector.layouts.has_stamps())
        else {
            return Ok(());
        };
        if self.metadata.get(&RowKey::Repository(repository.clone())).await?.is_none() {
            projector.find(repository).await?;
        }
        Ok(())
    }

    /// Waits until the rows of all repositories have what the image layouts list. Until then,
    /// nothing may be removed.
    pub(crate) async fn compare_layouts(&self) -> Result<()> {
        match &self.projector {
            Some(projector) => projector.compare_all(false).await,
            None => Ok(()),
        }
    }

    /// Whether the rows lack nothing that the image layouts list, as far as this process knows.
    /// Redis may lose rows while garbage is collected.
    pub fn has_all_rows(&self) -> bool {
        self.projector.as_ref().is_none_or(|projector| projector.is_compared())
    }

    /// Puts files back into the image layouts that another tool removed, so that other tools can
    /// read all images.
    pub(crate) async fn complete_layouts(&self) -> Result<()> {
        match self.projector.as_ref().filter(|projector| projector.layouts.has_stamps()) {
            Some(projector) => projector.show_missing().await,
            None => Ok(()),
        }
    }

    /// Whether this process is responsible for a repository: it does so for all, unless other
    /// processes share the stores.
    pub fn is_responsible_for(&self, repository: &RepositoryName) -> bool {
        self.projector.as_ref().is_none_or(|projector| projector.is_mine(repository))
    }
}
