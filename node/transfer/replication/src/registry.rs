//! The registry of a site. It responds to other sites, and serves their images before replication
//! has delivered them.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, CallContext, FetchedBlob, LeaseGrant, LeaseRenewal, LeaseStep,
    ListPage, ManifestInfo, ManifestPush, PageRequest, PushedManifest, Registry, RegistryCall,
    RegistryError, RegistryGate, Result, StoredManifest,
};
use zot_graph::ManifestNeeds;
use zot_oci::{ByteRange, Descriptor, Digest, ManifestReference, RepositoryName};
use zot_registry_client::{PeerError, is_absence};

use super::{Replicator, at_once::ManifestAtOnce};

/// When a client may try again to get a blob that another site did not send.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A registry with other sites beside it.
#[derive(Debug)]
pub(super) struct ReplicatedRegistry {
    pub(super) registry: Arc<dyn Registry>,
    pub(super) replicator: Arc<Replicator>,
}

impl ReplicatedRegistry {
    /// Whether other sites are asked for a call. Those of sites get what is here, so that no request
    /// goes in a circle, and so do jobs.
    fn queries_sites(&self, cx: &CallContext, repository: &RepositoryName) -> bool {
        self.replicator.queries_sites(repository)
            && !zot_registry_client::is_request_of_site(&cx.request)
            && cx.request != CallContext::internal().request
    }

    /// Returns the manifest of another site, if that is the response.
    async fn at_once(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<StoredManifest>> {
        if !self.queries_sites(cx, repository) {
            return Ok(None);
        }
        match self.replicator.manifest_at_once(repository, reference).await {
            Ok(ManifestAtOnce::AsHere) => Ok(None),
            Ok(ManifestAtOnce::Pushed(manifest)) => Ok(Some(*manifest)),
            Ok(ManifestAtOnce::Deleted) => Err(RegistryError::ManifestUnknown {
                repository: repository.clone(),
                reference: reference.clone(),
            }),
            Err(error) => {
                tracing::debug!(%repository, %reference, %error, "could not get a manifest from another site; responding with the local state");
                Ok(None)
            }
        }
    }

    /// Reads a blob of another site. If none has it, returns `refusal`, the error from here.
    async fn coming(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
        refusal: RegistryError,
    ) -> Result<BlobBody> {
        if !is_absence(&refusal) || !self.queries_sites(cx, repository) {
            return Err(refusal);
        }
        match self.replicator.blob_at_once(repository, digest, range).await {
            Ok(Some(body)) => Ok(body),
            Ok(None) => self.registry.read_blob(cx, repository, digest, range).await,
            Err(PeerError::Absent) => Err(refusal),
            Err(error) => Err(unavailable(error)),
        }
    }

    /// Fetches the blobs of a pushed manifest that are on their way: a client does not send a blob
    /// that its HEAD request found.
    async fn complete(&self, repository: &RepositoryName, push: &ManifestPush) {
        if self.replicator.listed.is_empty() {
            return;
        }
        // The registry rejects a manifest that is not valid, or whose blobs are missing.
        let needs = push.parse().map(|manifest| ManifestNeeds::of(&manifest)).unwrap_or_default();
        for blob in needs.all_blobs() {
            let site = self.replicator.listed.site(repository, &blob.digest);
            if let Some(site) = site.filter(|site| site.is_connected()) {
                site.link.store_blob(repository, &blob.digest).await.ok();
            }
        }
    }
}

fn unavailable(error: PeerError) -> RegistryError {
    RegistryError::Unavailable {
        what: "other site",
        retry_after: RETRY_AFTER,
        source: error.into(),
    }
}

impl RegistryGate for ReplicatedRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.registry)
    }

    /// Clients ask for each blob before they push it. So a site is asked only for the blobs of
    /// manifests that came from there.
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        match self.registry.stat_blob(cx, repository, digest).await {
            Err(refusal) if self.replicator.listed.site(repository, digest).is_some() => {
                let body = self.coming(cx, repository, digest, None, refusal).await;
                match body {
                    Ok(body) => Ok(BlobInfo { size: body.size }),
                    Err(_) => self.registry.stat_blob(cx, repository, digest).await,
                }
            }
            here => here,
        }
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        match self.registry.read_blob(cx, repository, digest, range).await {
            Err(refusal) => self.coming(cx, repository, digest, range, refusal).await,
            here => here,
        }
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        match self.registry.fetch_blob(cx, repository, digest, request).await {
            Err(refusal) if request.may_fetch_missing() => self
                .coming(cx, repository, digest, request.range, refusal)
                .await
                .map(FetchedBlob::Here),
            here => here,
        }
    }

    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        match self.at_once(cx, repository, reference).await? {
            Some(manifest) => Ok(manifest.info),
            None => self.registry.stat_manifest(cx, repository, reference).await,
        }
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        match self.at_once(cx, repository, reference).await? {
            Some(manifest) => Ok(manifest),
            None => self.registry.get_manifest(cx, repository, reference).await,
        }
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        self.complete(repository, &push).await;
        self.registry.put_manifest(cx, repository, push).await
    }

    /// A gateway must not reuse responses that depend on another site.
    async fn renew_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        renewal: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        if self.replicator.queries_sites(repository) && renewal.step != LeaseStep::Release {
            return Ok(None);
        }
        self.registry.renew_lease(cx, repository, renewal).await
    }

    async fn answer_site(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Option<Bytes>> {
        self.replicator.handle_message(&cx.subject, repository, &message).await.map(Some)
    }

    /// A signature that was pushed at another site counts at once too.
    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let here = self.registry.list_referrers(cx, repository, subject, page).await?;
        if !self.queries_sites(cx, repository) {
            return Ok(here);
        }
        let there = self.replicator.referrers_at_once(repository, subject, &here.entries).await;
        Ok(zot_registry_client::merge_referrers(here, there, page))
    }
}
