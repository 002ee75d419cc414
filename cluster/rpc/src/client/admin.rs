//! The client for administration.

use bytes::Bytes;
use zot_contract::{
    CallContext, ImageAuditEntry, LeaseGrant, LeaseRenewal, LeaseRevocation, ListPage, PageRequest,
    QuotaStatus, RegistryAdministration, Result, RetentionPreview, TagStatus, UpstreamAccess,
    UpstreamProbe, WebhookDelivery,
};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_proto::v1::{self, admin_service_client::AdminServiceClient};

use super::RemoteRegistry;
use crate::legacy_paths::{AdminClient, with_fallback};

#[boxed]
impl RegistryAdministration for RemoteRegistry {
    async fn answer_site(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Option<Bytes>> {
        let (context, repository) = (Some(cx.into()), repository.to_string());
        let message = &v1::SiteMessage { context, repository, message };
        let call = |mut client: AdminClient| async move {
            client.answer_site(self.request(message.clone())).await
        };
        Ok(self.await_response(with_fallback(&self.calls, call)).await?.answer)
    }

    async fn check_upstream_access(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        probe: &UpstreamProbe,
    ) -> Result<UpstreamAccess> {
        let (manifest, blob) = match probe {
            UpstreamProbe::Manifest(reference) => (Some(reference.to_string()), None),
            UpstreamProbe::Blob(digest) => (None, Some(digest.to_string())),
            UpstreamProbe::Tags => (None, None),
        };
        let (context, repository) = (Some(cx.into()), repository.to_string());
        let message = &v1::CheckUpstreamAccessRequest { context, repository, manifest, blob };
        let call = |mut client: AdminClient| async move {
            client.check_upstream_access(self.request(message.clone())).await
        };
        let response = self.await_response(with_fallback(&self.calls, call)).await?;
        Ok(match (response.is_granted, response.is_not_found) {
            (true, _) => UpstreamAccess::Granted,
            (false, true) => UpstreamAccess::NotFound,
            (false, false) => UpstreamAccess::Denied,
        })
    }

    async fn test_webhook(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        webhook: u64,
    ) -> Result<Option<WebhookDelivery>> {
        let (context, repository) = (Some(cx.into()), repository.to_string());
        let message = v1::TestWebhookRequest { context, repository, webhook };
        let mut client = AdminServiceClient::new(self.calls.clone());
        let response = self.await_response(client.test_webhook(self.request(message))).await?;
        Ok(response.delivery.map(WebhookDelivery::try_from).transpose()?)
    }

    async fn list_webhook_deliveries(
        &self,
        cx: &CallContext,
        webhook: u64,
        page: &PageRequest,
    ) -> Result<ListPage<WebhookDelivery>> {
        let entries_max = u32::try_from(page.entries_max).unwrap_or(u32::MAX);
        let message =
            v1::ListWebhookDeliveriesRequest { context: Some(cx.into()), webhook, entries_max };
        let mut client = AdminServiceClient::new(self.calls.clone());
        let response =
            self.await_response(client.list_webhook_deliveries(self.request(message))).await?;
        let entries = response.deliveries.into_iter().map(WebhookDelivery::try_from);
        Ok(ListPage { entries: entries.collect::<std::result::Result<_, _>>()?, more: false })
    }

    async fn list_image_audit_entries(
        &self,
        cx: &CallContext,
        log: &str,
        page: &PageRequest,
    ) -> Result<ListPage<ImageAuditEntry>> {
        let message = v1::ListImageAuditEntriesRequest {
            context: Some(cx.into()),
            log: log.to_owned(),
            after: page.after.as_deref().map(str::to_owned),
            entries_max: u32::try_from(page.entries_max).unwrap_or(u32::MAX),
        };
        let mut client = AdminServiceClient::new(self.calls.clone());
        let response =
            self.await_response(client.list_image_audit_entries(self.request(message))).await?;
        Ok(ListPage {
            entries: response.entries.into_iter().map(Into::into).collect(),
            more: response.more,
        })
    }

    async fn accept_image(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        let message = &v1::AcceptImageRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            digest: digest.to_string(),
        };
        let call = |mut client: AdminClient| async move {
            client.accept_image(self.request(message.clone())).await
        };
        self.await_response(with_fallback(&self.calls, call))
            .await
            .map(|v1::AcceptImageResponse {}| ())
    }

    async fn renew_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        renewal: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        let message = v1::RenewLeaseRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            renewal: Some(renewal.into()),
        };
        let mut client = AdminServiceClient::new(self.calls.clone());
        Ok(self
            .await_response(client.renew_lease(self.request(message)))
            .await?
            .grant
            .map(Into::into))
    }

    async fn revoke_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        LeaseRevocation { holder, rows }: LeaseRevocation,
    ) -> Result<bool> {
        let (context, repository) = (Some(cx.into()), repository.to_string());
        let message = v1::RevokeLeaseRequest { context, repository, holder, rows };
        let mut client = AdminServiceClient::new(self.calls.clone());
        Ok(self.await_response(client.revoke_lease(self.request(message))).await?.is_revoked)
    }

    async fn describe_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tags: &[Tag],
    ) -> Result<Vec<TagStatus>> {
        let (context, repository) = (Some(cx.into()), repository.to_string());
        let tags = tags.iter().map(ToString::to_string).collect();
        let message = v1::DescribeTagsRequest { context, repository, tags };
        let mut client = AdminServiceClient::new(self.calls.clone());
        Ok(self.await_response(client.describe_tags(self.request(message))).await?.try_into()?)
    }

    async fn preview_retention(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        proposed: Option<&str>,
    ) -> Result<RetentionPreview> {
        let (context, repository) = (Some(cx.into()), repository.to_string());
        let proposed = proposed.map(str::to_owned);
        let message = v1::PreviewRetentionRequest { context, repository, proposed };
        let mut client = AdminServiceClient::new(self.calls.clone());
        // The node reads the whole repository.
        let patient = self.patient();
        Ok(patient
            .await_response(client.preview_retention(patient.request(message)))
            .await?
            .try_into()?)
    }

    async fn get_quotas(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
    ) -> Result<Vec<QuotaStatus>> {
        let (context, repository) = (Some(cx.into()), repository.to_string());
        let message = v1::GetQuotasRequest { context, repository };
        let mut client = AdminServiceClient::new(self.calls.clone());
        Ok(self.await_response(client.get_quotas(self.request(message))).await?.try_into()?)
    }
}
