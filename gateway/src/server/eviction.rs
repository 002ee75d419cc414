//! Closes connections while there are more than slots, at the cost of the largest tenant.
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

/// How long a connection must have been idle. A client that is about to send a request would
/// otherwise lose it.
const IDLE_MIN: Duration = Duration::from_secs(1);
/// How long the client of a large tenant may read nothing.
const STALLED_MIN: Duration = Duration::from_secs(3);
/// Both times for a small tenant.
const SMALL_TENANT_UNUSED_MIN: Duration = Duration::from_secs(10);
/// A tenant is large if it has this many connections, and more than half as many as any other.
const LARGE_CONNECTIONS_MIN: usize = 32;
/// A round cuts at most one connection in this many.
const CONNECTIONS_PER_CUT: usize = 16;
/// It retires fewer, because their clients connect again.
const CONNECTIONS_PER_RETIREMENT: usize = 128;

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
    is_retiring: bool,
}

/// The decision of a round.
struct EvictionPlan {
    cut: Vec<EvictionCandidate>,
    /// These end with their next response.
    retired: Vec<EvictionCandidate>,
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

    /// Ends some connections, if there are suitable ones. `is_full` says that the server cannot
    /// accept another one.
    pub(super) fn make_room(&self, slots: usize, is_full: bool) {
        let mut open = self.0.lock();
        let candidates = open.iter().map(|(number, (activity, _))| EvictionCandidate {
            number: *number,
            tenant: activity.tenant(),
            usage: activity.usage(),
            is_retiring: activity.is_retiring(),
        });
        let EvictionPlan { cut, retired } = plan(candidates.collect(), slots, is_full);
        for (activity, _) in retired.iter().filter_map(|candidate| open.get(&candidate.number)) {
            activity.retire();
        }
        let tasks: Vec<_> = cut.iter().filter_map(|it| open.remove(&it.number)).collect();
        drop(open);
        tasks.iter().for_each(|(_, task)| task.abort());
        cut.iter().for_each(|candidate| EVICTED.add([candidate.usage.name()], 1));
    }
}

fn plan(mut candidates: Vec<EvictionCandidate>, slots: usize, is_full: bool) -> EvictionPlan {
    use ConnectionUse::{Busy, Idle, Silent, Stalled, Unidentified};
    // These hold no slot, and may only wait for the CPU.
    candidates.retain(|it| is_full || !matches!(it.usage, Silent(_) | Unidentified(_)));
    let (count, excess) = (candidates.len(), candidates.len().saturating_sub(slots));
    let mut tenants: HashMap<FlowKey, Vec<EvictionCandidate>> = HashMap::new();
    for candidate in candidates {
        tenants.entry(candidate.tenant).or_default().push(candidate);
    }
    let mut tenants: Vec<_> = tenants.into_values().collect();
    tenants.sort_unstable_by_key(|own| (Reverse(own.len()), own.first().map(|it| it.number)));
    let largest = tenants.first().map_or(0, Vec::len);
    let large = tenants
        .partition_point(|own| own.len() >= LARGE_CONNECTIONS_MIN && own.len() > largest / 2);
    let of_large: usize = tenants[..large].iter().map(Vec::len).sum();
    let ranked = tenants.concat();

    let mut cut = Vec::new();
    // If all tenants are small, an idle connection of any is the smallest loss.
    let small_idle_min = if large == 0 { IDLE_MIN } else { SMALL_TENANT_UNUSED_MIN };
    for (group, idle_min, stalled_min) in [
        (&ranked[..of_large], IDLE_MIN, STALLED_MIN),
        (&ranked[of_large..], small_idle_min, SMALL_TENANT_UNUSED_MIN),
    ] {
        let unused = group.iter().copied().filter(|it| match it.usage {
            Silent(time) | Idle(time) => time >= idle_min,
            Stalled(time) | Unidentified(time) => time >= stalled_min,
            Busy => false,
        });
        let (idle, stalled): (Vec<_>, Vec<_>) =
            unused.partition(|it| matches!(it.usage, Silent(_) | Idle(_)));
        cut.extend(idle.into_iter().chain(stalled));
    }
    let missing = excess.saturating_sub(cut.len());
    cut.truncate(excess.min(count.div_ceil(CONNECTIONS_PER_CUT)));

    // Small tenants are spared if large ones have enough connections to give up.
    let liable = if of_large >= excess { &ranked[..of_large] } else { &ranked[..] };
    let wanted = missing.min(count.div_ceil(CONNECTIONS_PER_RETIREMENT));
    let retired = liable.iter().filter(|it| !it.is_retiring).take(wanted).copied().collect();
    EvictionPlan { cut, retired }
}

#[cfg(test)]
mod tests {
    use super::{ConnectionUse::*, *};

    const LONG: Duration = Duration::from_secs(5);

    /// Returns the numbers that are cut and retired, for groups of a tenant, a count and a state.
    fn planned(
        groups: &[(u64, usize, ConnectionUse)],
        slots: usize,
        is_full: bool,
    ) -> [Vec<u64>; 2] {
        let all = groups.iter().flat_map(|&(tenant, count, usage)| vec![(tenant, usage); count]);
        let all = all.zip(0..).map(|((tenant, usage), number)| EvictionCandidate {
            number,
            tenant: FlowKey(tenant),
            usage,
            is_retiring: false,
        });
        let EvictionPlan { cut, retired } = plan(all.collect(), slots, is_full);
        [cut, retired].map(|list| list.iter().map(|it| it.number).collect())
    }

    #[test]
    fn the_largest_tenant_loses_idle_connections_first_and_then_stalled_ones() {
        let groups = [(1, 2, Idle(2 * LONG)), (2, 40, Stalled(LONG)), (2, 1, Idle(LONG))];
        assert_eq!(planned(&groups, 42, false), [vec![42], vec![]]);
        assert_eq!(planned(&groups, 41, false), [vec![42, 2], vec![]]);
        assert_eq!(planned(&[(1, 1, Idle(LONG)), (2, 2, Idle(LONG))], 2, false), [vec![1], vec![]]);
    }

    #[test]
    fn a_busy_connection_is_retired_and_never_cut() {
        let groups = [(1, 2, Busy), (2, 40, Busy), (3, 1, Idle(LONG)), (3, 1, Idle(2 * LONG))];
        assert_eq!(planned(&groups[..3], 20, true), [vec![], vec![2]]);
        assert_eq!(planned(&groups, 20, true), [vec![43], vec![2]]);
        let small = [(1, 9, Stalled(LONG)), (1, 9, Idle(Duration::ZERO)), (1, 9, Busy)];
        assert_eq!(planned(&small, 20, true), [vec![], vec![0]]);
    }

    #[test]
    fn handshakes_and_logins_are_cut_only_if_no_connection_can_be_accepted() {
        let groups = [(1, 40, Busy), (1, 1, Unidentified(LONG)), (1, 1, Silent(LONG))];
        assert!(planned(&groups, 40, false).iter().all(Vec::is_empty));
        assert_eq!(planned(&groups, 40, true), [vec![41, 40], vec![]]);
    }
}
