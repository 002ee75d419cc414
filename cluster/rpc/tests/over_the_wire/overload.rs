//! One tenant makes more calls than a connection has streams.

use std::{future, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use zot_contract::{
    CallContext, MemoryRegistry, Registry, RegistryCall, RegistryError, RegistryGate, UserName,
    Users as _, Work,
};
use zot_runtime::fairness::{FlowKey, RequestFlow};

use crate::wire::Wire;

const HANG: Duration = Duration::from_secs(60);
const NOISY: RequestFlow = RequestFlow::of_tenant(FlowKey(100));

/// Never responds to the noisy tenant. Each of its calls holds a clone of the counter.
#[derive(Debug)]
struct HoldingNode(MemoryRegistry, Arc<()>);

impl RegistryGate for HoldingNode {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry, RegistryError> {
        Ok(&self.0)
    }

    fn accompany<'w, T: Send + 'w>(
        &self,
        _: &CallContext,
        _: RegistryCall<'_>,
        work: Work<'w, T>,
    ) -> Work<'w, T> {
        let counter = Arc::clone(&self.1);
        Box::pin(async move {
            let _counted = counter;
            if RequestFlow::current() == NOISY { future::pending().await } else { work.await }
        })
    }
}

#[tokio::test]
async fn a_backlog_leaves_streams_for_other_tenants_leases_and_pings() {
    let node = Arc::new(HoldingNode(MemoryRegistry::default(), Arc::default()));
    let wire = Wire::to(node.clone()).await;
    let remote = wire.remote.clone().with_deadline(2 * HANG);
    let (cx, user) = (CallContext::internal(), UserName::of_trusted_keys());
    let call = |flow: RequestFlow| flow.scope(remote.find_user(&cx, &user));
    let until_held = async |is_reached: fn(usize) -> bool| {
        while !is_reached(Arc::strong_count(&node.1) - 1) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let others = async {
        until_held(|calls| calls > 500).await;
        call(RequestFlow::of_tenant(FlowKey(101))).await.unwrap();
        call(RequestFlow::EXEMPT).await.unwrap();
        assert!(remote.responds_within(HANG).await);
    };
    tokio::select! {
        _ = join_all((0..1100).map(|_| call(NOISY))) => panic!("the backlog has ended"),
        served = timeout(HANG, others) => served.unwrap(),
    }
    timeout(HANG, until_held(|calls| calls == 0)).await.unwrap();
}
