//! The client for user records.

use zot_contract::{
    CallContext, FoundUser, ListPage, PageRequest, Result, UserName, UserRecord, UserRevision,
    Users,
};
use zot_macros::boxed;
use zot_proto::v1;

use super::RemoteRegistry;

#[boxed]
impl Users for RemoteRegistry {
    async fn find_user(&self, cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        let message = v1::FindUserRequest { context: Some(cx.into()), user: user.to_string() };
        let v1::FindUserResponse { found } =
            self.await_response(self.users().find_user(self.request(message))).await?;
        Ok(found.map(FoundUser::try_from).transpose()?)
    }

    async fn list_users(&self, cx: &CallContext, page: &PageRequest) -> Result<ListPage<UserName>> {
        let message = v1::ListUsersRequest { context: Some(cx.into()), page: Some(page.into()) };
        Ok(self.await_response(self.users().list_users(self.request(message))).await?.try_into()?)
    }

    async fn save_user(
        &self,
        cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        record.check_size(user)?;
        let expected = expected.map(|UserRevision(revision)| revision);
        let message = v1::SaveUserRequest {
            context: Some(cx.into()),
            user: user.to_string(),
            expected,
            record: Some(record.into()),
        };
        self.await_response(self.users().save_user(self.request(message)))
            .await
            .map(|v1::SaveUserResponse {}| ())
    }
}
