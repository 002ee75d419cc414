//! Image layouts whose writes pass a check first.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    sync::Arc,
};

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use super::{IndexStamp, LayoutBlob, LayoutChange, LayoutStore};
use crate::{BlobKey, Result};

/// A write that changes what a layout shows.
#[derive(Debug, Clone, Copy)]
pub enum LayoutWrite<'a> {
    /// [`LayoutStore::apply`].
    Blobs(&'a [LayoutChange]),
    /// [`LayoutStore::write_index`].
    Index,
    /// [`LayoutStore::write_marker`].
    Marker,
    /// [`LayoutStore::remove`].
    Removal,
}

/// Decides whether layouts may be written.
#[boxed]
pub trait LayoutGate: Debug + Send + Sync {
    /// Runs before each write. An error prevents it.
    async fn admit(&self, write: LayoutWrite<'_>) -> Result<()>;
}

/// Puts a gate in front of `layouts`.
pub fn gated_layouts(
    layouts: Arc<dyn LayoutStore>,
    gate: impl LayoutGate + 'static,
) -> Arc<dyn LayoutStore> {
    Arc::new(GatedLayouts { layouts, gate: Box::new(gate) })
}

#[derive(Debug)]
struct GatedLayouts {
    layouts: Arc<dyn LayoutStore>,
    gate: Box<dyn LayoutGate>,
}

#[deny(clippy::missing_trait_methods)]
#[boxed]
impl LayoutStore for GatedLayouts {
    async fn apply(&self, repository: &RepositoryName, changes: Vec<LayoutChange>) -> Result<()> {
        self.gate.admit(LayoutWrite::Blobs(&changes)).await?;
        self.layouts.apply(repository, changes).await
    }

    async fn write_index(&self, repository: &RepositoryName, index: Bytes) -> Result<()> {
        self.gate.admit(LayoutWrite::Index).await?;
        self.layouts.write_index(repository, index).await
    }

    async fn obstacle(&self, repository: &RepositoryName) -> Result<Option<String>> {
        self.layouts.obstacle(repository).await
    }

    async fn has_marker(&self, repository: &RepositoryName) -> Result<bool> {
        self.layouts.has_marker(repository).await
    }

    async fn write_marker(&self, repository: &RepositoryName) -> Result<()> {
        self.gate.admit(LayoutWrite::Marker).await?;
        self.layouts.write_marker(repository).await
    }

    async fn remove(&self, repository: &RepositoryName) -> Result<()> {
        self.gate.admit(LayoutWrite::Removal).await?;
        self.layouts.remove(repository).await
    }

    async fn sync(&self) -> Result<()> {
        self.layouts.sync().await
    }

    async fn repositories(&self) -> Result<Vec<RepositoryName>> {
        self.layouts.repositories().await
    }

    async fn index(&self, repository: &RepositoryName) -> Result<Option<Bytes>> {
        self.layouts.index(repository).await
    }

    fn has_stamps(&self) -> bool {
        self.layouts.has_stamps()
    }

    async fn index_stamp(&self, repository: &RepositoryName) -> Result<Option<IndexStamp>> {
        self.layouts.index_stamp(repository).await
    }

    async fn keep_index(&self, repository: &RepositoryName) -> Result<String> {
        self.layouts.keep_index(repository).await
    }

    async fn contents(&self, repository: &RepositoryName) -> Result<Vec<LayoutBlob>> {
        self.layouts.contents(repository).await
    }

    async fn referenced_places(&self, sizes: &BTreeMap<String, u64>) -> Result<BTreeSet<String>> {
        self.layouts.referenced_places(sizes).await
    }

    async fn is_intact(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool> {
        self.layouts.is_intact(repository, digest).await
    }

    async fn read(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Bytes>> {
        self.layouts.read(repository, digest).await
    }

    async fn keep(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        key: &BlobKey,
    ) -> Result<String> {
        self.layouts.keep(repository, digest, key).await
    }
}
