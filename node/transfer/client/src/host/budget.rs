//! The remaining requests under a host's rate limit: Docker Hub, for example, limits pulls by the
//! hour.

use std::time::Duration;

use http::HeaderMap;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The names of the headers, by preference. Docker Hub has the first, whose values may end with the
/// length of the period: `100;w=21600`.
const HEADERS: [(&str, &str); 2] =
    [("ratelimit-limit", "ratelimit-remaining"), ("x-ratelimit-limit", "x-ratelimit-remaining")];
/// Scheduled copies leave this part of the budget to clients.
const FOR_CLIENTS: u64 = 5;

/// How long a limit counts if the host does not say for which period it holds.
const PERIOD: Duration = Duration::from_secs(60 * 60);

/// The last limit that a host has reported, and when.
#[derive(Debug, Default)]
pub(crate) struct HostRequestBudget(Mutex<Option<(RequestAllowance, Instant)>>);

/// The requests that a registry allows in a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestAllowance {
    /// All of the period.
    pub limit: u64,
    /// Those that are left.
    pub left: u64,
    /// The length of the period, if the registry says it.
    pub period: Option<Duration>,
}

impl HostRequestBudget {
    /// Learns from a response. Returns what it says. If a `counted` one says nothing, there is no
    /// limit any more, for example for a paid account.
    pub(crate) fn learn(&self, headers: &HeaderMap, counted: bool) -> Option<RequestAllowance> {
        let allowance = HEADERS.iter().find_map(|(limit, left)| {
            RequestAllowance::read(headers.get(*limit)?, headers.get(*left)?)
        });
        if counted || allowance.is_some() {
            *self.0.lock() = allowance.map(|allowance| (allowance, Instant::now()));
        }
        allowance
    }

    /// Returns the last limit, unless its period is over.
    pub(super) fn last(&self) -> Option<RequestAllowance> {
        let (allowance, at) = (*self.0.lock())?;
        (at.elapsed() < allowance.period.unwrap_or(PERIOD)).then_some(allowance)
    }
}

impl RequestAllowance {
    fn read(limit: &http::HeaderValue, left: &http::HeaderValue) -> Option<Self> {
        let read = |value: &http::HeaderValue| {
            let (number, parameters) =
                value.to_str().ok()?.split_once(';').unwrap_or((value.to_str().ok()?, ""));
            let window = parameters
                .split(';')
                .find_map(|parameter| parameter.trim().strip_prefix("w=")?.parse().ok());
            Some((number.trim().parse().ok()?, window))
        };
        let ((limit, period), (left, _)) = (read(limit)?, read(left)?);
        Some(Self { limit, left, period: period.map(Duration::from_secs) })
    }

    /// Whether the rest should be left to clients.
    pub fn is_low(&self) -> bool {
        self.left < self.limit / FOR_CLIENTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn the_limits_of_docker_hub_and_others_are_read() {
        let read = |pairs: &[(&'static str, &'static str)]| {
            let budget = HostRequestBudget::default();
            budget.learn(&headers(pairs), true);
            budget.last()
        };
        let allowance = |limit, left, seconds: Option<u64>| {
            Some(RequestAllowance { limit, left, period: seconds.map(Duration::from_secs) })
        };
        let docker =
            read(&[("ratelimit-limit", "100;w=21600"), ("ratelimit-remaining", "19;w=21600")]);
        assert_eq!(docker, allowance(100, 19, Some(21600)));
        assert!(docker.unwrap().is_low());
        assert_eq!(
            read(&[("x-ratelimit-limit", "5000"), ("x-ratelimit-remaining", "4999")]),
            allowance(5000, 4999, None)
        );
        assert_eq!(read(&[("ratelimit-limit", "many"), ("ratelimit-remaining", "1")]), None);
        assert_eq!(read(&[("ratelimit-limit", "100")]), None);
    }
    #[tokio::test(start_paused = true)]
    async fn a_limit_ends_with_its_period_or_when_pulls_are_no_longer_counted() {
        let (budget, limited) = (
            HostRequestBudget::default(),
            headers(&[("ratelimit-limit", "100;w=60"), ("ratelimit-remaining", "1;w=60")]),
        );
        budget.learn(&limited, true);
        budget.learn(&HeaderMap::new(), false);
        assert_eq!(budget.last().unwrap().left, 1);
        budget.learn(&HeaderMap::new(), true);
        assert_eq!(budget.last(), None);
        budget.learn(&limited, true);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(budget.last(), None);
    }
}
