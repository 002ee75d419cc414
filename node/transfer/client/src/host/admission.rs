//! Shares the requests to a host between tenants.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use zot_runtime::fairness::{FairLimits, FairPermit, FairSemaphore};

use super::RegistryHost;
use crate::{error::PeerError, request::RegistryRequest};

/// The most requests that wait for a response. Servers allow about a hundred on a connection.
const REQUESTS_MAX: usize = 80;
/// The part of them that only small tenants get.
const REQUESTS_RESERVED: usize = 16;
/// The time that the queue leaves the host. A late response would pause it for all tenants.
const LEFT_FOR_HOST: Duration = Duration::from_secs(5);

pub(super) fn request_limit() -> FairSemaphore {
    let limits = FairLimits::new(REQUESTS_MAX).reserving(REQUESTS_RESERVED);
    FairSemaphore::new("upstream_requests", limits)
}

impl RegistryHost {
    /// Waits for the turn of a client's request. Its error is no failure of the host. Scheduled
    /// copies have limits of their own.
    pub(crate) async fn admit(
        &self,
        request: &RegistryRequest<'_>,
    ) -> Result<Option<FairPermit>, PeerError> {
        if request.cache_chain.is_for_copies() {
            return Ok(None);
        }
        let admitting = async {
            if let Some(rate_limiter) = &self.rate_limiter {
                rate_limiter.admit_client().await?;
            }
            self.requests.acquire().await
        };
        let left = request.deadlines.until.saturating_duration_since(Instant::now());
        match timeout(left - LEFT_FOR_HOST.min(left / 2), admitting).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            _ => {
                let reason = format!("too many requests are waiting for {}", self.name());
                Err(PeerError::after(LEFT_FOR_HOST, reason))
            }
        }
    }
}
