//! Several sources of passwords, tried one after the other.

use zot_config::Secret;
use zot_macros::boxed;

use crate::identity::{CredentialVerdict, PasswordSource};

/// The sources, in the order in which they are tried.
#[derive(Debug)]
pub struct PasswordSourceChain(pub Vec<Box<dyn PasswordSource>>);

#[boxed]
#[deny(clippy::missing_trait_methods)]
impl PasswordSource for PasswordSourceChain {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        // A source that did not respond may be the one that knows the user.
        let mut last = CredentialVerdict::Wrong;
        for source in &self.0 {
            match source.check(user, password).await {
                proved @ CredentialVerdict::Proved(_) => return proved,
                unavailable @ CredentialVerdict::Unavailable { .. }
                    if matches!(last, CredentialVerdict::Wrong) =>
                {
                    last = unavailable
                }
                CredentialVerdict::Unavailable { .. } | CredentialVerdict::Wrong => {}
            }
        }
        last
    }

    fn version(&self) -> u64 {
        self.0.iter().map(|source| source.version()).sum()
    }
}
