//! The limits and timeouts of a server.

use std::time::Duration;

/// File descriptors that are reserved for stores, logs and other processes.
const DESCRIPTORS_RESERVED: u64 = 64;

/// The file descriptors that a connection may need: one for itself, and one for a blob's file.
const DESCRIPTORS_PER_CONNECTION: u64 = 2;

/// The limits and timeouts of a server.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The maximum number of connections at a time. A further one replaces an unused one, or waits.
    pub connections_max: usize,
    /// The timeout of a TLS handshake, and of a request's head from its first byte to its last. A
    /// client that sends a byte now and then is cut after twice this time at the latest.
    pub header_read_timeout: Duration,
    /// How long an idle connection stays open for the next request.
    pub keep_alive_timeout: Duration,
    /// The longest wait for a client to take the next bytes of a response.
    pub write_progress: Duration,
    /// How long requests in progress may take to finish after the signal to stop.
    pub drain_timeout: Duration,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            connections_max: 8192,
            header_read_timeout: Duration::from_secs(10),
            keep_alive_timeout: Duration::from_secs(120),
            write_progress: Duration::from_secs(5 * 60),
            drain_timeout: Duration::from_secs(10),
        }
    }
}

impl ServerOptions {
    /// Lowers the limit on connections to the number that the process has file descriptors for.
    #[must_use]
    pub fn within(self, descriptors_max: Option<u64>) -> Self {
        let Some(descriptors_max) = descriptors_max else { return self };
        let room =
            descriptors_max.saturating_sub(DESCRIPTORS_RESERVED) / DESCRIPTORS_PER_CONNECTION;
        let room = usize::try_from(room).unwrap_or(usize::MAX).max(1);
        if self.connections_max > room {
            tracing::warn!(
                connections_max = room,
                descriptors_max,
                "`http.limits.connectionsMax` exceeds the limit on open files, accepting fewer connections"
            );
        }
        Self { connections_max: self.connections_max.min(room), ..self }
    }
}
