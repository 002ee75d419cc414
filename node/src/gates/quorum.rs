//! Refuses changes until a node with shared storage has seen a quorum of its cluster.
//!
//! The first node to start has nobody to compare its stores and routes with. If it has an old file,
//! what it acknowledges is gone once that is corrected. The nodes of a quorum have compared theirs.
//! A node that loses the quorum later keeps accepting changes.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::timeout};
use zot_contract::{
    CallContext, CallPermission, OutOfReach, Registry, RegistryCall, RegistryError, RegistryGate,
    RegistryMethod, Result, UserName, UserRecord, UserRevision, Work,
};

/// How long a change waits for the quorum. An election takes less than half of it.
const SEEN_WITHIN: Duration = Duration::from_secs(4);

/// When a client may try again.
const RETRY_AFTER: Duration = Duration::from_secs(2);

const UNSEEN: &str = "this node has seen no quorum of its cluster since it started, so it cannot \
                      tell whether it has the same stores as the other nodes: start them";

/// Whether this node has seen a quorum since it started. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct FirstQuorum(Arc<watch::Sender<bool>>);

impl FirstQuorum {
    /// Unless it `is_needed`, it counts as seen.
    pub(crate) fn new(is_needed: bool) -> Self {
        Self(Arc::new(watch::Sender::new(!is_needed)))
    }

    pub(crate) fn is_seen(&self) -> bool {
        *self.0.borrow()
    }

    pub(crate) fn note_seen(&self) {
        self.0.send_replace(true);
    }

    /// Waits briefly for the quorum. Returns whether it was seen.
    pub(crate) async fn wait(&self) -> bool {
        let mut seen = self.0.subscribe();
        drop(timeout(SEEN_WITHIN, seen.wait_for(|is_seen| *is_seen)).await);
        self.is_seen()
    }

    /// Like [`Self::wait`], but returns the reason why the node must change nothing.
    pub(crate) async fn expect_seen(&self) -> std::result::Result<(), &'static str> {
        if self.wait().await { Ok(()) } else { Err(UNSEEN) }
    }

    /// Like [`Self::wait`], with the error for a call.
    async fn admit_change(&self) -> Result<()> {
        self.expect_seen().await.map_err(|reason| {
            // Another node may have seen one.
            let source = OutOfReach::new(reason).into();
            RegistryError::Unavailable { what: "cluster", retry_after: RETRY_AFTER, source }
        })
    }

    /// Wraps `registry`, unless no quorum is needed.
    pub(crate) fn around(&self, registry: Arc<dyn Registry>) -> Arc<dyn Registry> {
        if self.is_seen() {
            return registry;
        }
        Arc::new(QuorumRegistry { registry, quorum: self.clone() })
    }
}

/// A registry in which changes of images, projects and keys wait for the first quorum. So do other
/// sites, which do not repeat a change that was acknowledged. Pulls and logins do not.
#[derive(Debug)]
struct QuorumRegistry {
    registry: Arc<dyn Registry>,
    quorum: FirstQuorum,
}

impl RegistryGate for QuorumRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.registry)
    }

    fn accompany<'w, T: Send + 'w>(
        &self,
        _: &CallContext,
        call: RegistryCall<'_>,
        work: Work<'w, T>,
    ) -> Work<'w, T> {
        let is_change = matches!(
            call.method,
            RegistryMethod::WriteProjectRows
                | RegistryMethod::AnswerSite
                | RegistryMethod::ReportUse
        ) || matches!(
            call.method.permission(),
            CallPermission::Create | CallPermission::Push | CallPermission::Delete
        );
        if !is_change || self.quorum.is_seen() {
            return work;
        }
        let quorum = self.quorum.clone();
        Box::pin(async move {
            quorum.admit_change().await?;
            work.await
        })
    }

    async fn save_user(
        &self,
        cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        if !self.quorum.is_seen() {
            let stored = self.registry.find_user(cx, user).await?;
            // The store refuses any other revision.
            let is_current = stored.as_ref().map(|found| found.revision) == expected;
            let before = stored.map(|found| found.record).unwrap_or_default();
            if is_current && without_logins(before) != without_logins(record.clone()) {
                self.quorum.admit_change().await?;
            }
        }
        self.registry.save_user(cx, user, expected, record).await
    }
}

/// Clears the fields that logins and logouts write.
fn without_logins(mut record: UserRecord) -> UserRecord {
    record.api_keys.iter_mut().for_each(|key| key.last_used_unix_ms = None);
    UserRecord {
        groups: Vec::new(),
        sessions: Vec::new(),
        sessions_valid_from_unix_ms: 0,
        gateway_values: Vec::new(),
        ..record
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;
    use zot_contract::{ApiKey, MemoryRegistry, suite::SuiteClient};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changes_wait_briefly_for_the_first_quorum_and_pulls_do_not() {
        let stored: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        let push = SuiteClient::new(&stored, "app").push_image(1, &["v1"]).await;
        let quorum = FirstQuorum::new(true);
        let client = SuiteClient::new(&quorum.around(stored), "app");

        client.get("v1").await.unwrap();
        let refused = client.put(push.clone()).await.unwrap_err();
        assert!(OutOfReach::caused(&refused), "{refused}");
        assert!(OutOfReach::caused(&client.delete("v1").await.unwrap_err()));

        let electing = async {
            sleep(SEEN_WITHIN / 2).await;
            quorum.note_seen();
        };
        let (pushed, ()) = tokio::join!(client.put(push), electing);
        pushed.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn other_sites_wait_for_the_first_quorum() {
        let quorum = FirstQuorum::new(true);
        let registry = quorum.around(Arc::new(MemoryRegistry::default()));
        let client = SuiteClient::new(&registry, "app");
        let send = || registry.answer_site(&client.cx, &client.repository, "{}".into());
        assert!(OutOfReach::caused(&send().await.unwrap_err()));
        quorum.note_seen();
        send().await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn api_keys_wait_for_the_first_quorum_and_logins_do_not() {
        let stored: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        let quorum = FirstQuorum::new(true);
        let gated = quorum.around(Arc::clone(&stored));
        let save = async |registry: &Arc<dyn Registry>, record: &UserRecord| {
            let cx = CallContext::internal();
            let user = "alice".parse().unwrap();
            let found = registry.find_user(&cx, &user).await.unwrap();
            registry.save_user(&cx, &user, found.map(|it| it.revision), record).await
        };
        let key = ApiKey {
            id: Default::default(),
            label: "ci".to_owned(),
            secret_sha256: [1; 32],
            scopes: Vec::new(),
            created_unix_ms: 1,
            expires_unix_ms: None,
            last_used_unix_ms: None,
            user_agent: String::new(),
        };
        let mut record = UserRecord { api_keys: vec![key], ..UserRecord::default() };
        assert!(OutOfReach::caused(&save(&gated, &record).await.unwrap_err()));
        save(&stored, &record).await.unwrap();

        record.groups.push("developers".to_owned());
        record.api_keys[0].last_used_unix_ms = Some(2);
        save(&gated, &record).await.unwrap();

        record.api_keys.clear();
        assert!(OutOfReach::caused(&save(&gated, &record).await.unwrap_err()));
        quorum.note_seen();
        save(&gated, &record).await.unwrap();
    }
}
