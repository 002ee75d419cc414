//! The name and password with which the registry logs in to an upstream.

use zot_config::Secret;

/// A user of an upstream.
#[derive(Debug, Clone)]
pub(super) struct RegistryAccount {
    pub(super) name: String,
    pub(super) password: Secret,
}

/// The user whose password is a token for the token service of the registry, as with Docker's
/// credential helpers.
pub(super) const TOKEN_USER: &str = "<token>";
