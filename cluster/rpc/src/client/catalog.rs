//! The client for lists.

use tokio::time::timeout;
use zot_contract::{CallContext, Catalog, ListPage, PageRequest, Result};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};
use zot_proto::v1;

use super::RemoteRegistry;
use crate::status;

#[boxed]
impl Catalog for RemoteRegistry {
    async fn list_repositories(
        &self,
        cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        let message =
            v1::ListRepositoriesRequest { context: Some(cx.into()), page: Some(page.into()) };
        Ok(self
            .await_response(self.catalog().list_repositories(self.request(message)))
            .await?
            .try_into()?)
    }

    async fn list_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        let message = v1::ListTagsRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            page: Some(page.into()),
        };
        Ok(self
            .await_response(self.catalog().list_tags(self.request(message)))
            .await?
            .try_into()?)
    }

    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let (context, page) = (Some(cx.into()), Some(page.into()));
        let message = v1::ListReferrersRequest {
            context,
            repository: repository.to_string(),
            subject: subject.to_string(),
            page,
        };
        let listed = timeout(self.deadline, self.collect_referrers(message)).await;
        listed.map_err(|_| status::overdue(self.deadline))?
    }
}

impl RemoteRegistry {
    async fn collect_referrers(
        &self,
        message: v1::ListReferrersRequest,
    ) -> Result<ListPage<Descriptor>> {
        let mut parts =
            self.await_response(self.catalog().list_referrers(self.request(message))).await?;
        let mut entries = Vec::new();
        while let Some(part) = parts.message().await.map_err(|refusal| status::error(&refusal))? {
            for descriptor in part.descriptors {
                entries.push(descriptor.try_into()?);
            }
            if part.last {
                return Ok(ListPage { entries, more: part.more });
            }
        }
        Err(status::broke_off())
    }
}
