//! Allows only as many concurrent calls as DynamoDB serves in time.
//!
//! Tenants take turns, and each tenant's changes go before its reads. A push reads first and
//! then changes rows. If both waited in one queue, all pushes of a crowd would be in progress all
//! the time and end together, after their clients have given up.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, timeout_at};
use zot_runtime::fairness::{
    AdaptiveLimit, FairPermit, FlowClass, LimitRange, LoadSignal, RequestFlow,
};

use crate::calls::DynamoOperation;

const RANGE: LimitRange =
    LimitRange { calls_min: 4, calls_first: 32, calls_max: 512, calls_reserved: 0 };

/// Admits calls. Clones share the limit.
#[derive(Debug, Clone)]
pub(crate) struct CallAdmission {
    limit: Arc<AdaptiveLimit>,
    /// Only responses that come within this time raise the limit.
    soon: Duration,
}

impl CallAdmission {
    /// Creates the limit. Responses within `soon` raise it.
    pub(crate) fn new(soon: Duration) -> Self {
        Self { limit: Arc::new(AdaptiveLimit::new("database", RANGE)), soon }
    }

    /// Waits until a call may start. Returns `None` if that is not before `deadline`.
    pub(crate) async fn enter(
        &self,
        operation: DynamoOperation,
        deadline: Instant,
    ) -> Option<FairPermit> {
        let flow = match operation {
            DynamoOperation::CreateTable
            | DynamoOperation::DeleteItem
            | DynamoOperation::TransactWriteItems
            | DynamoOperation::UpdateItem => RequestFlow::current().with_class(FlowClass::Exempt),
            DynamoOperation::BatchGetItem
            | DynamoOperation::DescribeTable
            | DynamoOperation::GetItem
            | DynamoOperation::Query
            | DynamoOperation::Scan => RequestFlow::current(),
        };
        timeout_at(deadline, self.limit.semaphore().acquire_for(flow, 1)).await.ok()?.ok()
    }

    /// Records the response to a call that began at `begun`.
    pub(crate) fn record_response(&self, begun: Instant) {
        if begun.elapsed() <= self.soon {
            self.limit.record(begun, LoadSignal::Timely);
        }
    }

    /// Records that a call timed out or was throttled.
    pub(crate) fn record_overload(&self, begun: Instant) {
        self.limit.record(begun, LoadSignal::Overloaded);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use DynamoOperation::{GetItem, UpdateItem};

    const SOON: Duration = Duration::from_secs(1);

    fn full() -> (CallAdmission, FairPermit) {
        let admission = CallAdmission::new(SOON);
        let all =
            admission.limit.semaphore().try_acquire_for(RequestFlow::SHARED, RANGE.calls_first);
        (admission, all.unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn admission_times_out_when_no_permit_is_available() {
        let (admission, permits) = full();
        assert!(admission.enter(UpdateItem, Instant::now() + SOON).await.is_none());
        drop(permits);
        assert!(admission.enter(UpdateItem, Instant::now() + SOON).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn changes_come_before_reads_and_who_went_away_is_passed_over() {
        let (admission, mut permits) = full();
        let mut calls = [GetItem, UpdateItem, UpdateItem]
            .map(|operation| Box::pin(admission.enter(operation, Instant::now() + SOON)));
        assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
        let [mut read, gone, change] = calls;
        drop((gone, permits.split(1)));
        assert!((&mut read).now_or_never().is_none());
        assert!(change.now_or_never().unwrap().is_some());
        assert!(read.now_or_never().unwrap().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn only_quick_responses_raise_the_limit() {
        let (admission, _permits) = full();
        for (taking, more) in [(2 * SOON, 0), (SOON, 1)] {
            let begun = Instant::now();
            tokio::time::advance(taking).await;
            (0..40).for_each(|_| admission.record_response(begun));
            assert_eq!(admission.limit.semaphore().capacity(), RANGE.calls_first + more);
        }
    }
}
