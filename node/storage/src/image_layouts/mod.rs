//! The image layouts of repositories, which show the same content as the rows to other tools and to a
//! rebuild. [`projection`] writes them, and [`rebuild`] reads them back.

mod index;
mod marks;
pub(crate) mod projection;
pub(crate) mod rebuild;

pub use self::{
    index::{PINNED, REFERENCE_NAME},
    projection::project_offline,
    rebuild::RebuildResult,
};

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::layouts::LayoutStore;

use self::projection::Projector;
use super::ContentStore;
use crate::{
    Result,
    tables::{RepositoryTable, SchemaTable},
};

/// The image layouts of a store. An engine in memory has none.
#[derive(Debug, Clone)]
pub struct ImageLayouts {
    pub(crate) content: ContentStore,
    pub(crate) projector: Option<Arc<Projector>>,
    /// Whether the metadata store is known to be indexed. Once true, it stays true.
    is_indexed: Arc<AtomicBool>,
}

impl ImageLayouts {
    pub(crate) fn new(content: ContentStore, projector: Option<Arc<Projector>>) -> Self {
        Self { content, projector, is_indexed: Arc::default() }
    }

    /// Whether the rows that record which blobs are needed are complete, so that blobs may be removed.
    /// Waits until they are compared with the image layouts.
    pub async fn is_indexed(&self) -> Result<bool> {
        self.compare_layouts().await?;
        if !self.is_indexed.load(Ordering::Relaxed)
            && self
                .content
                .metadata
                .value(SchemaTable::key())
                .await?
                .is_some_and(|schema| schema.is_indexed)
        {
            self.is_indexed.store(true, Ordering::Relaxed);
        }
        Ok(self.is_indexed.load(Ordering::Relaxed))
    }

    /// Signals that there may be new projection marks.
    pub fn wake(&self) {
        if let Some(projector) = &self.projector {
            projector.wake();
        }
    }

    /// Returns the store of the layouts.
    pub fn store(&self) -> Option<&dyn LayoutStore> {
        self.projector.as_ref().map(|projector| projector.layouts.as_ref())
    }

    /// Whether a foreign file takes the place of a repository's layout.
    pub async fn is_obstructed(&self, repository: &RepositoryName) -> Result<bool> {
        match &self.projector {
            Some(projector) => projector.is_obstructed(repository).await,
            None => Ok(false),
        }
    }

    /// Writes everything again that is missing in the layout of a repository.
    #[boxed]
    pub async fn repair(&self, repository: &RepositoryName) -> Result<()> {
        match &self.projector {
            Some(projector) => projector.repair_layout(repository).await,
            None => Ok(()),
        }
    }

    /// Does the same for all repositories.
    pub async fn repair_all(&self) -> Result<()> {
        for name in self.content.repository_names().await? {
            self.repair(&name).await?;
        }
        Ok(())
    }

    /// Updates image layouts with all acknowledged changes.
    #[boxed]
    pub async fn project(&self) -> Result<()> {
        match &self.projector {
            Some(projector) => projector.project_all().await,
            None => Ok(()),
        }
    }

    /// Lets acknowledged pushes that are only in memory be written to `layouts` without the rows, if
    /// those are gone. Only the first call has an effect.
    pub fn rescue_pushes_to(&self, layouts: Arc<dyn LayoutStore>) {
        if let Some(projector) = &self.projector {
            projector.rescue_layouts.get_or_init(|| layouts);
        }
    }

    /// Does that before the process stops, also if the rows are only out of reach.
    #[boxed]
    pub(crate) async fn rescue_pushes(&self) {
        if let Some(projector) = &self.projector {
            projector.rescue_pushes(true).await;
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

    /// Imports the layouts that [`LocalEngine::open_without_import`](crate::LocalEngine::open_without_import)
    /// has found changed. While the immutable tag rules cannot be read, it leaves that to
    /// [`Self::keep_projecting`].
    #[boxed]
    pub async fn import_changed(&self) -> Result<()> {
        match &self.projector {
            Some(projector) => projector.import_changed().await,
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
            let losses = self.content.metadata.losses();
            self.compare_layout(repository).await;
            let found = look_up().await;
            // If the store has lost rows meanwhile, they may be those of the response.
            if self.content.metadata.losses() == losses {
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
    pub async fn compare_layout(&self, repository: &RepositoryName) {
        if let Some(projector) = &self.projector {
            projector.compare(repository).await;
        }
    }

    /// Reads an image layout that was copied in, before a push writes the first rows of its
    /// repository. Lookups do so only while there are none.
    pub async fn find_layout(&self, repository: &RepositoryName) -> Result<()> {
        let Some(projector) =
            self.projector.as_ref().filter(|projector| projector.layouts.has_stamps())
        else {
            return Ok(());
        };
        if !self.content.metadata.exists(RepositoryTable::key(repository)).await? {
            projector.find(repository).await?;
        }
        Ok(())
    }

    /// Waits until the rows of all repositories have what the image layouts list. Until then,
    /// nothing may be removed.
    pub async fn compare_layouts(&self) -> Result<()> {
        match &self.projector {
            Some(projector) => projector.compare_all(false).await,
            None => Ok(()),
        }
    }

    /// Whether the rows lack nothing that the image layouts list, as far as this process knows.
    /// Redis may lose rows while garbage is collected.
    pub fn has_all_rows(&self) -> bool {
        self.projector.as_ref().is_none_or(|projector| {
            projector.is_compared() && projector.unimported.lock().is_empty()
        })
    }

    /// Puts files back into the image layouts that another tool removed, so that other tools can
    /// read all images.
    pub(crate) async fn complete_layouts(&self) -> Result<()> {
        match self.projector.as_ref().filter(|projector| projector.layouts.has_stamps()) {
            Some(projector) => projector.show_missing().await,
            None => Ok(()),
        }
    }
}
