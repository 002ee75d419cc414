//! Request IDs that list the caches that a request has passed through, so that chained caches
//! detect a loop.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use zot_contract::{RequestId, UpstreamLogin};

use crate::deadlines::RequestDeadlines;

/// The start of such IDs, and what separates the caches.
const START: &str = "through:";
const AND: &str = ",";
/// The start of the IDs of requests that one site sends to another.
const OF_SITE: &str = "site:";
/// Separates a cache from the mark of the host to which it sends the request.
const TO: char = '.';

/// How long a host that turned out to be this process is left out. Its name may lead elsewhere
/// later, or to several processes in turn.
const LEFT_OUT_FOR: Duration = Duration::from_secs(10 * 60);

/// The name of this process in chains.
static OURS: LazyLock<String> = LazyLock::new(|| format!("{:08x}", random()));

/// The marks of all hosts, and when a request to each arrived at this process last.
static ARRIVED: Mutex<BTreeMap<u32, Option<Instant>>> = Mutex::new(BTreeMap::new());

/// The mark of a host in chains. With it, the process recognises a request of its own, and that the
/// host is the process itself. It is random, because an upstream could have a host left out whose
/// mark it knows.
#[derive(Debug)]
pub(crate) struct HostMark(u32);

impl HostMark {
    pub(crate) fn new() -> Self {
        let mut arrived = ARRIVED.lock();
        let mark = std::iter::repeat_with(random)
            .find(|mark| !arrived.contains_key(mark))
            .unwrap_or_default();
        arrived.insert(mark, None);
        Self(mark)
    }

    /// Whether a request to the host arrived at this process lately.
    pub(crate) fn is_this_process(&self) -> bool {
        ARRIVED.lock().get(&self.0).copied().flatten().is_some_and(|at| at.elapsed() < LEFT_OUT_FOR)
    }
}

impl Drop for HostMark {
    fn drop(&mut self) {
        ARRIVED.lock().remove(&self.0);
    }
}

fn random() -> u32 {
    (RandomState::new().hash_one(0) >> 32) as u32
}

/// The caches on a request's way. This process is the last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheChain {
    caches: Arc<str>,
    /// The credentials of the client at the start of the chain, if they replace the cache's own.
    login: Option<UpstreamLogin>,
    is_for_copies: bool,
    /// Whether the client at the start of the chain runs the image.
    is_use: bool,
}

impl CacheChain {
    /// Returns the chain for requests on behalf of `request`, or `None` if `request` has passed
    /// this process before.
    pub fn after(request: &RequestId) -> Option<Self> {
        let request = request.to_string();
        let Some(before) = request.strip_prefix(START) else {
            return Some(Self { is_for_copies: false, ..Self::for_copies() });
        };
        // Only the last mark is kept: gateways replace long IDs, and circles would not be noticed.
        let processes: Vec<&str> =
            before.split(AND).map(|process| process.split(TO).next().unwrap_or_default()).collect();
        if processes.contains(&OURS.as_str()) {
            note_own_host(before);
            return None;
        }
        Some(Self {
            caches: format!("{START}{}{AND}{}", processes.join(AND), *OURS).into(),
            login: None,
            is_for_copies: false,
            is_use: false,
        })
    }

    /// Returns the chain of requests for copies, which no client waits for.
    pub fn for_copies() -> Self {
        Self {
            caches: format!("{START}{}", *OURS).into(),
            login: None,
            is_for_copies: true,
            is_use: false,
        }
    }

    /// Returns the chain of requests to another site, which responds to them without asking further
    /// sites.
    pub(crate) fn for_sites() -> Self {
        Self {
            caches: format!("{OF_SITE}{}", *OURS).into(),
            login: None,
            is_for_copies: false,
            is_use: false,
        }
    }

    /// Returns the chain of requests that use a client's credentials.
    pub(crate) fn with_login(&self, login: &UpstreamLogin) -> Self {
        Self { login: Some(login.clone()), ..self.clone() }
    }

    /// The client's credentials, if they replace the cache's own.
    pub(crate) fn login(&self) -> Option<&UpstreamLogin> {
        self.login.as_ref()
    }

    /// Whether no client waits for the response.
    pub fn is_for_copies(&self) -> bool {
        self.is_for_copies
    }

    /// Sets whether the client runs the image.
    pub fn with_use(self, is_use: bool) -> Self {
        Self { is_use, ..self }
    }

    /// Whether the client runs the image.
    pub(crate) fn is_use(&self) -> bool {
        self.is_use
    }

    /// Whether the request goes to another site, which is no upstream.
    pub(crate) fn is_for_sites(&self) -> bool {
        self.caches.starts_with(OF_SITE)
    }

    /// Returns until when the rest of a response may take that has begun to come. That of a copy
    /// may have waited long for its turn.
    pub(crate) fn deadline(&self, deadlines: RequestDeadlines) -> tokio::time::Instant {
        if self.is_for_copies { RequestDeadlines::scheduled().until } else { deadlines.until }
    }

    /// Returns the ID of a request to a host.
    pub(crate) fn towards(&self, host: &HostMark) -> String {
        format!("{}{TO}{:08x}", self.caches, host.0)
    }
}

/// Whether a request comes from another site.
pub fn is_request_of_site(request: &RequestId) -> bool {
    request.to_string().starts_with(OF_SITE)
}

/// Notes that a host is this process, if a request with this chain came from here without a detour.
fn note_own_host(cache_chain: &str) {
    let mark = cache_chain
        .rsplit(AND)
        .next()
        .and_then(|last| last.strip_prefix(OURS.as_str())?.strip_prefix(TO));
    let mark = mark.and_then(|mark| u32::from_str_radix(mark, 16).ok());
    if let Some(mark) = mark
        && let Some(arrived) = ARRIVED.lock().get_mut(&mark)
    {
        *arrived = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_that_comes_back_is_recognised() {
        let [host, other] = [HostMark::new(), HostMark::new()];
        let asked = CacheChain::after(&RequestId::new("a-client-s")).unwrap().towards(&host);
        let through_another = RequestId::new(&format!("{asked},0badcafe.7"));
        assert_eq!(CacheChain::after(&through_another), None);
        assert!(!host.is_this_process(), "it is a cache that asks this process");
        assert_eq!(CacheChain::after(&RequestId::new(&asked)), None);
        assert!(host.is_this_process() && !other.is_this_process());
        for another in ["0badcafe", "0badcafe.7"] {
            let cache_chain =
                CacheChain::after(&RequestId::new(&format!("through:{another}"))).unwrap();
            assert_eq!(
                cache_chain.towards(&other),
                format!("through:0badcafe,{}.{:08x}", *OURS, other.0)
            );
        }
    }
}
