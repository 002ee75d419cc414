//! The context of a call: its subject, its request, and how the cluster routed it.

mod operation;
mod trace;

use std::{fmt, sync::Arc};

use crate::UpstreamLogin;

pub use operation::{LastUploadWrite, OperationAttempt, OperationId};
pub use trace::{InvalidTraceParent, TraceParent};

/// The context of a call. It is the first parameter of every method.
#[derive(Debug, Clone)]
pub struct CallContext {
    /// The user on whose behalf the call is made.
    pub subject: CallSubject,
    /// The request that the call belongs to, for logs and traces.
    pub request: RequestId,
    /// The trace that the request belongs to, if the client sent one.
    pub trace: Option<TraceParent>,
    /// How the gateway chose the node; absent outside a cluster.
    pub routed: Option<CallRouting>,
    /// The gateway's signed claim, which lists the permissions of the call; absent if no other
    /// process needs it.
    pub claim: Option<SealedClaim>,
    /// Whether a node that cannot reach its database may respond with what it read last. It does not
    /// wait for the database then.
    pub allows_stale: bool,
    /// The number of other clients for which the gateway makes the same read. Their pulls count too.
    pub shared_with: u32,
    /// The change that the call attempts; absent if only one node is ever asked for it.
    pub operation: Option<OperationAttempt>,
    /// The client's own credentials for the upstream; absent unless the repository comes from an
    /// upstream with `clientCredentials`.
    pub upstream_login: Option<UpstreamLogin>,
    /// The client's request, for events about the change; absent if no event is sent.
    pub client: Option<Arc<ClientRequest>>,
    /// The upstream whose content the client wants, as the configuration names it; absent if the
    /// client names none.
    pub origin: Option<Arc<str>>,
    /// Whether this registry makes the call for itself. A read is no pull then, and a manifest that
    /// it stores is a copy from an upstream.
    pub is_internal: bool,
    /// Whether the client runs the image although it does not pull it, as a container runtime that
    /// only resolves a tag does. Reading a manifest then renews its last use, and counts no pull.
    pub is_use: bool,
    /// Whether a deletion also removes an image that is in use.
    pub is_forced: bool,
}

impl CallContext {
    /// Creates the context of a call by `subject` within `request`.
    pub fn new(subject: CallSubject, request: RequestId) -> Self {
        Self {
            subject,
            request,
            trace: None,
            routed: None,
            claim: None,
            allows_stale: false,
            shared_with: 0,
            operation: None,
            upstream_login: None,
            client: None,
            origin: None,
            is_internal: false,
            is_use: false,
            is_forced: false,
        }
    }

    /// Adds a trace.
    pub fn traced(self, trace: Option<TraceParent>) -> Self {
        Self { trace, ..self }
    }

    /// Adds how the gateway chose the node.
    pub fn routed(self, routed: CallRouting) -> Self {
        Self { routed: Some(routed), ..self }
    }

    /// Adds the gateway's signed claim.
    pub fn claimed(self, claim: SealedClaim) -> Self {
        Self { claim: Some(claim), ..self }
    }

    /// Adds the change that the call attempts.
    pub fn attempting(self, operation: OperationAttempt) -> Self {
        Self { operation: Some(operation), ..self }
    }

    /// Adds the client's request.
    pub fn with_client_request(self, client: Option<ClientRequest>) -> Self {
        Self { client: client.map(Arc::new), ..self }
    }

    /// Adds the registry whose content the client wants.
    pub fn wanted_from(self, origin: Option<&str>) -> Self {
        Self { origin: origin.map(Arc::from), ..self }
    }

    /// Marks the call as an attempt that may not be the first.
    pub fn again(self) -> Self {
        Self {
            operation: self
                .operation
                .map(|operation| OperationAttempt { again: true, ..operation }),
            ..self
        }
    }

    /// Creates the context for work that no client requested.
    pub fn internal() -> Self {
        Self { is_internal: true, ..Self::new(CallSubject::Anonymous, RequestId::new("internal")) }
    }
}

/// A description of a client's request, for events.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientRequest {
    /// The client's address, with its port if that is known.
    pub address: String,
    /// The HTTP method.
    pub method: String,
    /// The client's user agent; empty if it sent none.
    pub user_agent: String,
    /// The host, with its port, to which the client sent the request; empty if unknown.
    pub host: String,
}

/// A signed claim that only members of the cluster can create and read. To everything else it is
/// opaque.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealedClaim(Arc<[u8]>);

impl SealedClaim {
    /// Creates a claim from its sealed bytes.
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Self {
        Self(bytes.into())
    }

    /// Returns the sealed bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// How a gateway or node of the cluster chose the node for a call. A client's headers cannot set
/// this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CallRouting {
    /// The number of the cluster view that the caller used.
    pub view: u64,
    /// Whether the node must serve the call if it can, even if another node owns the repository.
    /// Set if the nodes before it did not respond, or if a node has already forwarded the call.
    pub failover: bool,
}

/// An authenticated user, or the anonymous subject.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum CallSubject {
    /// A client without credentials.
    Anonymous,
    /// A user, by name.
    User(Arc<str>),
}

impl CallSubject {
    /// Returns the user's name; empty for [`CallSubject::Anonymous`].
    pub fn name(&self) -> &str {
        match self {
            Self::Anonymous => "",
            Self::User(name) => name,
        }
    }

    /// Returns the subject with this name; [`CallSubject::Anonymous`] for the empty name.
    pub fn of_name(name: &str) -> Self {
        if name.is_empty() { Self::Anonymous } else { Self::User(name.into()) }
    }
}

/// Identifies a request in all processes that handle it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct RequestId(Arc<str>);

impl RequestId {
    /// Creates the identifier from its text.
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
