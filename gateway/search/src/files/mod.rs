//! Compares the files of two images. This reads all their layers, so it happens only on request,
//! and one comparison at a time.

#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod layer;
mod tree;

use std::{collections::HashMap, io, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _};
use tokio::time::timeout;
use tokio_util::{
    io::{StreamReader, SyncIoBridge},
    sync::CancellationToken,
};
use zot_contract::{BlobBody, RegistryError};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_runtime::tasks::spawn_blocking;

use self::{
    layer::{InvalidLayer, LayerEntry},
    tree::ImageFileTree,
};
use crate::{ImageSearch, Layer, ManifestDetails, workers::take_turn};

/// The maximum number of bytes of layers that are read for one comparison, as they are stored.
const LAYERS_BYTES_MAX: u64 = 1 << 30;

/// The maximum number of files of one comparison. Each takes about 200 bytes of memory meanwhile.
const FILES_MAX: usize = 200_000;

/// The longest time for one comparison.
const TIME_MAX: Duration = Duration::from_secs(60);

/// The differences between the files of two images.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileChanges {
    /// The number of new files.
    pub added: usize,
    /// The number of files that are gone.
    pub removed: usize,
    /// The number of files with other content.
    pub changed: usize,
    /// The files whose size changed most, the largest difference first; at most
    /// [`FileChanges::LISTED_MAX`].
    pub largest: Vec<FileChange>,
}

/// A file that differs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileChange {
    /// The path.
    pub path: String,
    /// The size before, in bytes; nothing for a new file.
    pub before: Option<u64>,
    /// The size after; nothing for a file that is gone.
    pub after: Option<u64>,
}

/// The reason why the files of two images cannot be compared.
#[derive(Debug, thiserror::Error)]
pub enum FileComparisonError {
    /// The layers are too large.
    #[error("their layers have more than {} MB", LAYERS_BYTES_MAX / 1_000_000)]
    Large,
    /// There are too many files.
    #[error("they have more than {FILES_MAX} files")]
    Many,
    /// It takes too long.
    #[error("reading their layers takes more than {} seconds", TIME_MAX.as_secs())]
    Slow,
    /// A layer is no archive of files.
    #[error("the layer {0} is not a tar archive")]
    Unreadable(Digest),
    /// The registry cannot read a layer.
    #[error(transparent)]
    Failed(#[from] RegistryError),
}

impl FileChanges {
    /// The maximum number of files in a list.
    pub const LISTED_MAX: usize = 50;
}

impl ImageSearch {
    /// Compares the files of two images of a repository.
    ///
    /// # Errors
    /// The images are too large, or a layer cannot be read.
    #[boxed]
    pub async fn compare_files(
        &self,
        repository: &RepositoryName,
        before: &ManifestDetails,
        after: &ManifestDetails,
    ) -> Result<FileChanges, FileComparisonError> {
        let comparing = async {
            let _turn = take_turn(&self.comparing).await?;
            self.compare(repository, before, after).await
        };
        timeout(TIME_MAX, comparing).await.unwrap_or(Err(FileComparisonError::Slow))
    }

    async fn compare(
        &self,
        repository: &RepositoryName,
        before: &ManifestDetails,
        after: &ManifestDetails,
    ) -> Result<FileChanges, FileComparisonError> {
        let [before, after] = [before, after].map(|details| details.layers.clone());
        let stated: HashMap<Digest, u64> =
            before.iter().chain(&after).map(|layer| (layer.digest, layer.size)).collect();
        if stated.values().fold(0, |sum: u64, size| sum.saturating_add(*size)) > LAYERS_BYTES_MAX {
            return Err(FileComparisonError::Large);
        }
        let (mut layers, mut files_left, mut bytes_left) =
            (HashMap::new(), FILES_MAX, LAYERS_BYTES_MAX);
        for digest in stated.into_keys() {
            let body = self.open_file(repository, &digest).await?;
            // The descriptors may state less than is stored.
            bytes_left = bytes_left.checked_sub(body.size).ok_or(FileComparisonError::Large)?;
            let entries = Self::read_layer(body, digest, files_left).await?;
            files_left = files_left.saturating_sub(entries.iter().map(LayerEntry::count).sum());
            layers.insert(digest, entries);
        }
        self.workers
            .try_run(move || {
                let tree = |image: &[Layer]| {
                    let entries = image.iter().filter_map(|layer| layers.get(&layer.digest));
                    // A manifest may list one layer thousands of times.
                    if entries.clone().map(Vec::len).sum::<usize>() > FILES_MAX {
                        return Err(FileComparisonError::Many);
                    }
                    Ok(entries.fold(ImageFileTree::default(), |tree, entries| tree.with(entries)))
                };
                Ok(tree::differences(&tree(&before)?, &tree(&after)?))
            })
            .await?
    }

    async fn read_layer(
        body: BlobBody,
        digest: Digest,
        files_max: usize,
    ) -> Result<Vec<LayerEntry>, FileComparisonError> {
        // Reading ends early if nobody waits for the result any more.
        let stop = CancellationToken::new();
        let _stop = stop.clone().drop_guard();
        let bytes = body
            .in_memory()
            .take_until(stop.clone().cancelled_owned())
            .map_err(io::Error::other)
            .boxed();
        let reader = SyncIoBridge::new(StreamReader::new(bytes));
        let read = spawn_blocking(move || layer::read(reader, files_max, &stop)).await;
        read.map_err(RegistryError::internal)?.map_err(|error| match error {
            InvalidLayer::Long => FileComparisonError::Many,
            InvalidLayer::Large | InvalidLayer::Unwanted => FileComparisonError::Slow,
            InvalidLayer::Unreadable(error) => {
                match error.into_inner().map(|source| source.downcast::<RegistryError>()) {
                    Some(Ok(error)) => FileComparisonError::Failed(*error),
                    Some(Err(_)) | None => FileComparisonError::Unreadable(digest),
                }
            }
        })
    }
}
