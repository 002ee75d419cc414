//! Converts the errors of metadata commands.

use std::time::Duration;

use zot_ports::Error;

/// When a client should try again after metadata was unavailable.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Converts a Redis error. Another process may still reach a server that does not respond to this
/// one.
pub(crate) fn failed(error: zot_redis::RedisCommandError) -> Error {
    match error {
        zot_redis::RedisCommandError::Unreachable { .. }
        | zot_redis::RedisCommandError::TimedOut { .. } => {
            Error::out_of_reach("metadata", RETRY_AFTER, error)
        }
        zot_redis::RedisCommandError::Refused { .. } => Error::remote("use the metadata", error),
    }
}
