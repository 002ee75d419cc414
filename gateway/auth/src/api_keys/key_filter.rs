//! Keeps API keys away from other sources of passwords. An LDAP directory must not see a key, even
//! a revoked or mistyped one.

use zot_config::Secret;
use zot_macros::boxed;

use super::secret;
use crate::identity::{CredentialVerdict, PasswordSource};

/// Sources of passwords that are not API keys.
#[derive(Debug)]
pub struct ApiKeyFilter<S>(pub S);

#[deny(clippy::missing_trait_methods)]
#[boxed]
impl<S: PasswordSource> PasswordSource for ApiKeyFilter<S> {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        if secret::has_key_format(password) {
            CredentialVerdict::Wrong
        } else {
            self.0.check(user, password).await
        }
    }

    fn version(&self) -> u64 {
        self.0.version()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CredentialKind, authn::AuthenticatedUser};

    /// Accepts every password.
    #[derive(Debug)]
    struct Anything;

    #[zot_macros::boxed]
    impl PasswordSource for Anything {
        async fn check(&self, user: &str, _: &Secret) -> CredentialVerdict {
            CredentialVerdict::Proved(AuthenticatedUser::of_user(user, CredentialKind::Ldap))
        }
    }

    #[tokio::test]
    async fn what_looks_like_a_key_is_not_shown_to_others() {
        let others = ApiKeyFilter(Anything);
        for key in
            ["zak_0123456789abcdef0123456789abcdef", "zak_0123456789abcdef0123456789abcde", "zak_"]
        {
            assert!(
                matches!(others.check("alice", &Secret::new(key)).await, CredentialVerdict::Wrong),
                "{key}"
            );
        }
        for password in ["zak", "a password", ""] {
            assert!(
                matches!(
                    others.check("alice", &Secret::new(password)).await,
                    CredentialVerdict::Proved(_)
                ),
                "{password}"
            );
        }
    }
}
