//! Makes room for a new connection when all slots are taken, at the cost of the largest tenant.
//! Requests never take this lock: they only record their times and tenant.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use zot_metrics::Counters;
use zot_runtime::fairness::FlowKey;

use super::activity::{ConnectionActivity, ConnectionUse};

/// How long a connection must have been unused. A client that is about to send a request would
/// otherwise lose it.
const UNUSED_MIN: Duration = Duration::from_secs(1);
/// How long the client of a large tenant, and that of any other, may read nothing.
const LARGE_STALLED_MIN: Duration = Duration::from_secs(3);
const STALLED_MIN: Duration = Duration::from_secs(10);
/// How long new connections wait before busy ones of a large tenant are cut.
const CROWDED_MAX: Duration = Duration::from_secs(5);
/// A tenant is large if it has this many connections, and more than half as many as any other.
const LARGE_CONNECTIONS_MIN: usize = 32;
/// A round examines all connections, so it evicts one in this many.
const CONNECTIONS_PER_EVICTION: usize = 128;

static EVICTED: Counters<1> = Counters::new(
    "zot_http_connections_evicted_total",
    "Connections that were closed to make room for new ones.",
    ["state"],
);

/// The open connections of a server, in the order in which they were accepted.
#[derive(Default)]
pub(super) struct OpenConnections(Mutex<BTreeMap<u64, (Arc<ConnectionActivity>, AbortHandle)>>);

/// A connection, as a round sees it.
#[derive(Clone, Copy)]
struct EvictionCandidate {
    number: u64,
    tenant: FlowKey,
    usage: ConnectionUse,
    /// Whether it transfers a body.
    is_moving: bool,
}

/// The decision of a round.
#[derive(Default)]
struct EvictionPlan {
    cut: Vec<EvictionCandidate>,
    /// These end after their requests in progress.
    drained: Vec<EvictionCandidate>,
}

/// Removes a connection when its task ends.
struct ConnectionEntry(Arc<OpenConnections>, u64);

impl Drop for ConnectionEntry {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

impl OpenConnections {
    /// Runs the task of a connection. Later connections have higher numbers.
    pub(super) fn spawn(
        self: &Arc<Self>,
        number: u64,
        activity: Arc<ConnectionActivity>,
        serve: impl Future<Output = ()> + Send + 'static,
    ) {
        let (connections, serve) = (Arc::clone(self), Box::pin(serve));
        // The task cannot remove its entry before that is there.
        let mut open = self.0.lock();
        let task = tokio::spawn(async move {
            let _entry = ConnectionEntry(connections, number);
            serve.await;
        });
        open.insert(number, (activity, task.abort_handle()));
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Ends some connections, if there are suitable ones. New ones have waited for `crowded`.
    pub(super) fn make_room(&self, crowded: Duration) {
        let mut open = self.0.lock();
        let candidates = open.iter().map(|(number, (activity, _))| EvictionCandidate {
            number: *number,
            tenant: activity.tenant(),
            usage: activity.usage(),
            is_moving: activity.has_moved_within(LARGE_STALLED_MIN),
        });
        let EvictionPlan { cut, drained } = plan(candidates.collect(), crowded);
        for (activity, _) in drained.iter().filter_map(|candidate| open.get(&candidate.number)) {
            activity.end();
        }
        let tasks: Vec<_> = cut.iter().filter_map(|it| open.remove(&it.number)).collect();
        drop(open);
        tasks.iter().for_each(|(_, task)| task.abort());
        cut.iter().for_each(|candidate| EVICTED.add([candidate.usage.name()], 1));
    }
}

fn plan(candidates: Vec<EvictionCandidate>, crowded: Duration) -> EvictionPlan {
    let wanted = candidates.len().div_ceil(CONNECTIONS_PER_EVICTION);
    let mut tenants: HashMap<FlowKey, Vec<EvictionCandidate>> = HashMap::new();
    for candidate in candidates {
        tenants.entry(candidate.tenant).or_default().push(candidate);
    }
    let mut tenants: Vec<_> = tenants.into_values().collect();
    tenants.sort_unstable_by_key(|own| (Reverse(own.len()), own.first().map(|it| it.number)));
    let largest = tenants.first().map_or(0, Vec::len);
    let large = tenants
        .partition_point(|own| own.len() >= LARGE_CONNECTIONS_MIN && own.len() > largest / 2);
    // While there are large tenants, the others lose nothing.
    let (liable, stalled_min) = if large > 0 {
        (&tenants[..large], LARGE_STALLED_MIN)
    } else {
        (&tenants[..], STALLED_MIN)
    };
    let liable = || liable.iter().flatten().copied();
    let idle = liable().filter(|it| matches!(it.usage, ConnectionUse::Idle(t) if t >= UNUSED_MIN));
    let mut cut: Vec<_> = idle.take(wanted).collect();
    if cut.is_empty() {
        let is_stalled = |usage| matches!(usage, ConnectionUse::Stalled(t) if t >= stalled_min);
        cut.extend(liable().filter(|it| is_stalled(it.usage)).take(wanted));
    }
    if !cut.is_empty() {
        return EvictionPlan { cut, ..EvictionPlan::default() };
    }
    if large > 0 && crowded >= CROWDED_MAX {
        // An idle connection of anybody is a smaller loss than a request.
        let others = tenants[large..].iter().flatten();
        let is_idle = |usage| matches!(usage, ConnectionUse::Idle(t) if t >= UNUSED_MIN);
        cut.extend(others.filter(|it| is_idle(it.usage)).take(wanted));
        // Transfers end, and so make room by themselves.
        let moving = tenants[0].iter().filter(|it| it.is_moving).count();
        if cut.is_empty() && moving < largest / 8 {
            // The newest ones have cost the least.
            cut.extend(
                tenants[0].iter().rev().filter(|it| !it.is_moving).take(wanted.min(largest / 8)),
            );
        }
    }
    let drained = liable().filter(|it| it.usage == ConnectionUse::Busy).take(wanted).collect();
    EvictionPlan { cut, drained }
}

#[cfg(test)]
mod tests {
    use super::{ConnectionUse::*, *};

    const MOVING: ConnectionUse = Stalled(Duration::ZERO);
    const LONG: Duration = Duration::from_secs(5);

    /// Returns the numbers that are cut and drained, for groups of a tenant, a count and a state.
    fn planned(groups: &[(u64, usize, ConnectionUse)], crowded: Duration) -> [Vec<u64>; 2] {
        let all = groups.iter().flat_map(|&(tenant, count, usage)| vec![(tenant, usage); count]);
        let all = all.zip(0..).map(|((tenant, usage), number)| EvictionCandidate {
            number,
            tenant: FlowKey(tenant),
            usage,
            is_moving: usage == MOVING,
        });
        let EvictionPlan { cut, drained } = plan(all.collect(), crowded);
        [cut, drained].map(|list| list.iter().map(|it| it.number).collect())
    }

    #[test]
    fn the_largest_tenant_loses_idle_connections_first_and_then_stalled_ones() {
        let groups = [(1, 2, Idle(LONG)), (2, 40, Stalled(LONG)), (2, 1, Idle(LONG))];
        assert_eq!(planned(&groups, Duration::ZERO), [vec![42], vec![]]);
        assert_eq!(planned(&groups[..2], Duration::ZERO), [vec![2], vec![]]);
        assert_eq!(planned(&[(1, 1, Idle(LONG)), (2, 2, Idle(LONG))], LONG), [vec![1], vec![]]);
    }

    #[test]
    fn a_request_is_cut_only_as_the_last_resort_and_only_of_a_large_tenant() {
        let groups = [(1, 2, Busy), (2, 40, Busy), (3, 1, Idle(LONG))];
        assert_eq!(planned(&groups, Duration::ZERO), [vec![], vec![2]]);
        assert_eq!(planned(&groups, LONG), [vec![42], vec![2]]);
        assert_eq!(planned(&groups[..2], LONG), [vec![41], vec![2]]);
        assert_eq!(planned(&[(1, 40, Busy), (1, 1, MOVING)], LONG), [vec![39], vec![0]]);
        assert_eq!(planned(&[(1, 40, Busy), (1, 9, MOVING)], LONG), [vec![], vec![0]]);
        let small = [(1, 9, Stalled(LONG)), (1, 9, Idle(Duration::ZERO)), (1, 9, Busy)];
        assert_eq!(planned(&small, LONG), [vec![], vec![18]]);
    }
}
