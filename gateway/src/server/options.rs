//! The limits and timeouts of a server.

use std::time::Duration;

/// File descriptors that are reserved for stores, logs and other processes.
const DESCRIPTORS_RESERVED: usize = 64;

/// The file descriptors that a connection may need: one for itself, and one for a blob's file.
const DESCRIPTORS_PER_CONNECTION: usize = 2;

/// The file descriptors that extra connections get even at the cost of other connections, unless
/// that is more than an eighth of all.
const EXTRA_DESCRIPTORS_MIN: usize = 512;

/// With room for fewer waiting connections than this, a server leaves further ones in the backlog
/// instead of rejecting their requests.
const WAITING_CONNECTIONS_MIN: usize = 1024;

/// The limits and timeouts of a server.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The number of slots for connections. A further connection replaces an unused one, or waits.
    pub connections_max: usize,
    /// How many further connections are accepted, to read their requests. Each needs one file
    /// descriptor.
    pub extra_connections_max: usize,
    /// How many of those may wait for a slot. The rest keeps the backlog moving.
    pub waiting_connections_max: usize,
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
            extra_connections_max: 5120,
            waiting_connections_max: 4096,
            header_read_timeout: Duration::from_secs(10),
            keep_alive_timeout: Duration::from_secs(120),
            write_progress: Duration::from_secs(5 * 60),
            drain_timeout: Duration::from_secs(10),
        }
    }
}

impl ServerOptions {
    /// Returns how many requests of extra connections are served at a time.
    pub(super) fn spare_slots(&self) -> usize {
        (self.connections_max / 32).clamp(8, 256)
    }

    /// Returns how many HTTP/1.1 connections may stay open after a large request body.
    pub(super) fn read_buffers(&self) -> usize {
        (self.connections_max / 16).max(8)
    }

    /// Lowers the limits on connections to the numbers that the process has file descriptors for.
    #[must_use]
    pub fn within(mut self, descriptors_max: Option<u64>) -> Self {
        let Some(descriptors_max) = descriptors_max else { return self };
        let usable = usize::try_from(descriptors_max)
            .unwrap_or(usize::MAX)
            .saturating_sub(DESCRIPTORS_RESERVED);
        let room =
            ((usable - EXTRA_DESCRIPTORS_MIN.min(usable / 8)) / DESCRIPTORS_PER_CONNECTION).max(1);
        if self.connections_max > room {
            tracing::warn!(
                connections_max = room,
                descriptors_max,
                "`http.limits.connectionsMax` exceeds the limit on open files, accepting fewer connections"
            );
        }
        self.connections_max = self.connections_max.min(room);
        let needed = self.connections_max * DESCRIPTORS_PER_CONNECTION + self.spare_slots();
        self.extra_connections_max =
            self.extra_connections_max.min(usable.saturating_sub(needed)).max(1);
        let waiting = (self.extra_connections_max / 5 * 4).max(WAITING_CONNECTIONS_MIN);
        Self { waiting_connections_max: self.waiting_connections_max.min(waiting), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_connections_fit_the_limit_on_open_files() {
        let limits = |descriptors| {
            let it = ServerOptions::default().within(Some(descriptors));
            [it.connections_max, it.extra_connections_max, it.waiting_connections_max]
        };
        assert_eq!(limits(u64::MAX), [8192, 5120, 4096]);
        assert_eq!(limits(22_000), [8192, 5120, 4096]);
        assert_eq!(limits(20_000), [8192, 3296, 2636]);
        assert_eq!(limits(1024), [420, 107, 1024]);
        assert_eq!(limits(0), [1, 1, 1024]);
    }
}
