//! User records. Each has a row, which is replaced only if it has not changed since it was read.

use prost::Message;
use zot_contract::{
    CallContext, FoundUser, ListPage, PageRequest, RegistryError, Result, UserName, UserRecord,
    UserRevision, Users,
};
use zot_macros::boxed;

use super::{Engine, catalog::entries};
use crate::metadata::{
    CommitOutcome, RowCondition, RowKey, RowRange, Transaction,
    rows::user::{UserRow, record},
};

#[boxed]
impl Users for Engine {
    async fn find_user(&self, _cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        let key = RowKey::User(user.clone());
        let Some(row) = self.content.metadata.get(&key).await? else { return Ok(None) };
        let record = record(row.read::<UserRow>(&key)?, &key)?;
        Ok(Some(FoundUser { revision: UserRevision(row.version), record }))
    }

    async fn list_users(
        &self,
        _cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<UserName>> {
        let keys =
            self.page(&RowRange::Users(page.after.as_deref().map(str::to_owned)), page).await?;
        Ok(entries(keys, page, |key| match key {
            RowKey::User(name) => Some(name),
            _ => None,
        }))
    }

    async fn save_user(
        &self,
        _cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        record.check_size(user)?;
        let mut transaction = Transaction::new();
        let expect = expected
            .map_or(RowCondition::Absent, |UserRevision(version)| RowCondition::Version(version));
        transaction.put(RowKey::User(user.clone()), expect, UserRow::from(record).encode_to_vec());
        match self.content.metadata.commit(transaction).await? {
            CommitOutcome::Committed => Ok(()),
            CommitOutcome::Conflict => Err(RegistryError::UserChanged { user: user.clone() }),
        }
    }
}
