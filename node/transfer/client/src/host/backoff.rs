//! Backoff after failures. Until a pause ends, requests that would fail again get an error at once,
//! so that clients do not wait in vain.

use std::{
    fmt,
    num::NonZeroUsize,
    time::{Duration, Instant},
};

use lru::LruCache;
use parking_lot::Mutex;
use zot_timing::ExponentialBackoff;

use crate::{
    host_failure::HostFailureScope,
    request::{RegistryRequest, RequestKind},
};

/// The longest first pause. Each further failure doubles it.
const FIRST_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest pause, unless the host sends a longer one.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The longest pause that a host can request. It may recover earlier.
const ASKED_FOR_MAX: Duration = Duration::from_secs(600);
/// The most failures that are remembered for each host.
const FAILURES_MAX: NonZeroUsize = NonZeroUsize::new(1024).unwrap();

/// The pauses of one host.
#[derive(Debug)]
pub(crate) struct HostBackoff {
    pauses: ExponentialBackoff,
    failed: Mutex<LruCache<BackoffScope, BackoffEntry>>,
}

/// The part of a host that a failure affects.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum BackoffScope {
    Host,
    Kind(RequestKind),
    Repository(RequestKind, String),
}

#[derive(Debug, Clone, Copy)]
struct BackoffEntry {
    /// Failures in a row.
    times: u32,
    until: Instant,
}

/// A new pause.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BackoffPause {
    pub(super) length: Duration,
    /// Whether this part worked before.
    pub(super) is_first: bool,
}

impl HostBackoff {
    /// Takes the pauses from `retryDelay` and `maxRetryDelay`, within the limits above. Many
    /// configurations have minutes there, which suit scheduled sync.
    pub(crate) fn new(delay: Option<Duration>, longest: Option<Duration>) -> Self {
        let first = delay.unwrap_or(FIRST_PAUSE_MAX).min(FIRST_PAUSE_MAX);
        let longest = longest.or(delay).unwrap_or(PAUSE_MAX).clamp(first, PAUSE_MAX.max(first));
        let pauses = ExponentialBackoff::new(first, longest);
        Self { pauses, failed: Mutex::new(LruCache::new(FAILURES_MAX)) }
    }

    /// Returns the rest of the pause for a request, if there is one.
    pub(super) fn left(&self, request: &RegistryRequest<'_>) -> Option<Duration> {
        BackoffScope::all(request).iter().filter_map(|part| self.left_of(part)).max()
    }

    /// Returns the rest of the pause for the whole host, if there is one.
    pub(super) fn left_of_host(&self) -> Option<Duration> {
        self.left_of(&BackoffScope::Host)
    }

    /// Returns whether the host could not be reached the last time.
    pub(super) fn has_host_failed(&self) -> bool {
        self.failed.lock().contains(&BackoffScope::Host)
    }

    /// Notes a successful request. Returns whether it, or all requests, had failed before.
    pub(super) fn end(&self, request: &RegistryRequest<'_>) -> bool {
        let mut failed = self.failed.lock();
        BackoffScope::all(request).iter().filter(|part| failed.pop(part).is_some()).count() > 0
    }

    /// Ends the pause for requests of this kind for this repository, if there is one.
    pub(super) fn end_repository_pause(&self, request: &RegistryRequest<'_>) {
        self.failed.lock().pop(&BackoffScope::new(request, HostFailureScope::Repository));
    }

    /// Starts a pause. It has the length that the host requests, if it does.
    pub(crate) fn begin(&self, part: BackoffScope, asked_for: Option<Duration>) -> BackoffPause {
        let mut all = self.failed.lock();
        let now = Instant::now();
        let before = all.get(&part).copied();
        let times = match before {
            None => 1,
            // Concurrent requests that fail together count as one failure.
            Some(failed) if failed.until > now => failed.times,
            Some(failed) => failed.times.saturating_add(1),
        };
        let doubled = self.pauses.pause(times - 1);
        let length =
            asked_for.map_or(doubled, |asked_for| asked_for.clamp(FIRST_PAUSE_MAX, ASKED_FOR_MAX));
        let until = before.map_or(now + length, |failed| failed.until.max(now + length));
        all.put(part, BackoffEntry { times, until });
        BackoffPause { length, is_first: before.is_none() }
    }

    fn left_of(&self, part: &BackoffScope) -> Option<Duration> {
        let until = self.failed.lock().get(part)?.until;
        until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
    }
}

impl BackoffScope {
    /// Returns the part of a host that the failure of a request affects.
    pub(super) fn new(request: &RegistryRequest<'_>, extent: HostFailureScope) -> Self {
        match extent {
            HostFailureScope::Host => Self::Host,
            HostFailureScope::Kind => Self::Kind(request.kind),
            HostFailureScope::Repository => {
                Self::Repository(request.kind, request.repository.to_owned())
            }
        }
    }

    fn all(request: &RegistryRequest<'_>) -> [Self; 3] {
        [HostFailureScope::Host, HostFailureScope::Kind, HostFailureScope::Repository]
            .map(|extent| Self::new(request, extent))
    }
}

/// The failure as a phrase that follows the name of a host.
impl fmt::Display for BackoffScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host => write!(f, "does not respond"),
            Self::Kind(kind) => write!(f, "refuses requests for {kind}"),
            Self::Repository(kind, repository) => {
                write!(f, "fails to serve {}", kind.describe(repository))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::RequestId;

    use super::*;
    use crate::{cache_chain::CacheChain, deadlines::RequestDeadlines};

    #[test]
    fn pauses_double_until_an_answer_comes() {
        let rests =
            HostBackoff::new(Some(Duration::from_millis(1)), Some(Duration::from_millis(4)));
        let mut pauses = Vec::new();
        for _ in 0..4 {
            pauses.push(rests.begin(BackoffScope::Host, None).length.as_millis());
            while rests.left_of_host().is_some() {}
        }
        assert_eq!(pauses, [1, 2, 4, 4]);
        assert!(rests.has_host_failed());
    }

    #[test]
    fn failures_at_the_same_time_count_once_and_a_wish_is_heard() {
        let rests = HostBackoff::new(None, None);
        let begin = |asked_for: Option<u64>| {
            rests.begin(BackoffScope::Host, asked_for.map(Duration::from_secs))
        };
        assert_eq!(begin(None), BackoffPause { length: FIRST_PAUSE_MAX, is_first: true });
        assert_eq!(begin(None), BackoffPause { length: FIRST_PAUSE_MAX, is_first: false });
        assert_eq!(begin(Some(60)).length, Duration::from_secs(60));
        assert!(rests.left_of_host().unwrap() > Duration::from_secs(50), "the longer pause counts");
        assert_eq!(begin(Some(86_400)).length, ASKED_FOR_MAX);
    }

    #[test]
    fn minutes_in_the_configuration_do_not_shut_a_registry_off_for_minutes() {
        let rests = HostBackoff::new(Some(Duration::from_secs(300)), None);
        assert_eq!(rests.begin(BackoffScope::Host, None).length, FIRST_PAUSE_MAX);
        assert_eq!(rests.pauses.longest(), PAUSE_MAX);
    }

    #[test]
    fn a_failure_speaks_for_what_failed_and_no_more() {
        let rests = HostBackoff::new(None, None);
        let cache_chain = CacheChain::after(&RequestId::new("a")).unwrap();
        let request = |kind, repository| {
            let deadlines = RequestDeadlines::new(Duration::ZERO, false);
            RegistryRequest {
                kind,
                repository,
                what: String::new(),
                from: 0,
                last: None,
                deadlines,
                cache_chain: &cache_chain,
            }
        };
        let rests_for = |kind, repository| rests.left(&request(kind, repository)).is_some();
        rests.begin(
            BackoffScope::new(
                &request(RequestKind::Manifest, "broken"),
                HostFailureScope::Repository,
            ),
            None,
        );
        let expected = [
            (RequestKind::Manifest, "broken", true),
            (RequestKind::Blob, "broken", false),
            (RequestKind::Manifest, "other", false),
        ];
        assert_eq!(
            expected.map(|(kind, repository, _)| rests_for(kind, repository)),
            expected.map(|(.., rests)| rests)
        );
        rests.begin(
            BackoffScope::new(&request(RequestKind::Manifest, "broken"), HostFailureScope::Kind),
            None,
        );
        assert_eq!(
            [rests_for(RequestKind::Manifest, "other"), rests_for(RequestKind::Digest, "other")],
            [true, false]
        );
        rests.begin(BackoffScope::Host, None);
        assert!(rests_for(RequestKind::Digest, "other"));
        assert!(
            rests.end(&request(RequestKind::Blob, "other"))
                && !rests_for(RequestKind::Digest, "other")
        );
    }
}
