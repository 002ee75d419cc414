//! Timeouts for PostgreSQL.

use std::time::Duration;

/// Timeouts for PostgreSQL.
#[derive(Debug, Clone, Copy)]
pub struct PostgresOptions {
    /// The longest wait for a connection, unless the configuration sets it.
    pub connect_timeout: Duration,
    /// The longest wait for the response to one attempt of a call.
    pub attempt_timeout: Duration,
    /// How long a call is repeated. An attempt that has begun by then still has its own timeout.
    pub call_timeout: Duration,
}

impl Default for PostgresOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(2),
            attempt_timeout: Duration::from_secs(3),
            call_timeout: Duration::from_secs(10),
        }
    }
}
