//! The paths below the root directory of a store.

use std::path::{Path, PathBuf};

use zot_contract::UploadId;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};
use zot_ports::BlobKey;

/// The paths of a root directory.
#[derive(Debug, Clone)]
pub struct StoragePaths {
    root: PathBuf,
}

impl StoragePaths {
    /// The paths below `root`.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// The root directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The file that a process locks while it uses the directory.
    pub fn lock(&self) -> PathBuf {
        self.root.join("_zot/lock")
    }

    /// The file of the rows.
    pub fn metadata(&self) -> PathBuf {
        self.root.join("_zot/metadata.redb")
    }

    pub(crate) fn uploads(&self) -> PathBuf {
        self.root.join("_uploads")
    }

    pub(crate) fn upload(&self, id: UploadId) -> PathBuf {
        self.root.join(format!("_uploads/{id}"))
    }

    pub(crate) fn session(&self, id: UploadId) -> PathBuf {
        self.root.join(format!("_uploads/{id}.session"))
    }

    /// The file of a blob.
    pub fn blob(&self, key: &BlobKey) -> PathBuf {
        self.root.join(key.as_str())
    }

    pub(crate) fn repository(&self, repository: &RepositoryName) -> PathBuf {
        self.root.join(repository.as_str())
    }

    pub(crate) fn repository_blobs(
        &self,
        repository: &RepositoryName,
        algorithm: DigestAlgorithm,
    ) -> PathBuf {
        self.root.join(format!("{repository}/blobs/{algorithm}"))
    }

    pub(crate) fn repository_blob(&self, repository: &RepositoryName, digest: &Digest) -> PathBuf {
        self.repository_blobs(repository, digest.algorithm()).join(digest.hex())
    }
}
