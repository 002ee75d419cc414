//! Ends all sessions of a user at once. The user's record has the time of the revocation: sessions
//! that began before it are not valid.

use std::sync::Arc;

use tokio::time::Instant;
use zot_contract::{UserName, UserRecord};

use super::{Session, StoreError};
use crate::accounts::{UserRecordStore, revoke_sessions};

/// The revocations in the user records.
#[derive(Debug, Clone)]
pub(super) struct SessionRevocations(Arc<UserRecordStore>);

impl SessionRevocations {
    pub(super) fn new(accounts: Arc<UserRecordStore>) -> Self {
        Self(accounts)
    }

    /// The user records.
    pub(super) fn accounts(&self) -> &UserRecordStore {
        &self.0
    }

    /// Whether a session began after the user's last revocation. A revocation reaches other
    /// gateways after some seconds.
    pub(super) async fn allow(&self, session: &Session) -> Result<bool, StoreError> {
        // A name that cannot have a record has no revocation either.
        let Ok(user) = session.user.parse::<UserName>() else { return Ok(true) };
        let record = self.0.find(&user).await.map_err(|error| {
            StoreError::new("check whether a user's sessions are revoked", error)
        })?;
        Ok(record.is_none_or(|record| session.begun_unix_ms >= record.sessions_valid_from_unix_ms))
    }

    /// Moves the beginning of a new session to the user's last revocation if that is still ahead.
    /// Otherwise the new session would count as ended.
    pub(super) async fn pass(&self, session: &Session) -> Result<Session, StoreError> {
        let mut session = session.clone();
        if let Ok(user) = session.user.parse::<UserName>() {
            let found = self.0.find_since(&user, Instant::now()).await;
            let record = found.map_err(|error| {
                StoreError::new("read the revocation time of a user's sessions", error)
            })?;
            let revoked = record.map_or(0, |record| record.sessions_valid_from_unix_ms);
            session.begun_unix_ms = session.begun_unix_ms.max(revoked);
        }
        Ok(session)
    }

    /// Ends all sessions of a user that have begun, including `session`: at this gateway at once,
    /// at others after some seconds.
    pub(super) async fn end_until_now(&self, session: &Session) -> Result<(), StoreError> {
        const ACT: &str = "end all sessions of a user";
        let user = session.user.parse::<UserName>().map_err(|error| StoreError::new(ACT, error))?;
        let raise = |record: &mut UserRecord| {
            revoke_sessions(record, session.begun_unix_ms);
            Some(())
        };
        self.0.change(&user, raise).await.map(drop).map_err(|error| StoreError::new(ACT, error))
    }
}
