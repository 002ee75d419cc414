//! The context of a call as a message. Any text is accepted as a user or a request ID: the process
//! that authenticated the user knows what it means.

use zot_contract::{
    CallContext, CallRouting, CallSubject, ClientRequest, OperationAttempt, OperationId, RequestId,
    SealedClaim, UpstreamLogin,
};

use super::MalformedMessage;
use crate::v1;

impl From<&CallContext> for v1::Context {
    fn from(cx: &CallContext) -> Self {
        let user = match &cx.subject {
            CallSubject::Anonymous => None,
            CallSubject::User(name) => Some(name.to_string()),
        };
        let routed = cx.routed.map(|CallRouting { view, failover }| v1::Routed { view, failover });
        let claim = cx.claim.as_ref().map(|claim| claim.as_bytes().to_vec().into());
        let operation = cx.operation.map(|OperationAttempt { id, again }| v1::Operation {
            id: id.as_bytes().to_vec().into(),
            again,
        });
        let client = cx.client.as_deref().cloned().map(
            |ClientRequest { address, method, user_agent, host }| v1::ClientRequest {
                address,
                method,
                user_agent,
                host,
            },
        );
        let (trace, origin) =
            (cx.trace.as_ref().map(ToString::to_string), cx.origin.as_deref().map(str::to_owned));
        Self {
            user,
            request: cx.request.to_string(),
            trace,
            routed,
            claim,
            operation,
            upstream_login: cx.upstream_login.as_ref().map(Into::into),
            client,
            origin,
            allows_stale: cx.allows_stale,
            shared_with: cx.shared_with,
            // The transport adds it.
            flow: None,
        }
    }
}

impl TryFrom<v1::Context> for CallContext {
    type Error = MalformedMessage;

    fn try_from(wire: v1::Context) -> Result<Self, MalformedMessage> {
        let subject =
            wire.user.map_or(CallSubject::Anonymous, |name| CallSubject::User(name.into()));
        // A trace in an unknown form is ignored: it is no reason to refuse a call.
        let trace = wire.trace.and_then(|text| text.parse().ok());
        let routed =
            wire.routed.map(|v1::Routed { view, failover }| CallRouting { view, failover });
        let claim = wire.claim.map(|claim| SealedClaim::new(&claim[..]));
        let operation = wire.operation.map(OperationAttempt::try_from).transpose()?;
        let client = wire.client.map(|v1::ClientRequest { address, method, user_agent, host }| {
            ClientRequest { address, method, user_agent, host }
        });
        let cx = Self::new(subject, RequestId::new(&wire.request))
            .traced(trace)
            .with_client_request(client)
            .wanted_from(wire.origin.as_deref());
        let cx = Self { shared_with: wire.shared_with, ..cx };
        let upstream_login = wire.upstream_login.map(Into::into);
        Ok(Self { routed, claim, operation, upstream_login, allows_stale: wire.allows_stale, ..cx })
    }
}

impl From<&UpstreamLogin> for v1::UpstreamLogin {
    fn from(login: &UpstreamLogin) -> Self {
        match login {
            UpstreamLogin::Anonymous => Self::default(),
            UpstreamLogin::Password { user, password } => {
                Self { user: Some(user.to_string()), password: password.to_string() }
            }
        }
    }
}

impl From<v1::UpstreamLogin> for UpstreamLogin {
    fn from(v1::UpstreamLogin { user, password }: v1::UpstreamLogin) -> Self {
        match user {
            Some(user) => Self::Password { user: user.into(), password: password.into() },
            None => Self::Anonymous,
        }
    }
}

/// Rejects an operation without a valid ID. Without the ID, a repeated operation could be carried
/// out twice.
impl TryFrom<v1::Operation> for OperationAttempt {
    type Error = MalformedMessage;

    fn try_from(v1::Operation { id, again }: v1::Operation) -> Result<Self, MalformedMessage> {
        let id = OperationId::from_bytes(&id).map_err(|source| MalformedMessage::Invalid {
            field: "operation",
            source: Box::new(source),
        })?;
        Ok(Self { id, again })
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::{
        CallContext, CallRouting, CallSubject, ClientRequest, OperationAttempt, OperationId,
        RequestId, SealedClaim,
    };

    use crate::v1;

    #[test]
    fn hostile_names_come_back_as_they_went_in() {
        for name in ["", "alice", "a\r\nb: c", "\0", "ä\u{202e}\u{10ffff}", &"x".repeat(100_000)] {
            let cx = CallContext::new(CallSubject::User(name.into()), RequestId::new(name));
            let back = CallContext::try_from(v1::Context::from(&cx)).unwrap();
            assert_eq!((back.subject, back.request), (cx.subject, cx.request));
        }
    }

    #[test]
    fn how_a_call_was_routed_and_traced_and_what_it_attempts_arrives() {
        let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01".parse().ok();
        let cx = CallContext::internal()
            .traced(trace)
            .routed(CallRouting { view: 7, failover: true })
            .claimed(SealedClaim::new(&b"sealed"[..]));
        let cx = cx.attempting(OperationAttempt { id: OperationId::new(), again: false }).again();
        let client = ClientRequest {
            address: "192.0.2.1:5".to_owned(),
            method: "PUT".to_owned(),
            user_agent: "oras/1".to_owned(),
            host: "registry.example:5000".to_owned(),
        };
        let cx = cx.with_client_request(Some(client)).wanted_from(Some("registry.example"));
        let back = CallContext::try_from(v1::Context::from(&cx)).unwrap();
        assert_eq!(
            (back.trace, back.routed, back.claim, back.operation),
            (cx.trace, cx.routed, cx.claim, cx.operation)
        );
        assert_eq!((back.client, back.origin), (cx.client, cx.origin));
        let unreadable =
            v1::Context { trace: Some("of a later release".to_owned()), ..v1::Context::default() };
        assert_eq!(CallContext::try_from(unreadable).unwrap().trace, None);
        let nameless =
            v1::Context { operation: Some(v1::Operation::default()), ..v1::Context::default() };
        assert_eq!(
            CallContext::try_from(nameless).unwrap_err().to_string(),
            "message has an invalid operation"
        );
    }

    #[test]
    fn nobody_is_not_the_user_without_a_name() {
        let back = CallContext::try_from(v1::Context::from(&CallContext::internal())).unwrap();
        assert_eq!(back.subject, CallSubject::Anonymous);
    }
}
