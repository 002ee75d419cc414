//! Authentication and authorization: finds the [`Identity`] behind a request, and decides its
//! permissions.
//!
//! Nothing here handles HTTP requests; the gateway renders the results. [`authn`] checks
//! credentials, [`authz`] makes pure decisions.
//!
//! | file | has |
//! |---|---|
//! | `assembly.rs` | builds everything from the configuration; start here |
//! | `identity/` | the shared types |
//! | `authn/` | one module per authentication method, such as `authn/robots/` for robot accounts |
//! | `authz/` | evaluates the file's policies and the project snapshot |
//! | `sessions/`, `openid/` | browser sessions and single sign-on |
//! | `api_keys/` | API keys, and Ollama's public keys |
//! | `accounts/`, `rate/` | user records and rate limits |

pub mod accounts;
mod aead_cipher;
pub mod api_keys;
mod assembly;
mod auth_dependencies;
mod auth_open_error;
mod auth_service;
pub mod authn;
pub mod authz;
mod browser;
mod challenge;
pub mod egress;
mod expressions;
mod identity;
pub mod openid;
mod own_key;
mod peer;
pub mod rate;
pub mod sessions;
mod throttled_refresh;

pub use accounts::Internal;
pub use assembly::{check, check_logins, files_read_once};
pub use auth_dependencies::AuthDependencies;
pub use auth_open_error::AuthOpenError;
pub use auth_service::{AuthService, IdentifiedSender};
pub use authn::{SharedKeys, robots};
pub use challenge::{BearerChallenge, LoginChallenges, TokenError};
pub use identity::{
    CredentialKind, CredentialRights, Identity, RECENT_LOGIN, StaleGroups, is_same_group,
};
pub use peer::{ClientPeer, PeerTls};
