//! Tests of the order of turns, and of the semaphore around it.

use std::time::Duration;

use futures::{FutureExt as _, future::BoxFuture};
use proptest::{collection::vec, prelude::*, sample::select};
use tokio::{
    task::yield_now,
    time::{Instant, advance},
};

use super::{
    queue::{FairQueue, TicketCounter, WaiterQueue as _},
    *,
};
use crate::tasks::{
    BackgroundTasks, BatchCaller, DeduplicatedTasks, SharedCalls, spawn, spawn_admitted,
};

const NOISY: RequestFlow = tenant(0);
const QUIET: RequestFlow = tenant(1);
const CLASSES: &[FlowClass] =
    &[FlowClass::Pull, FlowClass::Push, FlowClass::List, FlowClass::Background];

type Waiter<'a> = BoxFuture<'a, Result<FairPermit, QueueFull>>;

const fn tenant(number: usize) -> RequestFlow {
    RequestFlow::of_tenant(FlowKey(100 + number as u64))
}

/// Returns a semaphore of which the noisy tenant has taken all that it can.
fn exhausted(limits: FairLimits) -> (FairSemaphore, Vec<FairPermit>) {
    let semaphore = FairSemaphore::new("test", limits);
    let permits = std::iter::from_fn(|| semaphore.try_acquire_for(NOISY, 1)).collect();
    (semaphore, permits)
}

fn waiter(semaphore: &FairSemaphore, flow: RequestFlow) -> Waiter<'_> {
    let mut waiter = semaphore.acquire_for(flow, 1).boxed();
    assert!((&mut waiter).now_or_never().is_none());
    waiter
}

/// Returns the indexes of flows that arrive together, in the order of their turns.
fn order(flows: &[RequestFlow]) -> Vec<usize> {
    let (mut queue, mut tickets) = (FairQueue::default(), TicketCounter::default());
    flows.iter().enumerate().for_each(|(at, flow)| queue.insert(tickets.issue(*flow, 1), at));
    std::iter::from_fn(|| queue.remove(&queue.first()?, true)).collect()
}

async fn settle() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

proptest! {
    /// The bound of self-clocked fair queuing: while two tenants wait, their weighted service
    /// differs by at most one largest turn of each, however many members and waiters they have.
    #[test]
    fn waiting_tenants_get_service_in_proportion_to_their_weights(
        tenants in vec((1..20u16, select(CLASSES)), 4),
        steps in vec((0..7usize, 0..5u64, 1..=3usize), 0..400),
    ) {
        let (mut queue, mut tickets) = (FairQueue::default(), TicketCounter::default());
        let cost = |at: usize, units: usize| units as f64 * f64::from(tenants[at].1.cost()) / f64::from(tenants[at].0);
        let (mut waiting, mut leads) = ([0; 4], [[0.0f64; 4]; 4]);
        for (at, member, units) in steps {
            if let Some(&(weight, class)) = tenants.get(at) {
                let flow = RequestFlow { member: FlowKey(member), class, weight, ..tenant(at) };
                queue.insert(tickets.issue(flow, units), at);
                waiting[at] += 1;
            } else if let Some(ticket) = queue.first() {
                let at = queue.remove(&ticket, true).unwrap();
                let served = cost(at, ticket.units);
                waiting[at] -= 1;
                for other in (0..4).filter(|other| *other != at && waiting[*other] > 0) {
                    leads[at][other] += served;
                    leads[other][at] -= served;
                    prop_assert!(leads[at][other] <= cost(at, 3) + cost(other, 3) + 1e-6);
                    if waiting[at] == 0 {
                        (leads[at][other], leads[other][at]) = (0.0, 0.0);
                    }
                }
            }
            prop_assert_eq!(queue.len(), waiting.iter().sum::<usize>());
        }
    }

    #[test]
    fn no_unit_is_lost_or_left_idle_whatever_is_cancelled(steps in vec((0..6u8, 0..64usize), 0..200)) {
        let semaphore = FairSemaphore::new("test", FairLimits::new(6).reserving(2).queuing(8));
        let (mut waiters, mut permits) = (Vec::<Waiter<'_>>::new(), Vec::new());
        for (step, number) in steps {
            match step {
                0 if !permits.is_empty() => drop(permits.remove(number % permits.len())),
                1 if !waiters.is_empty() => drop(waiters.remove(number % waiters.len())),
                _ => {
                    waiters.push(semaphore.acquire_for(tenant(number % 5), 1 + number % 2).boxed());
                    waiters.retain_mut(|it| it.now_or_never().map(|got| permits.extend(got)).is_none());
                }
            }
            prop_assert!(permits.iter().map(FairPermit::units).sum::<usize>() <= 6);
            prop_assert!(semaphore.waiting() <= 8);
prop_assert!(semaphore.waiting() == 0 || semaphore.used() >= 3);
        }
        drop((permits, waiters));
        prop_assert_eq!((semaphore.used(), semaphore.waiting()), (0, 0));
    }
}

#[test]
fn classes_and_members_take_turns_and_none_starves() {
    for other in [NOISY, QUIET] {
        let mut flows =
            vec![other.with_class(FlowClass::Background), other.with_class(FlowClass::Push)];
        flows.extend([NOISY; 20]);
        flows.extend([RequestFlow { member: FlowKey(9), ..NOISY }, RequestFlow::EXEMPT]);
        let order = order(&flows);
        let turns = [23, 2, 22, 1, 0].map(|at| order.iter().position(|it| *it == at).unwrap());
        let [exempt, pull, member, push, job] = turns;
        assert!(exempt == 0 && pull == 1 && member <= 3 && push <= 3, "{order:?}");
        assert!((8..14).contains(&job), "{order:?}");
    }
}

#[test]
fn a_tenants_exempt_work_overtakes_only_its_own() {
    let urgent = NOISY.with_class(FlowClass::Exempt);
    assert_eq!(order(&[NOISY, urgent, urgent, QUIET, RequestFlow::EXEMPT]), [4, 1, 3, 2, 0]);
}

#[test]
fn a_quiet_tenant_gets_the_next_free_unit() {
    let (semaphore, mut permits) = exhausted(FairLimits::new(2));
    let _backlog = [NOISY; 50].map(|flow| waiter(&semaphore, flow));
    permits.pop();
    let quiet = waiter(&semaphore, QUIET);
    permits.pop();
    assert!(quiet.now_or_never().unwrap().is_ok());
}

#[test]
fn rejection_hits_the_newest_of_the_longest_queue_and_never_exempt_work() {
    let (semaphore, _permits) = exhausted(FairLimits::new(1).queuing(6));
    let _exempt = [RequestFlow::EXEMPT; 3].map(|flow| waiter(&semaphore, flow));
    let mut waiters = [NOISY, NOISY, QUIET, tenant(2)].map(|flow| waiter(&semaphore, flow));
    let rejected = waiters.each_mut().map(|it| matches!(it.now_or_never(), Some(Err(_))));
    assert_eq!(rejected, [false, true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn the_reserve_is_for_small_tenants_unless_it_is_lent_to_a_lone_one() {
    let limits = FairLimits::new(8).reserving(2);
    let (semaphore, permits) = exhausted(limits);
    assert!(permits.len() == 6 && semaphore.try_acquire_for(QUIET, 1).is_some());

    let (semaphore, mut permits) = exhausted(limits.lending_reserve());
    assert_eq!(permits.len(), 8);
    permits.pop();
    assert!(semaphore.try_acquire_for(QUIET, 1).is_some());
    assert!(semaphore.try_acquire_for(NOISY, 1).is_none());
    advance(Duration::from_secs(2)).await;
    assert!(semaphore.try_acquire_for(NOISY, 1).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_shared_task_takes_the_turn_of_a_tenant_that_joins_it() {
    let (semaphore, mut permits) = exhausted(FairLimits::new(2));
    let _backlog = [NOISY; 50].map(|flow| waiter(&semaphore, flow));
    let (tasks, shared) =
        (DeduplicatedTasks::new("test", BackgroundTasks::new()), semaphore.clone());
    let work = async { spawn(async move { shared.acquire().await.is_ok() }).await.unwrap() };
    let task = NOISY.sync_scope(|| tasks.begin((), work));
    permits.pop();
    settle().await;
    QUIET.sync_scope(|| tasks.begin((), async { false }));
    settle().await;
    permits.pop();
    settle().await;
    assert_eq!(task.result().now_or_never(), Some(Some(true)));
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_several_tenants_waits_in_none_of_their_queues() {
    let calls = SharedCalls::new(|()| None);
    let call = |_| yield_now().map(|()| Ok(RequestFlow::current().tenant)).boxed();
    let read = |flow: RequestFlow| flow.scope(calls.run(&0, BatchCaller::FirstRead, &call));
    let (_, own, _) = futures::join!(read(QUIET), read(NOISY), read(NOISY));
    assert_eq!(own, Ok(NOISY.tenant));
    let (_, _, mixed) = futures::join!(read(NOISY), read(NOISY), read(QUIET));
    assert!(mixed != own && mixed != Ok(QUIET.tenant));
}

#[tokio::test(start_paused = true)]
async fn admitted_work_outlives_its_caller_and_waiting_work_does_not() {
    let semaphore = FairSemaphore::new("test", FairLimits::new(1));
    let callers = [semaphore.clone(), semaphore.clone()].map(|it| {
        spawn_admitted(async move { it.acquire().await }, async |_permit| {
            std::future::pending::<()>().await
        })
    });
    settle().await;
    assert_eq!((semaphore.used(), semaphore.waiting()), (1, 1));
    drop(callers);
    settle().await;
    assert_eq!((semaphore.used(), semaphore.waiting()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn the_limit_falls_once_for_each_overload_and_grows_with_timely_responses() {
    let range = LimitRange { calls_min: 4, calls_first: 32, calls_max: 40, calls_reserved: 0 };
    let limit = AdaptiveLimit::new("test", range);
    let crowd = async |signal| {
        let begun = Instant::now();
        settle().await;
        (0..1000).for_each(|_| limit.record(begun, signal));
        limit.semaphore().capacity()
    };
    for expected in [22, 15, 10, 7, 5, 4, 4] {
        assert_eq!(crowd(LoadSignal::Overloaded).await, expected);
    }
    assert_eq!(crowd(LoadSignal::Timely).await, 32, "it is not reached");
    let _all = limit.semaphore().try_acquire_for(NOISY, 50).unwrap();
    assert_eq!(crowd(LoadSignal::Timely).await, 40);
}

#[test]
fn an_ipv6_network_is_one_tenant() {
    let key = |text: &str| FlowKey::of_address(text.parse().unwrap());
    assert_eq!(key("2001:db8::1"), key("2001:db8::ffff:2"));
    assert_ne!(key("2001:db8::1"), key("2001:db8:0:1::1"));
    assert_eq!(key("::ffff:192.0.2.1"), key("192.0.2.1"));
    assert_ne!(key("::ffff:192.0.2.1"), key("::ffff:192.0.2.2"));
}
