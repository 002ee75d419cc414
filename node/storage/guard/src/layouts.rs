//! Image layouts that only a confirmed writer changes. Two registries that wrote them in turns
//! would each take the other's tags for its own lost ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobKey,
    layouts::{IndexStamp, LayoutBlob, LayoutChange, LayoutStore},
};
use zot_storage::Result;

use super::{GuardState, WriterGuard, unconfirmed};

#[derive(Debug)]
struct GuardedLayouts {
    layouts: Arc<dyn LayoutStore>,
    guard: Arc<WriterGuard>,
    /// Whether an observation of any age is enough.
    is_for_rescue: bool,
}

impl WriterGuard {
    /// Wraps `layouts`, so that each change needs [`WriterGuard::expect_sole_writer`].
    pub fn guard_layouts(self: &Arc<Self>, layouts: Arc<dyn LayoutStore>) -> Arc<dyn LayoutStore> {
        Arc::new(GuardedLayouts { layouts, guard: Arc::clone(self), is_for_rescue: false })
    }

    /// Wraps `layouts` for [rescued pushes](zot_storage::ImageLayouts::rescue_pushes_to). Without the
    /// database nothing can be confirmed, so it is enough that this process has joined, and has found
    /// no second writer since.
    pub fn guard_rescue(self: &Arc<Self>, layouts: Arc<dyn LayoutStore>) -> Arc<dyn LayoutStore> {
        Arc::new(GuardedLayouts { layouts, guard: Arc::clone(self), is_for_rescue: true })
    }
}

impl GuardedLayouts {
    async fn admit(&self) -> Result<()> {
        if !self.is_for_rescue {
            return self.guard.expect_sole_writer().await;
        }
        let status = self.guard.status.borrow();
        match status.state() {
            GuardState::Conflict(conflict) => Err(conflict.into()),
            _ if status.has_joined => Ok(()),
            _ => unconfirmed("this process has not joined the other writers yet"),
        }
    }
}

#[deny(clippy::missing_trait_methods)]
#[boxed]
impl LayoutStore for GuardedLayouts {
    async fn apply(&self, repository: &RepositoryName, changes: Vec<LayoutChange>) -> Result<()> {
        self.admit().await?;
        self.layouts.apply(repository, changes).await
    }

    async fn write_index(&self, repository: &RepositoryName, index: Bytes) -> Result<()> {
        self.admit().await?;
        self.layouts.write_index(repository, index).await
    }

    async fn obstacle(&self, repository: &RepositoryName) -> Result<Option<String>> {
        self.layouts.obstacle(repository).await
    }

    async fn has_marker(&self, repository: &RepositoryName) -> Result<bool> {
        self.layouts.has_marker(repository).await
    }

    async fn write_marker(&self, repository: &RepositoryName) -> Result<()> {
        self.admit().await?;
        self.layouts.write_marker(repository).await
    }

    async fn remove(&self, repository: &RepositoryName) -> Result<()> {
        self.admit().await?;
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
