//! Checks whether the settings of a server suit metadata.

use zot_ports::{Error, Result};
use zot_redis::RedisConnection;

use crate::failure::failed;

/// The warning about a server that may lose metadata.
const RISK: &str = "Redis may lose acknowledged metadata changes when it restarts: set `appendonly yes` and `appendfsync always` there";

/// Returns a warning if the server may lose metadata when it restarts. Settings that it does not
/// report count as correct.
///
/// # Errors
/// Fails if the server removes metadata when its memory is full, or cannot be reached.
pub(crate) async fn check(connection: &RedisConnection) -> Result<Option<&'static str>> {
    if let Err(error) = connection.ping().await
        && error.is_login_refused()
    {
        return Err(Error::remote("log in to Redis", error));
    }
    let policy = connection.setting("maxmemory-policy").await.map_err(failed)?.unwrap_or_default();
    if policy.starts_with("allkeys") {
        let reason = format!(
            "`maxmemory-policy` is `{policy}`, which removes metadata when the memory is full: set it to `noeviction`"
        );
        return Err(Error::remote("keep metadata in Redis", reason));
    }
    for (name, safe) in [("appendonly", "yes"), ("appendfsync", "always")] {
        if connection.setting(name).await.map_err(failed)?.is_some_and(|value| value != safe) {
            return Ok(Some(RISK));
        }
    }
    Ok(None)
}
