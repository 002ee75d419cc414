//! Administration calls. A store is not a replication site and has no upstream.

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};

use super::MemoryRegistry;
use crate::{
    CallContext, ImageAuditEntry, LeaseGrant, LeaseRenewal, LeaseRevocation, ListPage, PageRequest,
    QuotaStatus, RegistryAdministration, RegistryError, Result, RetentionPreview, TagStatus,
    UpstreamAccess, UpstreamProbe, UseReport, UseSource, UsedImage, WebhookDelivery,
};

#[boxed]
impl RegistryAdministration for MemoryRegistry {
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
        _: u64,
        _: &PageRequest,
    ) -> Result<ListPage<WebhookDelivery>> {
        Ok(ListPage { entries: Vec::new(), more: false })
    }

    async fn list_image_audit_entries(
        &self,
        _: &CallContext,
        _: &str,
        _: &PageRequest,
    ) -> Result<ListPage<ImageAuditEntry>> {
        Ok(ListPage { entries: Vec::new(), more: false })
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
        _: &CallContext,
        _: &RepositoryName,
        _: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        Ok(None)
    }

    async fn revoke_lease(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: LeaseRevocation,
    ) -> Result<bool> {
        Ok(false)
    }

    async fn describe_tags(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &[Tag],
    ) -> Result<Vec<TagStatus>> {
        Ok(Vec::new())
    }

    async fn preview_retention(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: Option<&str>,
    ) -> Result<RetentionPreview> {
        Ok(RetentionPreview::default())
    }

    async fn get_quotas(&self, _: &CallContext, _: &RepositoryName) -> Result<Vec<QuotaStatus>> {
        Ok(Vec::new())
    }
}
