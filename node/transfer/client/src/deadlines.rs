//! The time limits of a request.

use std::time::Duration;

use tokio::time::Instant;

/// How long a client waits for a manifest or an access check if nothing can be served instead.
/// containerd does not repeat a failed request. It waits 30 s for a response, as a gateway does for
/// its node.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a failed request is retried before the client gets an error. It is short because
/// clients with another mirror try that one next.
const RETRY_FOR: Duration = Duration::from_secs(4);
/// How long the response to a scheduled request may take, and how long failed ones are retried. No
/// client waits for a scheduled request.
const SCHEDULED: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(30));

/// How long a request may take.
#[derive(Debug, Clone, Copy)]
pub struct RequestDeadlines {
    /// The deadline for a response.
    pub until: Instant,
    /// The time until which failed requests are retried.
    pub(crate) retry_until: Instant,
}

impl RequestDeadlines {
    /// Waits up to `longest` for a response. A failed request is sent again only if its response
    /// `is_needed` because nothing is cached.
    pub fn new(longest: Duration, is_needed: bool) -> Self {
        let now = Instant::now();
        Self { until: now + longest, retry_until: if is_needed { now + RETRY_FOR } else { now } }
    }

    /// Returns the part for the next of `hosts` that are asked one after the other. One that is
    /// silent leaves time for the others.
    pub(crate) fn part_of(self, hosts: usize) -> Self {
        let now = Instant::now();
        let left = self.until.saturating_duration_since(now);
        Self { until: now + left / u32::try_from(hosts).unwrap_or(u32::MAX), ..self }
    }

    /// The deadlines of copies that no client waits for.
    pub fn scheduled() -> Self {
        let now = Instant::now();
        Self { until: now + SCHEDULED.0, retry_until: now + SCHEDULED.1 }
    }
}
