//! Receives a result page of referrers, which arrives in parts.

use tokio::time::timeout;
use zot_contract::{CallContext, ListPage, PageRequest, Result};
use zot_oci::{Descriptor, Digest, RepositoryName};
use zot_proto::v1;

use super::RemoteRegistry;
use crate::{flow::context_with_flow, status};

impl RemoteRegistry {
    pub(crate) async fn receive_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let (context, page) = (context_with_flow(cx), Some(page.into()));
        let message = v1::ListReferrersRequest {
            context,
            repository: repository.to_string(),
            subject: subject.to_string(),
            page,
        };
        let listed = timeout(self.deadline, self.collect_referrers(message)).await;
        listed.map_err(|_| status::overdue(self.deadline))?
    }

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
