//! The calls in which the cache differs from the registry that it wraps.

use std::time::Duration;

use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, CallContext, FetchedBlob, LeaseGrant, LeaseRenewal, LeaseStep,
    ListPage, ManifestInfo, ManifestPush, PageRequest, PushedManifest, Registry, RegistryCall,
    RegistryError, RegistryGate, RegistryMethod, Result, StoredManifest, UpstreamAccess,
    UpstreamProbe,
};
use zot_oci::{ByteRange, Descriptor, Digest, ManifestReference, RepositoryName, Tag};
use zot_registry_client::{RequestDeadlines, merge_referrers};

use super::PullThrough;
use crate::{failure::UpstreamFailure, upstream::check_access};

/// How long to wait for an upstream registry's list of referrers.
const REFERRERS_TIMEOUT: Duration = Duration::from_secs(10);

// The futures that reach an upstream are large. Boxed, they cost other pulls nothing.
impl RegistryGate for PullThrough {
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        if matches!(call.method, RegistryMethod::ListRepositories) {
            self.note_own_request(cx);
        }
        Ok(&*self.registry)
    }

    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        let info = self.stat_or_fetch(cx, repository, digest).await?;
        self.count_served(cx, repository, 0);
        Ok(info)
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let body = match self.registry.read_blob(cx, repository, digest, range).await {
            Ok(body) => body,
            Err(error) => Box::pin(self.coming(cx, repository, digest, range, error)).await?,
        };
        Ok(self.counted(cx, repository, body))
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        let body = match self.registry.fetch_blob(cx, repository, digest, request).await {
            Ok(FetchedBlob::Here(body)) => body,
            Ok(elsewhere @ FetchedBlob::Elsewhere(_)) => {
                self.count_redirected(cx, repository, digest, request.range).await;
                return Ok(elsewhere);
            }
            Err(error) if request.may_fetch_missing() => {
                Box::pin(self.coming(cx, repository, digest, request.range, error)).await?
            }
            // The nodes that send the segments count them.
            other => return other,
        };
        Ok(FetchedBlob::Here(self.counted(cx, repository, body)))
    }

    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        if !self.has_upstreams() {
            return self.registry.stat_manifest(cx, repository, reference).await;
        }
        let manifest = Box::pin(self.manifest(cx, repository, reference, false)).await?;
        self.count_served(cx, repository, 0);
        Ok(manifest.info)
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        if !self.has_upstreams() {
            return self.registry.get_manifest(cx, repository, reference).await;
        }
        let manifest = Box::pin(self.manifest(cx, repository, reference, true)).await?;
        self.count_served(cx, repository, manifest.info.size);
        Ok(manifest)
    }

    /// Lists the tags here and upstream.
    async fn list_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        let Some(sources) = self.sources(cx, repository) else {
            return self.registry.list_tags(cx, repository, page).await;
        };
        let tags = self.tag_lists.merge(cx, &self.images, repository, &sources, page).await?;
        self.count_served(cx, repository, 0);
        Ok(tags)
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        self.complete(cx, repository, &push).await?;
        let tags =
            push.tags.iter().map(|pushed| pushed.tag.as_str()).collect::<Vec<_>>().join(", ");
        let pushed = self.registry.put_manifest(cx, repository, push).await?;
        let is_upstream = !tags.is_empty() && !self.copies_of(repository).is_empty();
        let warning = is_upstream
            .then(|| format!("{repository} also comes from an upstream: {tags} stays as pushed here, until the tag is deleted here"));
        Ok(PushedManifest { warning: warning.or(pushed.warning), ..pushed })
    }

    /// A gateway must not reuse responses that depend on an upstream.
    async fn renew_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        renewal: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        let has_upstream = !self.copies_of(repository).is_empty();
        if has_upstream && renewal.step != LeaseStep::Release {
            return Ok(None);
        }
        self.registry.renew_lease(cx, repository, renewal).await
    }

    async fn check_upstream_access(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        probe: &UpstreamProbe,
    ) -> Result<UpstreamAccess> {
        check_access(self.sources(cx, repository), repository, probe).await
    }

    async fn accept_image(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        match self.accept(repository, &(*digest).into()).await? {
            Some(_) => Ok(()),
            None => self.registry.accept_image(cx, repository, digest).await,
        }
    }

    /// Lists the referrers here and upstream. An upstream registry that fails is left out, unless
    /// the list would then be empty.
    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let here = self.registry.list_referrers(cx, repository, subject, page).await?;
        let mut there = Vec::new();
        let mut failed = None;
        for source in self.sources(cx, repository).iter().flat_map(|sources| sources.iter()) {
            match self
                .images
                .referrers(
                    source,
                    repository,
                    subject,
                    RequestDeadlines::new(REFERRERS_TIMEOUT, here.entries.is_empty()),
                )
                .await
            {
                Ok(referrers) => there.extend(referrers),
                Err(UpstreamFailure::Absent) => {}
                Err(failure) => failed = Some(failure),
            }
        }
        if let Some(failure) = failed.filter(|_| here.entries.is_empty() && there.is_empty()) {
            return Err(failure.into_error(|| RegistryError::internal("never")));
        }
        self.count_served(cx, repository, 0);
        Ok(merge_referrers(here, there, page))
    }
}
