//! The port for image layouts, which other tools and a rebuild read. The projector writes them
//! shortly after the rows.

mod gated;
mod memory;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod suite;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    time::SystemTime,
};

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

pub use crate::addresses::{FOUND_INDEX_FILE, INDEX_FILE, OCI_LAYOUT_FILE};
use crate::{BlobAddress, BlobKey, Result};
pub use gated::{LayoutGate, LayoutWrite, gated_layouts};
pub use memory::MemoryLayouts;

/// The whole content of an `oci-layout` file (image-spec, "oci-layout file").
pub const OCI_LAYOUT: &[u8] = br#"{"imageLayoutVersion":"1.0.0"}"#;

/// A store of OCI image layouts, one for each repository.
///
/// # Contract
/// - A repository is listed once its index is written.
/// - An index is replaced as a whole or not at all.
/// - When [`LayoutStore::sync`] returns, everything written before it is durable.
/// - A layout is never the only copy of anything: its content is also in rows or in the blob store.
#[boxed]
pub trait LayoutStore: Debug + Send + Sync {
    /// Adds content to the layout of a repository or removes it, in order.
    async fn apply(&self, repository: &RepositoryName, changes: Vec<LayoutChange>) -> Result<()>;

    /// Returns the path of a foreign file that takes the place of a repository's layout. While there
    /// is one, the layout is absent and cannot be written.
    async fn obstacle(&self, _repository: &RepositoryName) -> Result<Option<String>> {
        Ok(None)
    }

    /// Replaces the `index.json` of a repository. Creates the layout if there is none.
    async fn write_index(&self, repository: &RepositoryName, index: Bytes) -> Result<()>;

    /// Whether a repository has its `oci-layout` file. [`Self::write_index`] writes it
    /// first, so it is missing beside an index only if something else deleted it.
    async fn has_marker(&self, _repository: &RepositoryName) -> Result<bool> {
        Ok(true)
    }

    /// Writes the `oci-layout` file of a repository.
    async fn write_marker(&self, _repository: &RepositoryName) -> Result<()> {
        Ok(())
    }

    /// Removes the layout of a repository that has no content any more. Files of other tools stay.
    async fn remove(&self, repository: &RepositoryName) -> Result<()>;

    /// Makes everything written so far durable.
    async fn sync(&self) -> Result<()>;

    /// Lists all repositories that have a layout.
    async fn repositories(&self) -> Result<Vec<RepositoryName>>;

    /// Reads the `index.json` of a repository, if it has one.
    async fn index(&self, repository: &RepositoryName) -> Result<Option<Bytes>>;

    /// Whether a stamp reveals a changed `index.json` without reading it. In a bucket, that would
    /// cost as much as reading the file.
    fn has_stamps(&self) -> bool {
        false
    }

    /// Returns the stamp of a repository's `index.json`, if there is an index and the store [has
    /// stamps](Self::has_stamps).
    async fn index_stamp(&self, _repository: &RepositoryName) -> Result<Option<IndexStamp>> {
        Ok(None)
    }

    /// Copies the `index.json` of a repository to another name, and returns that name. An earlier
    /// copy stays instead.
    async fn keep_index(&self, repository: &RepositoryName) -> Result<String>;

    /// Lists the content in the layout of a repository.
    async fn contents(&self, repository: &RepositoryName) -> Result<Vec<LayoutBlob>>;

    /// Returns those of some places in the blob store, given with their sizes, that any layout
    /// points to. Layouts that have their own link to the bytes point to none.
    async fn referenced_places(&self, _sizes: &BTreeMap<String, u64>) -> Result<BTreeSet<String>> {
        Ok(BTreeSet::new())
    }

    /// Whether content exists in a layout and matches its digest. Reads all of it.
    async fn is_intact(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool>;

    /// Reads a manifest or small content of a layout; nothing if it is not there.
    async fn read(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Bytes>>;

    /// Turns content of a layout into a blob, under the key or at the place that is returned, as
    /// [`crate::blobs::StagedBytes::commit`] does.
    async fn keep(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        key: &BlobKey,
    ) -> Result<String>;
}

/// Identifies a version of an `index.json` without reading it. A copy that keeps the file's times
/// has the same stamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexStamp {
    /// The size of the file, in bytes.
    pub bytes: u64,
    /// When it was last written.
    pub modified_unix_ns: u64,
}

/// A change to the content of a layout.
#[derive(Debug, Clone)]
pub enum LayoutChange {
    /// Adds content, if it is not there yet.
    Add(LayoutContent),
    /// Removes content, if it is there.
    Remove(Digest),
}

/// Content for a layout.
#[derive(Debug, Clone)]
pub enum LayoutContent {
    /// Bytes in the blob store. A layout links to them if it can, instead of copying them.
    Stored {
        /// The digest of the bytes.
        digest: Digest,
        /// Their address.
        at: BlobAddress,
        /// Their size.
        size: u64,
        /// The bytes themselves, if they are in memory. Those of manifests are, because a rebuild
        /// has to read them.
        bytes: Option<Bytes>,
    },
    /// Small bytes that are in a row.
    Inline {
        /// The digest of the bytes.
        digest: Digest,
        /// The bytes.
        bytes: Bytes,
    },
}

impl LayoutContent {
    /// The digest of the bytes.
    pub fn digest(&self) -> &Digest {
        match self {
            Self::Stored { digest, .. } | Self::Inline { digest, .. } => digest,
        }
    }
}

/// Content that was found in a layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LayoutBlob {
    /// The digest in its name.
    pub digest: Digest,
    /// The size of its bytes.
    pub size: u64,
    /// When it was last written.
    pub modified: SystemTime,
}
