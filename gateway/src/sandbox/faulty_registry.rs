//! A registry in memory with one fault or peculiarity.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::time::Duration;
use tokio::sync::Notify;
use zot_contract::{
    BlobBody, BlobRequest, Blobs as _, CallContext, FetchedBlob, ManifestInfo, Manifests as _,
    MemoryRegistry, Registry, RegistryCall, RegistryError, RegistryGate, Result, StoredManifest,
};
use zot_oci::{ByteRange, Digest, ManifestReference, RepositoryName};

use super::held;

/// The fault or peculiarity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RegistryFault {
    /// Reading a manifest panics.
    Panic,
    /// Reading a manifest fails.
    Internal,
    /// Reading a manifest fails for now.
    Unavailable,
    /// Blobs end too early.
    ShortBlobs,
    /// Blobs stop after their first bytes.
    StuckBlobs,
    /// Reading a manifest waits until the test lets it go on.
    Held,
    /// The kernel holds most bytes of blobs: in files and in pipes, with bytes in memory between
    /// them.
    HeldBlobs,
    /// The file of a blob is truncated.
    CutBlobs,
}

/// The registry.
#[derive(Debug)]
pub(crate) struct FaultyRegistry {
    memory: MemoryRegistry,
    fault: RegistryFault,
    /// Signals that a call is waiting.
    pub(crate) entered: std::sync::Arc<Notify>,
    pub(crate) released: std::sync::Arc<Notify>,
}

impl FaultyRegistry {
    pub(crate) fn new(fault: RegistryFault) -> Self {
        Self {
            memory: MemoryRegistry::default(),
            fault,
            entered: std::sync::Arc::default(),
            released: std::sync::Arc::default(),
        }
    }

    async fn inject_fault(&self) -> Result<()> {
        match self.fault {
            RegistryFault::Panic => panic!("scripted"),
            RegistryFault::Internal => Err(RegistryError::internal("scripted secret")),
            RegistryFault::Unavailable => Err(RegistryError::Unavailable {
                what: "storage",
                retry_after: Duration::from_secs(3),
                source: "scripted secret".into(),
            }),
            RegistryFault::Held => {
                self.entered.notify_one();
                self.released.notified().await;
                Ok(())
            }
            RegistryFault::ShortBlobs
            | RegistryFault::StuckBlobs
            | RegistryFault::HeldBlobs
            | RegistryFault::CutBlobs => Ok(()),
        }
    }
}

impl RegistryGate for FaultyRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&self.memory)
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let blob = self.memory.read_blob(cx, repository, digest, range).await?;
        let size = blob.size;
        let first = stream::iter([Ok(Bytes::from_static(b"x").into())]);
        let stream = match self.fault {
            RegistryFault::ShortBlobs => first.boxed(),
            RegistryFault::StuckBlobs => first.chain(stream::pending()).boxed(),
            RegistryFault::HeldBlobs => {
                held::pieces(&blob.in_memory().try_collect::<Vec<_>>().await?.concat())
            }
            RegistryFault::CutBlobs => {
                held::cut(&blob.in_memory().try_collect::<Vec<_>>().await?.concat())
            }
            _ => blob.stream,
        };
        Ok(BlobBody::of_pieces(size, stream))
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        RegistryGate::read_blob(self, cx, repository, digest, request.range)
            .await
            .map(FetchedBlob::Here)
    }

    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        self.inject_fault().await?;
        self.memory.stat_manifest(cx, repository, reference).await
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        self.inject_fault().await?;
        self.memory.get_manifest(cx, repository, reference).await
    }
}
