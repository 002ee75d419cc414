//! User records. Each has a row, which is replaced only if it has not changed since it was read.

use zot_contract::{
    CallContext, FoundUser, ListPage, PageRequest, RegistryError, Result, UserName, UserRecord,
    UserRevision, Users,
};
use zot_macros::boxed;
use zot_ports::metadata::RowCondition;

use super::Engine;
use crate::tables::{UserTable, rows::user_record};

#[boxed]
impl Users for Engine {
    async fn find_user(&self, _cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        let Some(row) = self.content.metadata.read(UserTable::key(user)).await? else {
            return Ok(None);
        };
        let record = user_record(row.value, &row.key.raw)?;
        Ok(Some(FoundUser { revision: UserRevision(row.version), record }))
    }

    async fn list_users(
        &self,
        _cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<UserName>> {
        Ok(self
            .list_page(UserTable::after(page.after.as_deref().map(str::to_owned)), page, |name| {
                name
            })
            .await?)
    }

    async fn save_user(
        &self,
        _cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        record.check_size(user)?;
        let expect = RowCondition::unchanged(expected.map(|UserRevision(version)| version));
        if self
            .content
            .metadata
            .apply([UserTable::key(user).put_if(expect, &record.into())])
            .await?
        {
            return Ok(());
        }
        Err(RegistryError::UserChanged { user: user.clone() })
    }
}
