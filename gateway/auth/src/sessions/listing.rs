//! Lists the sessions of a user, and ends single ones.
//!
//! Session stores cannot list. So each login adds the key of its session to the user's record, from
//! which the next logins remove old ones. A session that has ended may still be there: the store
//! decides.

use http::HeaderMap;
use tokio::time::Instant;
use zot_contract::{SessionMark, UserName, UserRecord};
use zot_runtime::telemetry::chain;
use zot_timing::now_unix_ms;

use super::{BrowserSessions, PURPOSE, SESSION_LIFE, Session, StoreError, StoreKey};
use crate::accounts::UserRecordStore;

/// The maximum number of sessions of a user that are listed: the newest.
const LISTED_MAX: usize = 50;

/// A session of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedSession {
    /// Names the session to [`BrowserSessions::end_one`]. It is no secret.
    pub id: String,
    /// The session.
    pub session: Session,
    /// Whether the request that asks belongs to it.
    pub is_own: bool,
}

impl BrowserSessions {
    /// Returns the sessions of a user, the newest first.
    ///
    /// # Errors
    /// The store or the user records do not respond.
    pub async fn list(
        &self,
        headers: &HeaderMap,
        user: &UserName,
    ) -> Result<Vec<ListedSession>, StoreError> {
        let Some(accounts) = self.revocations.as_ref().map(super::SessionRevocations::accounts)
        else {
            return Ok(Vec::new());
        };
        let record = accounts
            .find_since(user, Instant::now())
            .await
            .map_err(|error| StoreError::new("list the sessions of a user", error))?;
        let own = self.shown(headers).map(|token| token.key(PURPOSE));
        let mut open = Vec::new();
        for mark in record.iter().flat_map(|record| record.sessions.iter().rev()) {
            let key = StoreKey::new(mark.key);
            let session = self.store.find(&key).await?.and_then(|value| Session::live(&value));
            if let Some(session) = session.filter(|session| is_of(session, user, record.as_deref()))
            {
                open.push(ListedSession {
                    id: key.to_string(),
                    session,
                    is_own: own.as_ref() == Some(&key),
                });
            }
        }
        Ok(open)
    }

    /// Ends a session of a user, at all gateways. Returns whether the user had it.
    ///
    /// # Errors
    /// The store does not respond, so the session may go on.
    pub async fn end_one(&self, user: &UserName, id: &str) -> Result<bool, StoreError> {
        let Some(key) = StoreKey::parse(id) else { return Ok(false) };
        let session = self.store.find(&key).await?.and_then(|value| Session::live(&value));
        let is_theirs = session.is_some_and(|session| session.user == user.as_str());
        Ok(is_theirs && self.store.remove(&key).await?.is_some())
    }
}

/// Whether a session belongs to a user who has not ended it together with all others.
fn is_of(session: &Session, user: &UserName, record: Option<&UserRecord>) -> bool {
    session.user == user.as_str()
        && record.is_none_or(|record| session.begun_unix_ms >= record.sessions_valid_from_unix_ms)
}

/// Adds a session to the record of its user. Without that, the session is only missing from the
/// list.
pub(super) async fn note(accounts: &UserRecordStore, session: &Session, key: &StoreKey) {
    let Ok(user) = session.user.parse::<UserName>() else { return };
    let mark = SessionMark { key: *key.as_bytes(), begun_unix_ms: session.begun_unix_ms };
    let oldest =
        now_unix_ms().saturating_sub(u64::try_from(SESSION_LIFE.as_millis()).unwrap_or(u64::MAX));
    let add = |record: &mut UserRecord| {
        record.sessions.retain(|other| other.begun_unix_ms >= oldest && other.key != mark.key);
        let surplus = (record.sessions.len() + 1).saturating_sub(LISTED_MAX);
        record.sessions.drain(..surplus);
        record.sessions.push(mark);
        Some(())
    };
    if let Err(error) = accounts.change(&user, add).await {
        tracing::warn!(%user, error = %chain(&error), "could not add a session to its user's session list; the session still works");
    }
}
