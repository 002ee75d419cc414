//! Finds the clients whose requests took the most time recently, in bounded memory.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    mem,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use zot_metrics::{Gauges, before_each_scrape};
use zot_pages::{ConsumerKind, ConsumerUsage, TopConsumer};
use zot_runtime::fairness::{FlowKey, client_network};

use super::RequestTenant;
use crate::http::metrics::{PARTS, own_part};

/// Usage is that of the current period and of the one before.
const PERIOD_SECONDS: u64 = 60;
/// The most clients that a thread counts in a period. The smaller half then makes room.
const COUNTED_MAX: usize = 512;
/// The consumers of each kind that are reported.
const REPORTED_MAX: usize = 10;
/// Longer names are truncated.
const NAME_CHARS_MAX: usize = 128;

static REQUESTS: Gauges<2> = Gauges::new(
    "zot_top_consumer_requests",
    "Requests of the top consumers in the last one to two minutes, by kind: project, identity, address.",
    ["kind", "name"],
);
static SECONDS: Gauges<2> = Gauges::new(
    "zot_top_consumer_wait_seconds",
    "Total time that these requests waited for their responses to begin.",
    ["kind", "name"],
);

/// The recent usage of a gateway. Each thread counts on a part of its own.
pub(crate) struct RecentConsumers {
    started: Instant,
    parts: [Mutex<CountedPeriods>; PARTS],
}

/// Aligned, so that threads share no cache line.
#[derive(Default)]
#[repr(align(128))]
struct CountedPeriods {
    number: u64,
    current: BTreeMap<FlowKey, CountedClient>,
    previous: BTreeMap<FlowKey, CountedClient>,
}

struct CountedClient {
    user: Option<String>,
    project: Option<String>,
    address: IpAddr,
    usage: ConsumerUsage,
}

/// A request at its end.
pub(in crate::http) struct ConsumerRequest<'a> {
    pub(crate) tenant: RequestTenant,
    pub(crate) user: Option<&'a str>,
    pub(crate) address: IpAddr,
    pub(crate) waited: Duration,
    pub(crate) sent_bytes: u64,
}

impl RecentConsumers {
    pub(in crate::http) fn new(has_metrics: bool) -> Arc<Self> {
        let consumers = Arc::new(Self { started: Instant::now(), parts: Default::default() });
        if has_metrics {
            let measured = Arc::downgrade(&consumers);
            before_each_scrape(move || measured.upgrade().iter().for_each(|it| it.set_metrics()));
        }
        consumers
    }

    pub(in crate::http) fn count(&self, request: &ConsumerRequest<'_>, now: Instant) {
        let ConsumerRequest { tenant, user, address, waited, sent_bytes } = *request;
        let mut part = self.parts[own_part()].lock();
        part.advance(self.period(now));
        if part.current.len() >= COUNTED_MAX {
            let mut clients = Vec::from_iter(mem::take(&mut part.current));
            clients.select_nth_unstable_by_key(COUNTED_MAX / 2, |(_, it)| Reverse(it.usage.waited));
            part.current = clients.into_iter().take(COUNTED_MAX / 2).collect();
        }
        let client = part.current.entry(tenant.consumer).or_insert_with(|| CountedClient {
            user: user.map(|name| name.chars().take(NAME_CHARS_MAX).collect()),
            project: user.and_then(|name| tenant.project(name)).map(str::to_owned),
            address,
            usage: ConsumerUsage::default(),
        });
        client.usage += ConsumerUsage { requests: 1, waited, sent_bytes };
    }

    /// Returns the top consumers of each kind, the largest first.
    pub(crate) fn top(&self, now: Instant) -> Vec<TopConsumer> {
        let mut sums = BTreeMap::<_, ConsumerUsage>::new();
        for part in &self.parts {
            let mut part = part.lock();
            part.advance(self.period(now));
            for client in part.current.values().chain(part.previous.values()) {
                let own = match &client.user {
                    Some(name) => (ConsumerKind::Identity, name.clone()),
                    None => (ConsumerKind::Address, client_network(client.address).to_string()),
                };
                let project = client.project.clone().map(|name| (ConsumerKind::Project, name));
                for key in project.into_iter().chain([own]) {
                    *sums.entry(key).or_default() += client.usage;
                }
            }
        }
        let mut top: Vec<_> = sums
            .into_iter()
            .map(|((kind, name), usage)| TopConsumer { kind, name, usage })
            .collect();
        top.sort_by_key(|consumer| Reverse(consumer.usage.waited));
        let mut ranks = BTreeMap::new();
        top.retain(|it| {
            *ranks.entry(it.kind).and_modify(|rank| *rank += 1).or_insert(1) <= REPORTED_MAX
        });
        top
    }

    fn period(&self, now: Instant) -> u64 {
        now.duration_since(self.started).as_secs() / PERIOD_SECONDS
    }

    fn set_metrics(&self) {
        let top = self.top(Instant::now());
        REQUESTS.clear();
        SECONDS.clear();
        for TopConsumer { kind, name, usage } in top {
            REQUESTS.set([kind.name(), &name], usage.requests as f64);
            SECONDS.set([kind.name(), &name], usage.waited.as_secs_f64());
        }
    }
}

impl CountedPeriods {
    fn advance(&mut self, number: u64) {
        if number > self.number {
            self.previous = mem::take(&mut self.current);
            if number > self.number + 1 {
                self.previous.clear();
            }
            self.number = number;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn the_largest_of_many_clients_is_reported_for_two_periods() {
        let (consumers, waited) = (RecentConsumers::new(false), Duration::from_millis(1));
        let after = |periods| consumers.started + Duration::from_secs(periods * PERIOD_SECONDS);
        for number in 0..10_000 {
            let address = Ipv4Addr::from_bits(if number % 10 == 0 { 0 } else { number }).into();
            let tenant = RequestTenant::unverified(address);
            consumers.count(
                &ConsumerRequest { tenant, user: None, address, waited, sent_bytes: 0 },
                after(0),
            );
        }
        assert!(consumers.parts.iter().all(|part| part.lock().current.len() <= COUNTED_MAX));
        let top = consumers.top(after(1));
        assert_eq!((top.len(), &*top[0].name, top[0].usage.requests), (10, "0.0.0.0", 1000));
        assert!(consumers.top(after(2)).is_empty());
    }
}
