//! Users, in memory.

use zot_macros::boxed;

use super::{
    MemoryRegistry,
    catalog::{after, cut},
};
use crate::{
    CallContext, FoundUser, ListPage, PageRequest, RegistryError, Result, UserName, UserRecord,
    UserRevision, Users,
};

#[boxed]
impl Users for MemoryRegistry {
    async fn find_user(&self, _: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        Ok(self.state.lock().users.get(user).cloned())
    }

    async fn list_users(&self, _: &CallContext, page: &PageRequest) -> Result<ListPage<UserName>> {
        let state = self.state.lock();
        Ok(cut(after(&state.users, page).map(|(name, _)| name), page))
    }

    async fn save_user(
        &self,
        _: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        record.check_size(user)?;
        let mut state = self.state.lock();
        let found = state.users.get(user).map(|found| found.revision);
        if found != expected {
            return Err(RegistryError::UserChanged { user: user.clone() });
        }
        let revision = UserRevision(found.map_or(1, |UserRevision(number)| number + 1));
        state.users.insert(user.clone(), FoundUser { revision, record: record.clone() });
        Ok(())
    }
}
