//! Carries the current flow to the node that serves a call.

use zot_contract::CallContext;
use zot_proto::v1;
use zot_runtime::fairness::{FlowClass, FlowKey, RequestFlow};

/// Returns the context of an outgoing call.
pub(crate) fn context_with_flow(cx: &CallContext) -> Option<v1::Context> {
    let RequestFlow { tenant, member, class, weight } = RequestFlow::current();
    let class = match class {
        FlowClass::Pull => 0,
        FlowClass::Push => 1,
        FlowClass::List => 2,
        FlowClass::Background => 3,
        FlowClass::Exempt => 4,
    };
    let flow = v1::Flow { tenant: tenant.0, member: member.0, class, weight: weight.into() };
    Some(v1::Context { flow: Some(flow), ..cx.into() })
}

/// Returns the flow of an incoming call.
pub(crate) fn flow_of(context: Option<&v1::Context>) -> RequestFlow {
    let Some(flow) = context.and_then(|context| context.flow) else { return RequestFlow::SHARED };
    let class = match flow.class {
        1 => FlowClass::Push,
        2 => FlowClass::List,
        3 => FlowClass::Background,
        4 => FlowClass::Exempt,
        _ => FlowClass::Pull,
    };
    let weight = flow.weight.try_into().unwrap_or(u16::MAX);
    RequestFlow { tenant: FlowKey(flow.tenant), member: FlowKey(flow.member), class, weight }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flow_arrives_and_older_releases_are_one_tenant() {
        use FlowClass as C;
        let cx = CallContext::internal();
        for class in [C::Exempt, C::Pull, C::Push, C::List, C::Background] {
            let flow = RequestFlow { tenant: FlowKey(7), member: FlowKey(8), class, weight: 9 };
            assert_eq!(flow_of(flow.sync_scope(|| context_with_flow(&cx)).as_ref()), flow);
        }
        assert_eq!(flow_of(Some(&(&cx).into())), RequestFlow::SHARED);
    }
}
