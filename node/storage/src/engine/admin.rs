//! Administration calls. A store is not a replication site and has no upstream.

use bytes::Bytes;
use zot_contract::{
    CallContext, DESCRIBED_TAGS_MAX, ImageAuditEntry, LeaseGrant, LeaseRenewal, LeaseRevocation,
    ListPage, PageRequest, QuotaStatus, RegistryAdministration, RegistryError, Result,
    RetentionPreview, TagStatus, UpstreamAccess, UpstreamProbe, UseReport, UseSource, UsedImage,
    WebhookDelivery,
};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};

use super::Engine;

#[boxed]
impl RegistryAdministration for Engine {
    async fn answer_site(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: Bytes,
    ) -> Result<Option<Bytes>> {
        Ok(None)
    }

    async fn check_upstream_access(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &UpstreamProbe,
    ) -> Result<UpstreamAccess> {
        Ok(UpstreamAccess::Denied)
    }

    async fn test_webhook(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: u64,
    ) -> Result<Option<WebhookDelivery>> {
        Ok(None)
    }

    async fn list_webhook_deliveries(
        &self,
        _: &CallContext,
        webhook: u64,
        page: &PageRequest,
    ) -> Result<ListPage<WebhookDelivery>> {
        let mut entries = self.events.recent_deliveries(webhook).await?;
        entries.truncate(page.entries_max);
        Ok(ListPage { entries, more: false })
    }

    async fn list_image_audit_entries(
        &self,
        _: &CallContext,
        log: &str,
        page: &PageRequest,
    ) -> Result<ListPage<ImageAuditEntry>> {
        Ok(self.events.audit_entries(log, page).await?)
    }

    async fn report_use(&self, _: &CallContext, _: &UseReport) -> Result<Option<UseSource>> {
        Err(RegistryError::ReportRefused { reason: "this store accepts no reports".to_owned() })
    }

    async fn list_use_sources(&self, _: &CallContext) -> Result<Vec<UseSource>> {
        Ok(Vec::new())
    }

    async fn list_used_repositories(
        &self,
        _: &CallContext,
        _: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        Ok(ListPage { entries: Vec::new(), more: false })
    }

    async fn find_used_images(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &[Digest],
        _: u32,
    ) -> Result<Vec<UsedImage>> {
        Ok(Vec::new())
    }

    async fn accept_image(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        _: &Digest,
    ) -> Result<()> {
        Err(RegistryError::NameUnknown { repository: repository.clone() })
    }

    async fn renew_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        renewal: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        Ok(self.renew_gateway_lease(cx, repository, renewal).await)
    }

    async fn revoke_lease(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        revocation: LeaseRevocation,
    ) -> Result<bool> {
        Ok(self.revoke_own_lease(repository, revocation).await)
    }

    async fn describe_tags(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        tags: &[Tag],
    ) -> Result<Vec<TagStatus>> {
        if tags.len() > DESCRIBED_TAGS_MAX {
            return Err(RegistryError::internal("too many tags in one call"));
        }
        Ok(self.immutable_tags.tag_statuses(repository, tags).await?)
    }

    async fn preview_retention(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: Option<&str>,
    ) -> Result<RetentionPreview> {
        Ok(RetentionPreview::default())
    }

    async fn get_quotas(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
    ) -> Result<Vec<QuotaStatus>> {
        Ok(self.quotas.quota_statuses(repository).await?)
    }
}
