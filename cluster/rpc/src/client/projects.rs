//! The client for the rows of projects.

use bytes::Bytes;
use tonic::transport::Channel;
use zot_contract::{
    CallContext, ListPage, ProjectRow, ProjectRowRange, ProjectRowWrite, ProjectStorage,
    RegistryError, Result, UserName,
};
use zot_macros::boxed;
use zot_proto::v1::{self, project_service_client::ProjectServiceClient};

use super::RemoteRegistry;
use crate::{
    MESSAGE_BYTES_MAX,
    status::{RpcResult, is_unknown_method},
};

impl RemoteRegistry {
    fn projects(&self) -> ProjectServiceClient<Channel> {
        ProjectServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Like `await_response`, but tells a node of a release without projects from one that fails.
    async fn await_project_response<T>(
        &self,
        call: impl Future<Output = RpcResult<T>>,
    ) -> Result<T> {
        let mut is_older = false;
        let noting = async {
            let response = call.await;
            is_older = response.as_ref().is_err_and(is_unknown_method);
            response
        };
        let response = self.await_response(noting).await;
        if is_older {
            return Err(RegistryError::OlderMember { member: self.address.to_string() });
        }
        response
    }
}

#[boxed]
impl ProjectStorage for RemoteRegistry {
    async fn get_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        keys: &[String],
    ) -> Result<Vec<Option<Bytes>>> {
        let request = self.request(v1::GetProjectRowsRequest {
            context: Some(cx.into()),
            keeper: keeper.to_string(),
            keys: keys.to_vec(),
        });
        let found = self.await_project_response(self.projects().get_project_rows(request)).await?;
        Ok(found.values.into_iter().map(|value| (!value.is_empty()).then_some(value)).collect())
    }

    async fn list_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        range: &ProjectRowRange,
    ) -> Result<ListPage<ProjectRow>> {
        let request = self.request(v1::ListProjectRowsRequest {
            context: Some(cx.into()),
            keeper: keeper.to_string(),
            prefix: range.prefix.clone(),
            after: range.after.clone(),
            rows_max: range.limit() as u32,
        });
        let page = self.await_project_response(self.projects().list_project_rows(request)).await?;
        Ok(ListPage { entries: page.rows.into_iter().map(Into::into).collect(), more: page.more })
    }

    async fn write_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        writes: &[ProjectRowWrite],
    ) -> Result<bool> {
        let request = self.request(v1::WriteProjectRowsRequest {
            context: Some(cx.into()),
            keeper: keeper.to_string(),
            writes: writes.iter().map(Into::into).collect(),
        });
        let done = self.await_project_response(self.projects().write_project_rows(request)).await?;
        Ok(done.is_written)
    }
}
