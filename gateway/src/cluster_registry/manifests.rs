//! Manifests of the cluster. Every call can be retried: a pushed manifest is in memory, and members
//! make a change once, however often they receive it.

use std::sync::Arc;

use bytes::Bytes;
use zot_contract::{
    CallContext, ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, PushedManifest,
    Result, StoredManifest,
};
use zot_oci::{Digest, ManifestReference, RepositoryName};

use super::{ClusterRegistry, ask::CallEffect, members::MemberBackend};

#[async_trait::async_trait]
impl Manifests for ClusterRegistry {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        self.ask(cx, repository, CallEffect::Read, |node, cx| async move {
            node.stat_manifest(&cx, repository, reference).await
        })
        .await
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        self.ask(cx, repository, CallEffect::Read, |node, cx| async move {
            node.get_manifest(&cx, repository, reference).await
        })
        .await
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        let push = &push;
        self.ask(cx, repository, CallEffect::Change, |node, cx| async move {
            node.put_manifest(&cx, repository, push.clone()).await
        })
        .await
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        let delete = |node: Arc<MemberBackend>, cx: CallContext| async move {
            node.delete_manifest(&cx, repository, reference, collisions).await
        };
        self.ask(cx, repository, CallEffect::Change, delete).await
    }

    async fn answer_site(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Option<Bytes>> {
        let message = &message;
        // A second node would fetch the same blobs.
        self.ask(cx, repository, CallEffect::Change, |node, cx| async move {
            node.answer_site(&cx, repository, message.clone()).await
        })
        .await
    }

    async fn accept_image(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        self.ask(cx, repository, CallEffect::Change, |node, cx| async move {
            node.accept_image(&cx, repository, digest).await
        })
        .await
    }
}
