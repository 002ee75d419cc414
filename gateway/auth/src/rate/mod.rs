//! Per-client rate limiting. Each process counts alone, or all gateways count together in Redis.

use std::{
    net::{IpAddr, Ipv6Addr},
    num::NonZeroU32,
    sync::Arc,
    time::Duration,
};

use governor::{
    DefaultKeyedRateLimiter, Quota, RateLimiter, clock::Clock as _, clock::DefaultClock,
};
use http::Method;
use tokio_util::sync::CancellationToken;
use zot_config::http::RateLimit;
use zot_redis::{RedisConnection, RedisKeyGroup};

/// The interval at which idle clients are removed.
const FORGET_EVERY: Duration = Duration::from_secs(10);

/// The rate limits: for all requests, and for single methods.
#[derive(Debug)]
pub struct RateLimits {
    limits: Vec<ClientRateLimit>,
    shared: Option<RedisConnection>,
    clock: DefaultClock,
}

/// A client sent more requests than it may.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("more than {per_second} requests per second")]
pub struct TooManyRequests {
    /// The limit.
    pub per_second: u32,
    /// The wait before the next request.
    pub retry_after: Duration,
}

#[derive(Debug)]
struct ClientRateLimit {
    /// The method; absent if the limit is for all requests.
    method: Option<String>,
    per_second: NonZeroU32,
    local: DefaultKeyedRateLimiter<IpAddr>,
}

impl RateLimits {
    /// The limits of a configuration. All processes with the same `shared` Redis count together.
    pub fn new(settings: &RateLimit, shared: Option<RedisConnection>) -> Self {
        let all = settings.rate.map(|rate| (None, rate));
        let methods =
            settings.methods.iter().map(|limit| (Some(limit.method.to_uppercase()), limit.rate));
        let limits = all
            .into_iter()
            .chain(methods)
            .filter_map(|(method, rate)| ClientRateLimit::new(method, rate))
            .collect();
        Self { limits, shared, clock: DefaultClock::default() }
    }

    /// Counts a request of a client.
    ///
    /// # Errors
    /// The client reached a limit, and has to wait.
    pub async fn admit(&self, client: IpAddr, method: &Method) -> Result<(), TooManyRequests> {
        let client = network_of(client);
        for limit in self.limits.iter().filter(|limit| limit.is_for(method)) {
            if let Some(retry_after) = self.wait(limit, client).await {
                return Err(TooManyRequests { per_second: limit.per_second.get(), retry_after });
            }
        }
        Ok(())
    }

    /// Removes idle clients regularly, until cancelled.
    pub async fn forget(self: Arc<Self>, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(FORGET_EVERY)).await.is_some() {
            for limit in &self.limits {
                limit.local.retain_recent();
                limit.local.shrink_to_fit();
            }
        }
    }

    async fn wait(&self, limit: &ClientRateLimit, client: IpAddr) -> Option<Duration> {
        if let Some(redis) = &self.shared {
            let rate = limit.per_second.get();
            match redis
                .admit(&redis.key(RedisKeyGroup::Rate { limit: limit.name() }, client), rate, rate)
                .await
            {
                Ok(wait) => return wait,
                // Without Redis, this process counts alone: requests go on, and are still limited.
                Err(error) => tracing::debug!(%error, "could not count a request in Redis"),
            }
        }
        limit.local.check_key(&client).err().map(|until| until.wait_time_from(self.clock.now()))
    }
}

impl ClientRateLimit {
    fn new(method: Option<String>, per_second: u32) -> Option<Self> {
        let per_second = NonZeroU32::new(per_second)?;
        Some(Self { method, per_second, local: RateLimiter::keyed(Quota::per_second(per_second)) })
    }

    fn is_for(&self, method: &Method) -> bool {
        self.method.as_deref().is_none_or(|limited| limited == method.as_str())
    }

    fn name(&self) -> &str {
        self.method.as_deref().unwrap_or("all")
    }
}

/// The client for which requests of an address count. One IPv6 subnet (RFC 4291 section 2.5.1) is
/// one client, because it has more addresses than could be counted.
fn network_of(client: IpAddr) -> IpAddr {
    match client {
        IpAddr::V6(address) => match address.to_ipv4_mapped() {
            Some(address) => address.into(),
            None => Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into(),
        },
        IpAddr::V4(_) => client,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use zot_config::http::MethodRate;

    use super::*;

    /// The time in which a client regains one request, at the highest rate of these tests.
    const REGAINED_IN: Duration = Duration::from_millis(200);

    fn limits(rate: Option<u32>, methods: &[(&str, u32)]) -> RateLimits {
        let methods = methods
            .iter()
            .map(|(method, rate)| MethodRate { method: (*method).to_owned(), rate: *rate })
            .collect();
        RateLimits::new(&RateLimit { rate, methods }, None)
    }

    /// Sends twenty requests at once, and returns the number that is admitted.
    async fn admitted(limits: &RateLimits, client: &str, method: Method) -> usize {
        let mut admitted = 0;
        for _ in 0..20 {
            admitted += usize::from(limits.admit(client.parse().unwrap(), &method).await.is_ok());
        }
        admitted
    }

    /// Checks a number of admitted requests. Clients regain some if the thread stands still.
    #[track_caller]
    fn assert_admitted(admitted: usize, expected: usize, begun: Instant) {
        let regained = begun.elapsed().as_millis() / REGAINED_IN.as_millis();
        let most = expected + usize::try_from(regained).unwrap();
        assert!((expected..=most).contains(&admitted), "{admitted} instead of {expected}");
    }

    #[tokio::test]
    async fn each_client_has_its_own_count() {
        let (limits, begun) = (limits(Some(5), &[]), Instant::now());
        assert_admitted(admitted(&limits, "192.0.2.1", Method::GET).await, 5, begun);
        assert_admitted(admitted(&limits, "192.0.2.1", Method::PUT).await, 0, begun);
        assert_admitted(admitted(&limits, "192.0.2.2", Method::PUT).await, 5, begun);
        let mut refusals = Vec::new();
        for _ in 0..20 {
            refusals.extend(limits.admit("192.0.2.1".parse().unwrap(), &Method::GET).await.err());
        }
        let TooManyRequests { per_second, retry_after } = refusals[0];
        assert!(per_second == 5 && retry_after <= REGAINED_IN);
        assert!(!retry_after.is_zero() || begun.elapsed() >= REGAINED_IN);
    }

    #[tokio::test]
    async fn methods_have_limits_of_their_own() {
        let (limits, begun) = (limits(None, &[("put", 3)]), Instant::now());
        assert_admitted(admitted(&limits, "192.0.2.1", Method::PUT).await, 3, begun);
        assert_admitted(admitted(&limits, "192.0.2.1", Method::GET).await, 20, begun);
    }

    #[tokio::test]
    async fn addresses_of_one_subnet_are_one_client() {
        let (limits, begun) = (limits(Some(5), &[]), Instant::now());
        assert_admitted(admitted(&limits, "2001:db8:1:2::1", Method::GET).await, 5, begun);
        assert_admitted(admitted(&limits, "2001:db8:1:2:ffff::1", Method::GET).await, 0, begun);
        assert_admitted(admitted(&limits, "2001:db8:1:3::1", Method::GET).await, 5, begun);
        assert_admitted(admitted(&limits, "::ffff:192.0.2.1", Method::GET).await, 5, begun);
        assert_admitted(admitted(&limits, "192.0.2.1", Method::GET).await, 0, begun);
    }
}
