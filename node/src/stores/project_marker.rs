//! Keeps a store from being served without its projects: only `http.accessControl` would protect
//! their repositories.

use std::{path::PathBuf, sync::Arc};

use zot_config::{projects::ProjectsConfig, storage::StoreConfig};
use zot_contract::BoxError;
use zot_projects::StoredProjects;
use zot_storage::drivers::{BucketNote, ImageBucket};

use crate::unenforced_projects::UnenforcedProjects;

/// The content of the marker, for an operator who comes across it.
const CONTENT: &str = "The metadata of this store has had projects.\n";

/// The file or object that says that the metadata of a store has had projects. It is beside the
/// images, so it outlasts a loss of the metadata as they do.
#[derive(Debug, Clone)]
pub(crate) enum ProjectMarker {
    /// A file on the local disk.
    File(PathBuf),
    /// An object in a bucket.
    Object(Arc<dyn ImageBucket>),
}

impl ProjectMarker {
    /// The marker of a store on the local disk.
    pub(super) fn on_disk(store: &StoreConfig) -> Self {
        Self::File(store.root_directory.join(BucketNote::Projects.object()))
    }

    pub(crate) async fn exists(&self) -> Result<bool, BoxError> {
        Ok(match self {
            Self::File(path) => tokio::fs::try_exists(path).await?,
            Self::Object(bucket) => bucket.note(BucketNote::Projects).await?.is_some(),
        })
    }

    /// Writes the marker, unless it exists.
    pub(crate) async fn write(&self) -> Result<(), BoxError> {
        if self.exists().await? {
            return Ok(());
        }
        match self {
            Self::File(path) => tokio::fs::write(path, CONTENT).await?,
            Self::Object(bucket) => bucket.set_note(BucketNote::Projects, CONTENT.into()).await?,
        }
        tracing::info!(
            marker = self.place(),
            "noted that the store has projects: it will not start without them"
        );
        Ok(())
    }

    /// Says why the store must not be served with this section and these projects, if so.
    pub(crate) async fn unenforced(
        &self,
        config: &ProjectsConfig,
        stored: StoredProjects,
    ) -> Result<Option<UnenforcedProjects>, BoxError> {
        if !config.enable && config.ignore_stored {
            return Ok(None);
        }
        Ok(match stored {
            StoredProjects::Present if !config.enable => Some(UnenforcedProjects::Off),
            StoredProjects::Present | StoredProjects::Empty => None,
            StoredProjects::Never => {
                self.exists().await?.then(|| UnenforcedProjects::Lost(self.place()))
            }
        })
    }

    fn place(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::Object(_) => format!(
                "the object `{}` below the bucket's `rootdirectory`",
                BucketNote::Projects.object()
            ),
        }
    }
}
