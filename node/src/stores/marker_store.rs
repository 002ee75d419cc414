//! The files or objects that say which projects a store has had. They are beside the images, so they
//! outlast a loss of the metadata as those do.

use std::{
    collections::BTreeSet,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

use tokio::fs;
use zot_config::{projects::ProjectsConfig, storage::StoreConfig};
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_ports::drivers::{BucketNote, ImageBucket, PROJECT_MARKERS};
use zot_projects::{ProjectMarker, StoredProjects};

use crate::errors::UnenforcedProjects;

/// The content of the markers, for an operator who comes across them.
const ANY_PROJECT: &str = "The metadata of this store has had projects.\n";
const ONE_PROJECT: &str = "Keeps the repositories of a project closed if the metadata loses it.\n";

/// The place of a store's markers: one for each project, and `_zot/has-projects` for all.
#[derive(Debug, Clone)]
pub(crate) enum MarkerStore {
    /// Files on the local disk.
    Disk { root: PathBuf, is_durable: bool },
    /// Objects in a bucket.
    Bucket(Arc<dyn ImageBucket>),
}

impl MarkerStore {
    /// The markers of a store on the local disk.
    pub(super) fn on_disk(store: &StoreConfig) -> Self {
        Self::Disk { root: store.root_directory.clone(), is_durable: store.commit }
    }

    /// Whether `_zot/has-projects` exists.
    #[boxed]
    pub(crate) async fn has_had_projects(&self) -> Result<bool, BoxError> {
        let note = BucketNote::Projects;
        Ok(match self {
            Self::Disk { root, .. } => fs::try_exists(root.join(note.object())).await?,
            Self::Bucket(bucket) => bucket.note(note).await?.is_some(),
        })
    }

    /// Writes `_zot/has-projects`.
    #[boxed]
    pub(crate) async fn note_projects(&self) -> Result<(), BoxError> {
        let note = BucketNote::Projects;
        match self {
            Self::Disk { root, .. } => fs::write(root.join(note.object()), ANY_PROJECT).await?,
            Self::Bucket(bucket) => bucket.set_note(note, ANY_PROJECT.into()).await?,
        }
        tracing::info!(
            marker = self.location(),
            "noted that the store has projects: it will not start without them"
        );
        Ok(())
    }

    /// Reads the markers of all projects.
    #[boxed]
    pub(crate) async fn list(&self) -> Result<BTreeSet<ProjectMarker>, BoxError> {
        let names = match self {
            Self::Disk { root, .. } => {
                let directory = root.join(PROJECT_MARKERS);
                list_files(&directory).await.map_err(failed("list", &directory))?
            }
            Self::Bucket(bucket) => bucket.list_project_markers().await?,
        };
        Ok(names.iter().filter_map(|name| ProjectMarker::parse(name)).collect())
    }

    /// Writes the marker of a project.
    #[boxed]
    pub(crate) async fn put(&self, marker: &ProjectMarker) -> Result<(), BoxError> {
        let name = marker.to_string();
        match self {
            Self::Disk { root, is_durable } => {
                let directory = root.join(PROJECT_MARKERS);
                let written = write_file(&directory, &name, *is_durable).await;
                written.map_err(failed("write to", &directory))
            }
            Self::Bucket(bucket) => {
                Ok(bucket.put_project_marker(&name, ONE_PROJECT.into()).await?)
            }
        }
    }

    /// Removes the marker of a project, if it exists.
    #[boxed]
    pub(crate) async fn delete(&self, marker: &ProjectMarker) -> Result<(), BoxError> {
        let name = marker.to_string();
        match self {
            Self::Disk { root, .. } => {
                let path = root.join(PROJECT_MARKERS).join(name);
                match fs::remove_file(&path).await {
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                    removed => removed.map_err(failed("remove", &path)),
                }
            }
            Self::Bucket(bucket) => Ok(bucket.delete_project_marker(&name).await?),
        }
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
        if stored == StoredProjects::Never && self.has_had_projects().await? {
            return Ok(Some(UnenforcedProjects::Lost(self.location())));
        }
        // The metadata may be older than the markers.
        let is_off =
            !config.enable && (stored == StoredProjects::Present || !self.list().await?.is_empty());
        Ok(is_off.then_some(UnenforcedProjects::Off))
    }

    fn location(&self) -> String {
        let object = BucketNote::Projects.object();
        match self {
            Self::Disk { root, .. } => root.join(object).display().to_string(),
            Self::Bucket(_) => format!("the object `{object}` below the bucket's `rootdirectory`"),
        }
    }
}

fn failed<'a>(action: &'a str, path: &'a Path) -> impl FnOnce(io::Error) -> BoxError + 'a {
    move |error| format!("{action} {}: {error}", path.display()).into()
}

async fn list_files(directory: &Path) -> io::Result<Vec<String>> {
    let mut entries = match fs::read_dir(directory).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    while let Some(entry) = entries.next_entry().await? {
        names.extend(entry.file_name().into_string().ok());
    }
    Ok(names)
}

/// Only the name counts, so only directories are synced.
async fn write_file(directory: &Path, name: &str, is_durable: bool) -> io::Result<()> {
    fs::create_dir_all(directory).await?;
    fs::write(directory.join(name), ONE_PROJECT).await?;
    if !is_durable {
        return Ok(());
    }
    for directory in directory.ancestors().take(2) {
        match fs::File::open(directory).await?.sync_all().await {
            // Some file systems cannot sync directories.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {}
            synced => synced?,
        }
    }
    Ok(())
}
