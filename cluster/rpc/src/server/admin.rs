//! The server for administration.

use tonic::{Request, Response};
use zot_contract::{LeaseRevocation, UpstreamAccess, UpstreamProbe};
use zot_proto::{
    convert::{parse, required},
    v1::{self, admin_service_server::AdminService},
};

use super::GrpcRegistry;
use crate::status::{RpcResult, refusal};

#[tonic::async_trait]
impl AdminService for GrpcRegistry {
    async fn answer_site(&self, request: Request<v1::SiteMessage>) -> RpcResult<v1::SiteAnswer> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let response = self.registry.answer_site(&cx, &repository, asked.message).await;
        Ok(Response::new(v1::SiteAnswer { answer: response.map_err(|error| refusal(&error))? }))
    }

    async fn check_upstream_access(
        &self,
        request: Request<v1::CheckUpstreamAccessRequest>,
    ) -> RpcResult<v1::CheckUpstreamAccessResponse> {
        let asked = request.into_inner();
        let probe = match (&asked.manifest, &asked.blob) {
            (Some(reference), _) => UpstreamProbe::Manifest(parse("reference", reference)?),
            (None, Some(digest)) => UpstreamProbe::Blob(parse("digest", digest)?),
            (None, None) => UpstreamProbe::Tags,
        };
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let access = self.registry.check_upstream_access(&cx, &repository, &probe).await;
        let access = access.map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::CheckUpstreamAccessResponse {
            is_granted: access == UpstreamAccess::Granted,
            is_not_found: access == UpstreamAccess::NotFound,
        }))
    }

    async fn test_webhook(
        &self,
        request: Request<v1::TestWebhookRequest>,
    ) -> RpcResult<v1::TestWebhookResponse> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let tested = self.registry.test_webhook(&cx, &repository, asked.webhook).await;
        let delivery = tested.map_err(|error| refusal(&error))?.map(Into::into);
        Ok(Response::new(v1::TestWebhookResponse { delivery }))
    }

    async fn list_webhook_deliveries(
        &self,
        request: Request<v1::ListWebhookDeliveriesRequest>,
    ) -> RpcResult<v1::ListWebhookDeliveriesResponse> {
        let asked = request.into_inner();
        let cx = required("context", asked.context)?;
        let page = zot_contract::PageRequest::first(asked.entries_max as usize);
        let listed = self.registry.list_webhook_deliveries(&cx, asked.webhook, &page).await;
        let entries = listed.map_err(|error| refusal(&error))?.entries;
        let deliveries = entries.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::ListWebhookDeliveriesResponse { deliveries }))
    }

    async fn list_image_audit_entries(
        &self,
        request: Request<v1::ListImageAuditEntriesRequest>,
    ) -> RpcResult<v1::ListImageAuditEntriesResponse> {
        let asked = request.into_inner();
        let cx = required("context", asked.context)?;
        let mut page = zot_contract::PageRequest::first(asked.entries_max as usize);
        page.after = asked.after.map(Into::into);
        let listed = self.registry.list_image_audit_entries(&cx, &asked.log, &page).await;
        let listed = listed.map_err(|error| refusal(&error))?;
        let entries = listed.entries.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::ListImageAuditEntriesResponse { entries, more: listed.more }))
    }

    async fn accept_image(
        &self,
        request: Request<v1::AcceptImageRequest>,
    ) -> RpcResult<v1::AcceptImageResponse> {
        let asked = request.into_inner();
        let (repository, digest) =
            (parse("repository", &asked.repository)?, parse("digest", &asked.digest)?);
        let cx = required("context", asked.context)?;
        let accepted = self.registry.accept_image(&cx, &repository, &digest).await;
        accepted.map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::AcceptImageResponse {}))
    }

    async fn renew_lease(
        &self,
        request: Request<v1::RenewLeaseRequest>,
    ) -> RpcResult<v1::RenewLeaseResponse> {
        let asked = request.into_inner();
        let repository = parse("repository", &asked.repository)?;
        let (cx, renewal) =
            (required("context", asked.context)?, required("renewal", asked.renewal)?);
        let renewed = self.registry.renew_lease(&cx, &repository, renewal).await;
        let grant = renewed.map_err(|error| refusal(&error))?.map(Into::into);
        Ok(Response::new(v1::RenewLeaseResponse { grant }))
    }

    async fn revoke_lease(
        &self,
        request: Request<v1::RevokeLeaseRequest>,
    ) -> RpcResult<v1::RevokeLeaseResponse> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let revocation = LeaseRevocation { holder: asked.holder, rows: asked.rows };
        let revoked = self.registry.revoke_lease(&cx, &repository, revocation).await;
        let is_revoked = revoked.map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::RevokeLeaseResponse { is_revoked }))
    }

    async fn describe_tags(
        &self,
        request: Request<v1::DescribeTagsRequest>,
    ) -> RpcResult<v1::TagStatuses> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let tags: Vec<_> =
            asked.tags.iter().map(|tag| parse("tag", tag)).collect::<Result<_, _>>()?;
        let statuses = self.registry.describe_tags(&cx, &repository, &tags).await;
        Ok(Response::new(statuses.map_err(|error| refusal(&error))?.into()))
    }

    async fn preview_retention(
        &self,
        request: Request<v1::PreviewRetentionRequest>,
    ) -> RpcResult<v1::RetentionPreview> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let proposed = asked.proposed.as_deref();
        let preview = self.registry.preview_retention(&cx, &repository, proposed).await;
        Ok(Response::new(preview.map_err(|error| refusal(&error))?.into()))
    }

    async fn get_quotas(
        &self,
        request: Request<v1::GetQuotasRequest>,
    ) -> RpcResult<v1::QuotaStatuses> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let quotas = self.registry.get_quotas(&cx, &repository).await;
        Ok(Response::new(quotas.map_err(|error| refusal(&error))?.into()))
    }
}
