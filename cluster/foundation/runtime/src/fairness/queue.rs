//! The order of waiters: self-clocked fair queuing between tenants, and again within each tenant.
//!
//! A queue's turn is due at a virtual time: that of its last turn or its arrival, plus the cost of
//! its first waiter. The earliest turn is next, and sets the clock. So an idle tenant saves up
//! nothing, and needs no state.

use std::collections::{BTreeMap, BTreeSet};

use super::flow::{FlowClass, FlowKey, RequestFlow};

/// The cost of one unit for a pull. It is large, so that dividing it by a weight loses little.
const UNIT_COST: u128 = 1 << 32;

type MemberKey = (FlowClass, FlowKey);

/// Identifies a waiter.
#[derive(Debug, Clone, Copy)]
pub(super) struct QueueTicket {
    pub(super) flow: RequestFlow,
    pub(super) units: usize,
    number: u64,
}

impl QueueTicket {
    fn member(&self) -> MemberKey {
        (self.flow.class, self.flow.member)
    }

    fn cost(&self, class: FlowClass) -> u128 {
        let cost = self.units.max(1) as u128 * u128::from(class.cost()) * UNIT_COST;
        cost / u128::from(self.flow.weight.max(1))
    }
}

/// Waiters in some order.
pub(super) trait WaiterQueue: Default {
    type Value;

    fn len(&self) -> usize;
    /// Returns the waiter whose turn is next.
    fn first(&self) -> Option<QueueTicket>;
    /// Returns the newest waiter of the longest queue.
    fn last_of_longest(&self) -> Option<QueueTicket>;
    fn insert(&mut self, ticket: QueueTicket, value: Self::Value);
    /// Removes a waiter. If it `is_served`, its flow has used a turn.
    fn remove(&mut self, ticket: &QueueTicket, is_served: bool) -> Option<Self::Value>;
}

/// The waiters of one flow, in the order of arrival.
type FlowWaiters<T> = BTreeMap<u64, (QueueTicket, T)>;

impl<T> WaiterQueue for FlowWaiters<T> {
    type Value = T;

    fn len(&self) -> usize {
        BTreeMap::len(self)
    }

    fn first(&self) -> Option<QueueTicket> {
        self.values().next().map(|(ticket, _)| *ticket)
    }

    fn last_of_longest(&self) -> Option<QueueTicket> {
        self.values().next_back().map(|(ticket, _)| *ticket)
    }

    fn insert(&mut self, ticket: QueueTicket, value: T) {
        BTreeMap::insert(self, ticket.number, (ticket, value));
    }

    fn remove(&mut self, ticket: &QueueTicket, _: bool) -> Option<T> {
        BTreeMap::remove(self, &ticket.number).map(|(_, value)| value)
    }
}

/// What separates the queues of one level.
pub(super) trait QueueKey: Copy + Ord {
    fn of(ticket: &QueueTicket) -> Self;

    /// Returns the class that counts on this level.
    fn class(flow: RequestFlow) -> FlowClass {
        flow.class
    }
}

impl QueueKey for FlowKey {
    fn of(ticket: &QueueTicket) -> Self {
        ticket.flow.tenant
    }

    /// A tenant's exempt work overtakes only its own.
    fn class(flow: RequestFlow) -> FlowClass {
        if flow.tenant == RequestFlow::EXEMPT.tenant {
            flow.class
        } else {
            flow.class.max(FlowClass::Pull)
        }
    }
}

impl QueueKey for MemberKey {
    fn of(ticket: &QueueTicket) -> Self {
        ticket.member()
    }
}

/// Queues that take turns.
pub(super) struct TurnQueues<K, Q> {
    queues: BTreeMap<K, ScheduledQueue<Q>>,
    turns: BTreeMap<QueueTurn, K>,
    lengths: BTreeSet<(usize, K)>,
    clock: u128,
    len: usize,
}

struct ScheduledQueue<Q> {
    waiters: Q,
    /// The virtual time of its last turn, or of its arrival.
    since: u128,
    turn: QueueTurn,
}

/// Of turns that are due together, those of new queues come first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct QueueTurn {
    due: u128,
    was_served: bool,
    number: u64,
}

impl<K, Q> Default for TurnQueues<K, Q> {
    fn default() -> Self {
        let (queues, turns, lengths) = Default::default();
        Self { queues, turns, lengths, clock: 0, len: 0 }
    }
}

impl<K: QueueKey, Q: WaiterQueue> TurnQueues<K, Q> {
    /// Returns the first waiter of each queue, in the order of their turns.
    pub(super) fn firsts(&self) -> impl Iterator<Item = QueueTicket> {
        self.turns.values().filter_map(|key| self.queues.get(key)?.waiters.first())
    }

    fn unschedule(&mut self, key: K) -> Option<ScheduledQueue<Q>> {
        let queue = self.queues.remove(&key)?;
        self.turns.remove(&queue.turn);
        self.lengths.remove(&(queue.waiters.len(), key));
        self.len -= queue.waiters.len();
        Some(queue)
    }

    fn schedule(&mut self, key: K, mut queue: ScheduledQueue<Q>) {
        let Some(first) = queue.waiters.first() else { return };
        queue.turn.due = match K::class(first.flow) {
            FlowClass::Exempt => 0,
            class => queue.since + first.cost(class),
        };
        queue.turn.number = first.number;
        self.turns.insert(queue.turn, key);
        self.lengths.insert((queue.waiters.len(), key));
        self.len += queue.waiters.len();
        self.queues.insert(key, queue);
    }
}

impl<K: QueueKey, Q: WaiterQueue> WaiterQueue for TurnQueues<K, Q> {
    type Value = Q::Value;

    fn len(&self) -> usize {
        self.len
    }

    fn first(&self) -> Option<QueueTicket> {
        self.firsts().next()
    }

    fn last_of_longest(&self) -> Option<QueueTicket> {
        let longest_first = self.lengths.iter().rev();
        longest_first
            .filter_map(|(_, key)| self.queues.get(key)?.waiters.last_of_longest())
            .find(|ticket| ticket.flow.class != FlowClass::Exempt)
    }

    fn insert(&mut self, ticket: QueueTicket, value: Q::Value) {
        let key = K::of(&ticket);
        let mut queue = self.unschedule(key).unwrap_or_else(|| ScheduledQueue {
            waiters: Q::default(),
            since: self.clock,
            turn: QueueTurn::default(),
        });
        queue.waiters.insert(ticket, value);
        self.schedule(key, queue);
    }

    fn remove(&mut self, ticket: &QueueTicket, is_served: bool) -> Option<Q::Value> {
        let key = K::of(ticket);
        let mut queue = self.unschedule(key)?;
        let value = queue.waiters.remove(ticket, is_served);
        if is_served && K::class(ticket.flow) != FlowClass::Exempt {
            // A waiter that is served early, from a reserve, must not move the clock past others.
            if self.turns.keys().next().is_none_or(|next| queue.turn < *next) {
                self.clock = self.clock.max(queue.turn.due);
            }
            queue.since = queue.turn.due;
            queue.turn.was_served = true;
        }
        self.schedule(key, queue);
        value
    }
}

/// All waiters for one resource.
pub(super) type FairQueue<T> = TurnQueues<FlowKey, TurnQueues<MemberKey, FlowWaiters<T>>>;

/// Numbers the tickets of one [`FairQueue`].
#[derive(Default)]
pub(super) struct TicketCounter(u64);

impl TicketCounter {
    pub(super) fn issue(&mut self, flow: RequestFlow, units: usize) -> QueueTicket {
        self.0 += 1;
        QueueTicket { flow, units, number: self.0 }
    }
}
