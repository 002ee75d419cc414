//! Blobs of the cluster.

use std::sync::Arc;

use zot_cluster::MemberStorage;
use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, Blobs, CallContext, CallEffect, FetchedBlob, RegistryError,
    Result, SegmentRole,
};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, RepositoryName};

use super::{
    ClusterRegistry,
    failover_download::{DownloadRequest, continued},
    members::MemberBackend,
    segments,
};

#[boxed]
impl Blobs for ClusterRegistry {
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        self.call_owner(cx, repository, CallEffect::Read, |node, cx| async move {
            node.stat_blob(&cx, repository, digest).await
        })
        .await
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let request = BlobRequest { range, ..BlobRequest::default() };
        match self.fetch_blob(cx, repository, digest, &request).await? {
            FetchedBlob::Here(body) => Ok(body),
            FetchedBlob::Elsewhere(_) | FetchedBlob::Segmented(_) => {
                Err(RegistryError::internal("a node did not send the bytes of a blob"))
            }
        }
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        let role = if self.can_spread_blobs() { SegmentRole::Owner } else { SegmentRole::Alone };
        let request = &BlobRequest { role, ..request.clone() };
        let fetch = |node: Arc<MemberBackend>, cx: CallContext| async move {
            Ok((node.fetch_blob(&cx, repository, digest, request).await?, node))
        };
        let (fetched, node) = self.call_owner(cx, repository, CallEffect::Read, fetch).await?;
        let wanted = DownloadRequest {
            cx: cx.clone(),
            repository: repository.clone(),
            digest: *digest,
            range: request.range,
        };
        Ok(match fetched {
            FetchedBlob::Here(body) => {
                FetchedBlob::Here(continued(self.clone(), wanted, body, node))
            }
            FetchedBlob::Segmented(info) => {
                FetchedBlob::Here(segments::read(self, wanted, info.size).await?)
            }
            elsewhere @ FetchedBlob::Elsewhere(_) => elsewhere,
        })
    }

    /// With local storage, no member reaches the blobs of another: the client then uploads the blob
    /// again.
    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        if from.is_some_and(|from| self.are_apart(from, repository)) {
            return self.has_blob(cx, repository, digest).await;
        }
        self.call_owner(cx, repository, CallEffect::Change, |node, cx| async move {
            node.mount_blob(&cx, repository, digest, from).await
        })
        .await
    }

    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        self.call_owner(cx, repository, CallEffect::Change, |node, cx| async move {
            node.delete_blob(&cx, repository, digest).await
        })
        .await
    }
}

impl ClusterRegistry {
    /// Returns a blob and the member that sends it.
    pub(super) async fn read_of(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<(BlobBody, Arc<MemberBackend>)> {
        let read = |node: Arc<MemberBackend>, cx: CallContext| async move {
            Ok((node.read_blob(&cx, repository, digest, range).await?, node))
        };
        self.call_owner(cx, repository, CallEffect::Read, read).await
    }

    /// Returns whether there are several members that can each read every blob.
    fn can_spread_blobs(&self) -> bool {
        self.directory.placement().is_ok_and(|placement| {
            let view = placement.view();
            view.storage == MemberStorage::Shared && view.owners().nth(1).is_some()
        })
    }

    async fn has_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool> {
        match self.stat_blob(cx, repository, digest).await {
            Ok(_) => Ok(true),
            Err(RegistryError::BlobUnknown { .. } | RegistryError::NameUnknown { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns whether two repositories are on the disks of different members.
    fn are_apart(&self, one: &RepositoryName, other: &RepositoryName) -> bool {
        self.directory.placement().is_ok_and(|placement| {
            let owner = |repository| placement.owner(repository).map(|member| member.id);
            placement.view().storage == MemberStorage::Local && owner(one) != owner(other)
        })
    }
}
