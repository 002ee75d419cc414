//! Saves the groups of users when they log in, so that their API keys get the same permissions.

use std::sync::Arc;

use zot_config::Secret;
use zot_macros::boxed;

use super::UserRecordStore;
use crate::identity::{CredentialVerdict, PasswordSource};

/// Sources of passwords whose groups are saved. They must not be cached, so that the current groups
/// are saved.
#[derive(Debug)]
pub struct GroupRecorder {
    source: Box<dyn PasswordSource>,
    accounts: Arc<UserRecordStore>,
}

impl GroupRecorder {
    /// Saves the groups that `source` finds in `accounts`.
    pub fn new(source: Box<dyn PasswordSource>, accounts: Arc<UserRecordStore>) -> Self {
        Self { source, accounts }
    }
}

#[deny(clippy::missing_trait_methods)]
#[boxed]
impl PasswordSource for GroupRecorder {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        let verdict = self.source.check(user, password).await;
        if let CredentialVerdict::Proved(proof) = &verdict
            && let Some(user) = &proof.user
        {
            self.accounts
                .remember_groups(user, proof.groups.iter().map(ToString::to_string).collect())
                .await;
        }
        verdict
    }

    fn version(&self) -> u64 {
        self.source.version()
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::MemoryRegistry;

    use super::*;
    use crate::{CredentialKind, authn::AuthenticatedUser};

    #[derive(Debug)]
    struct Directory;

    #[zot_macros::boxed]
    impl PasswordSource for Directory {
        async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
            if password.reveal() != "right" {
                return CredentialVerdict::Wrong;
            }
            CredentialVerdict::Proved(AuthenticatedUser {
                groups: vec!["devs".into()],
                ..AuthenticatedUser::of_user(user, CredentialKind::Ldap)
            })
        }
    }

    #[tokio::test]
    async fn only_who_logs_in_is_noted() {
        let accounts = Arc::new(UserRecordStore::new(Arc::new(MemoryRegistry::default())));
        let logins = GroupRecorder::new(Box::new(Directory), accounts.clone());
        assert!(matches!(
            logins.check("alice", &Secret::new("wrong")).await,
            CredentialVerdict::Wrong
        ));
        assert_eq!(accounts.find(&"alice".parse().unwrap()).await.unwrap(), None);
        assert!(matches!(
            logins.check("alice", &Secret::new("right")).await,
            CredentialVerdict::Proved(_)
        ));
        // A change also removes the record from the cache.
        assert_eq!(
            accounts.find(&"alice".parse().unwrap()).await.unwrap().unwrap().groups,
            ["devs"]
        );
    }
}
