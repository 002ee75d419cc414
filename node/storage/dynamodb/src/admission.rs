//! Adaptive concurrency limit: allows only as many concurrent calls as DynamoDB serves in time.
//!
//! An overloaded service responds too late to all callers. They time out and retry, and its work is
//! wasted. So calls wait here first, which costs DynamoDB nothing. The limit follows the responses:
//! it grows by one for each round of quick responses, and shrinks by three tenths after a timeout
//! or a throttled call.
//!
//! Changes go before reads. A push reads first and then changes rows. If both waited in one queue,
//! all pushes of a crowd would be in progress all the time and end together, after their clients
//! have given up.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use crate::calls::DynamoOperation;

/// The limit at the start.
const LIMIT_FIRST: f64 = 32.0;
/// The lowest limit.
const LIMIT_MIN: f64 = 4.0;
/// The highest limit.
const LIMIT_MAX: f64 = 512.0;
/// The factor by which overload lowers the limit.
const DECREASE: f64 = 0.7;

/// The queue in which a call waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallPriority {
    /// Served before reads.
    Change,
    Read,
}

impl CallPriority {
    /// Returns the queue for calls of an operation.
    pub(crate) fn of(operation: DynamoOperation) -> Self {
        match operation {
            DynamoOperation::CreateTable
            | DynamoOperation::DeleteItem
            | DynamoOperation::TransactWriteItems
            | DynamoOperation::UpdateItem => Self::Change,
            DynamoOperation::BatchGetItem
            | DynamoOperation::DescribeTable
            | DynamoOperation::GetItem
            | DynamoOperation::Query
            | DynamoOperation::Scan => Self::Read,
        }
    }
}

/// The load of DynamoDB, as one call shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoadSignal {
    /// The call got a response.
    Answered,
    /// The call timed out or was throttled.
    TooMuch,
}

/// Admits calls. Clones share the limit.
#[derive(Debug, Clone)]
pub(crate) struct CallAdmission {
    state: Arc<Mutex<AdmissionState>>,
    /// Only responses that come within this time raise the limit.
    soon: Duration,
}

#[derive(Debug)]
struct AdmissionState {
    limit: f64,
    under_way: usize,
    /// When the limit was last lowered. Calls that began earlier do not lower it again.
    lowered: Instant,
    changes: VecDeque<oneshot::Sender<CallPermit>>,
    reads: VecDeque<oneshot::Sender<CallPermit>>,
}

/// A permit for one call, until it is dropped.
#[derive(Debug)]
pub(crate) struct CallPermit {
    state: Arc<Mutex<AdmissionState>>,
    taken: bool,
}

impl CallAdmission {
    /// Creates the limit. Responds within `soon` raise it.
    pub(crate) fn new(soon: Duration) -> Self {
        let (changes, reads) = Default::default();
        let state = AdmissionState {
            limit: LIMIT_FIRST,
            under_way: 0,
            lowered: Instant::now(),
            changes,
            reads,
        };
        Self { state: Arc::new(Mutex::new(state)), soon }
    }

    /// Waits until a call may start. Returns `None` if that is not before `deadline`.
    pub(crate) async fn enter(&self, rank: CallPriority, deadline: Instant) -> Option<CallPermit> {
        let (called, turn) = oneshot::channel();
        lock(&self.state).queue(rank).push_back(called);
        let_in(&self.state);
        timeout_at(deadline, turn).await.ok()?.ok()
    }

    /// Adjusts the limit after a call that began at `begun`.
    pub(crate) fn learn(&self, begun: Instant, sign: LoadSignal) {
        lock(&self.state).learn(begun, sign, self.soon);
    }
}

impl AdmissionState {
    fn queue(&mut self, rank: CallPriority) -> &mut VecDeque<oneshot::Sender<CallPermit>> {
        match rank {
            CallPriority::Change => &mut self.changes,
            CallPriority::Read => &mut self.reads,
        }
    }

    fn is_full(&self) -> bool {
        self.under_way as f64 + 1.0 > self.limit
    }

    fn learn(&mut self, begun: Instant, sign: LoadSignal, soon: Duration) {
        match sign {
            // The limit is only raised when it is reached.
            LoadSignal::Answered if self.is_full() && begun.elapsed() <= soon => {
                self.limit = (self.limit + 1.0 / self.limit).min(LIMIT_MAX)
            }
            LoadSignal::TooMuch if begun >= self.lowered => {
                self.limit = (self.limit * DECREASE).max(LIMIT_MIN);
                self.lowered = Instant::now();
            }
            _ => {}
        }
    }
}

/// Admits the next waiting calls, and skips callers that have given up.
fn let_in(state: &Arc<Mutex<AdmissionState>>) {
    loop {
        let next = {
            let mut state = lock(state);
            if state.is_full() {
                return;
            }
            let Some(next) = state.changes.pop_front().or_else(|| state.reads.pop_front()) else {
                return;
            };
            state.under_way += 1;
            next
        };
        if let Err(mut permit) = next.send(CallPermit { state: state.clone(), taken: true }) {
            // The permit must not release itself here: its `drop` would admit the next call from
            // within this one, and so on, as deep as there are callers that gave up.
            permit.taken = false;
            lock(state).under_way -= 1;
        }
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        if self.taken {
            lock(&self.state).under_way -= 1;
            let_in(&self.state);
        }
    }
}

fn lock(state: &Mutex<AdmissionState>) -> MutexGuard<'_, AdmissionState> {
    // The state stays consistent, because no code panics in the middle of a change.
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::join_all};

    use super::*;

    const SOON: Duration = Duration::from_secs(1);

    fn later() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    fn limit(admission: &CallAdmission) -> f64 {
        lock(&admission.state).limit
    }

    async fn enter_all(admission: &CallAdmission, count: usize) -> Vec<CallPermit> {
        join_all((0..count).map(|_| admission.enter(CallPriority::Read, later())))
            .await
            .into_iter()
            .map(Option::unwrap)
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn admission_times_out_when_no_permit_is_available() {
        let admission = CallAdmission::new(SOON);
        let permits = enter_all(&admission, LIMIT_FIRST as usize).await;
        assert!(admission.enter(CallPriority::Change, Instant::now() + SOON).await.is_none());
        drop(permits);
        assert!(admission.enter(CallPriority::Change, Instant::now() + SOON).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn changes_come_before_reads_and_who_went_away_is_passed_over() {
        let admission = CallAdmission::new(SOON);
        let mut permits = enter_all(&admission, LIMIT_FIRST as usize).await;
        let mut read = Box::pin(admission.enter(CallPriority::Read, later()));
        let mut gone = Box::pin(admission.enter(CallPriority::Change, later()));
        let mut change = Box::pin(admission.enter(CallPriority::Change, later()));
        assert!(
            [&mut read, &mut gone, &mut change]
                .into_iter()
                .all(|waiting| waiting.now_or_never().is_none())
        );
        drop(gone);
        permits.pop();
        assert!((&mut read).now_or_never().is_none());
        let changing = change.now_or_never().unwrap();
        drop(changing);
        assert!(read.now_or_never().unwrap().is_some());
        drop(permits);
        assert_eq!(lock(&admission.state).under_way, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn however_many_have_gone_the_next_is_called() {
        let admission = CallAdmission::new(SOON);
        let permits = enter_all(&admission, LIMIT_FIRST as usize).await;
        for _ in 0..100_000 {
            assert!(admission.enter(CallPriority::Read, later()).now_or_never().is_none());
        }
        let waiting = admission.enter(CallPriority::Read, later());
        let (entered, ()) = tokio::join!(waiting, async { drop(permits) });
        assert!(entered.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn fewer_are_let_in_after_one_that_is_not_answered_and_more_after_many_that_are() {
        let admission = CallAdmission::new(SOON);
        let learn = async |taking, sign| {
            let begun = Instant::now();
            tokio::time::advance(taking).await;
            admission.learn(begun, sign);
        };
        let crowd = enter_all(&admission, LIMIT_FIRST as usize).await;
        let begun = Instant::now();
        tokio::time::advance(SOON).await;
        // One overload makes many calls fail, and lowers the limit once.
        crowd.iter().for_each(|_| admission.learn(begun, LoadSignal::TooMuch));
        assert_eq!(limit(&admission), LIMIT_FIRST * DECREASE);
        drop(crowd);
        for _ in 0..20 {
            learn(SOON, LoadSignal::TooMuch).await;
        }
        assert_eq!(limit(&admission), LIMIT_MIN);

        // The limit stays the same while it is not reached, and while responses are slow.
        learn(SOON, LoadSignal::Answered).await;
        assert_eq!(limit(&admission), LIMIT_MIN);
        let _crowd = enter_all(&admission, LIMIT_MIN as usize).await;
        for (taking, expected) in [(2 * SOON, LIMIT_MIN), (SOON, LIMIT_MIN + 1.0 / LIMIT_MIN)] {
            learn(taking, LoadSignal::Answered).await;
            assert_eq!(limit(&admission), expected);
        }
    }
}
