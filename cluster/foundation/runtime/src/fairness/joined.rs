//! Priority inheritance: work that several tenants wait for takes the earliest of their turns.

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::flow::{FlowKey, RequestFlow};

/// The most tenants in whose queues one piece of work waits, besides that of its own flow.
const JOINED_MAX: usize = 4;

tokio::task_local! {
    static JOINED: Arc<JoinedFlows>;
}

/// The flows that wait for one piece of work.
#[derive(Debug)]
pub(crate) struct JoinedFlows {
    pub(crate) first: RequestFlow,
    others: Mutex<Vec<RequestFlow>>,
    changed: Notify,
}

impl JoinedFlows {
    /// Begins with the current flow.
    pub(crate) fn new() -> Arc<Self> {
        let (others, changed) = Default::default();
        Arc::new(Self { first: RequestFlow::current(), others, changed })
    }

    /// Returns those of the running code, if it is shared work.
    pub(crate) fn current() -> Option<Arc<Self>> {
        JOINED.try_with(Arc::clone).ok()
    }

    /// Adds the current flow.
    pub(crate) fn join(&self) {
        let (flow, mut others) = (RequestFlow::current(), self.others.lock());
        let is_new = others.iter().chain([&self.first]).all(|it| it.tenant != flow.tenant);
        if is_new && others.len() < JOINED_MAX {
            others.push(flow);
            self.changed.notify_waiters();
        }
    }

    /// Runs the work in the current flow, and lets it wait in the queues of those that join.
    pub(crate) fn share<'a, T: 'a>(self: Arc<Self>, work: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
        RequestFlow::current().scope(JOINED.scope(self, work)).boxed()
    }

    /// Returns one flow for all, which can be sent to another process. Several tenants together
    /// form a tenant of their own, which has none of their backlogs.
    pub(crate) fn merged(&self) -> RequestFlow {
        self.others.lock().iter().fold(self.first, |merged, other| RequestFlow {
            tenant: FlowKey(merged.tenant.0.wrapping_add(other.tenant.0)),
            class: merged.class.min(other.class),
            weight: merged.weight.max(other.weight),
            ..merged
        })
    }

    /// Waits for the flow that joins after `earlier` others.
    pub(super) async fn next_after(&self, earlier: usize) -> RequestFlow {
        loop {
            let changed = self.changed.notified();
            if let Some(flow) = self.others.lock().get(earlier) {
                return *flow;
            }
            changed.await;
        }
    }
}
