//! User records in the cluster. If a save is retried after its response was lost, it finds a
//! changed record, and its caller reads it again.

use zot_contract::{
    CallContext, FoundUser, ListPage, PageRequest, Result, UserName, UserRecord, UserRevision,
    Users,
};

use super::{ClusterRegistry, ask::CallEffect};

#[async_trait::async_trait]
impl Users for ClusterRegistry {
    async fn find_user(&self, cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        self.ask(
            cx,
            user,
            CallEffect::Read,
            |node, cx| async move { node.find_user(&cx, user).await },
        )
        .await
    }

    async fn list_users(&self, cx: &CallContext, page: &PageRequest) -> Result<ListPage<UserName>> {
        self.list(cx, page, |node, cx| async move { node.list_users(&cx, page).await }).await
    }

    async fn save_user(
        &self,
        cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        self.ask(cx, user, CallEffect::Change, |node, cx| async move {
            node.save_user(&cx, user, expected, record).await
        })
        .await
    }
}
