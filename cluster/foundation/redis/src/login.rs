//! Checks for `verify` whether a server accepts the configured login.

use std::error::Error as _;

use zot_config::{ConfigProblem, KeyPath, redis::RedisConfig};

use crate::connection::RedisConnection;

/// Returns a problem at `path` if the server refuses the user or the password. Other checks report
/// invalid settings and a server that does not respond.
pub async fn check_login(path: KeyPath, settings: &RedisConfig) -> Option<ConfigProblem> {
    let error = RedisConnection::open(settings).ok()?.ping().await.err()?;
    let reason = error.source().filter(|_| error.is_login_refused())?;
    Some(ConfigProblem { path, message: format!("log in to Redis: {reason}") })
}
