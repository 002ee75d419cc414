//! The client for the rows of projects.

use bytes::Bytes;
use tonic::transport::Channel;
use zot_contract::{
    CallContext, ListPage, ProjectRow, ProjectRowRange, ProjectRowWrite, Projects, RegistryError,
    Result, UserName,
};
use zot_proto::v1::{self, project_service_client::ProjectServiceClient};

use super::RemoteRegistry;
use crate::{
    MESSAGE_BYTES_MAX,
    status::{Answer, is_unknown_method},
};

impl RemoteRegistry {
    fn projects(&self) -> ProjectServiceClient<Channel> {
        ProjectServiceClient::new(self.calls.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Like `answer`, but tells a node of a release without projects from one that fails.
    async fn answer_about_projects<T>(&self, call: impl Future<Output = Answer<T>>) -> Result<T> {
        let mut is_older = false;
        let noting = async {
            let answer = call.await;
            is_older = answer.as_ref().is_err_and(is_unknown_method);
            answer
        };
        let answer = self.answer(noting).await;
        if is_older {
            return Err(RegistryError::OlderMember { member: self.address.to_string() });
        }
        answer
    }
}

#[async_trait::async_trait]
impl Projects for RemoteRegistry {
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
        let found = self.answer_about_projects(self.projects().get_project_rows(request)).await?;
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
        let page = self.answer_about_projects(self.projects().list_project_rows(request)).await?;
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
        let done = self.answer_about_projects(self.projects().write_project_rows(request)).await?;
        Ok(done.is_written)
    }
}
