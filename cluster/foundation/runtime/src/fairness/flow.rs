//! Says for whom work is done.

use std::{
    cell::Cell,
    hash::{DefaultHasher, Hasher as _},
    net::{IpAddr, Ipv6Addr},
};

use tokio::task::futures::TaskLocalFuture;

tokio::task_local! {
    static CURRENT: Cell<RequestFlow>;
}

/// A future that runs in a flow.
pub type FlowScope<F> = TaskLocalFuture<Cell<RequestFlow>, F>;

/// The hash of a tenant's or member's name. It is the same in every process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FlowKey(pub u64);

impl FlowKey {
    /// Returns the key of a project.
    pub fn of_project(name: &str) -> Self {
        Self::of(b'p', name.as_bytes())
    }

    /// Returns the key of a user or robot. It must be verified before it names a tenant.
    pub fn of_identity(name: &str) -> Self {
        Self::of(b'i', name.as_bytes())
    }

    /// Returns the key of the [`client_network`] of an address.
    pub fn of_address(address: IpAddr) -> Self {
        match client_network(address) {
            IpAddr::V4(address) => Self::of(b'a', &address.octets()),
            IpAddr::V6(address) => Self::of(b'a', &address.octets()),
        }
    }

    fn of(kind: u8, name: &[u8]) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(name);
        hasher.write_u8(kind);
        Self(hasher.finish())
    }
}

/// Returns an IPv4 address, or the first 64 bits of an IPv6 address: a host chooses the rest.
pub fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// The kind of work. Earlier classes get more turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FlowClass {
    /// Goes before the other work of its tenant, and is never rejected.
    Exempt,
    /// Reads of manifests and blobs, and logins.
    Pull,
    /// Changes.
    Push,
    /// Lists, search and the web UI.
    List,
    /// Background jobs.
    Background,
}

impl FlowClass {
    /// Returns the name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Exempt => "exempt",
            Self::Pull => "pull",
            Self::Push => "push",
            Self::List => "list",
            Self::Background => "background",
        }
    }

    /// Returns how many turns pulls get for one turn of this class.
    pub(super) fn cost(self) -> u8 {
        match self {
            Self::Exempt => 0,
            Self::Pull => 1,
            Self::Push => 2,
            Self::List => 4,
            Self::Background => 8,
        }
    }
}

/// For whom work is done. Resources are shared between tenants first, and then between the members
/// and classes of each tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestFlow {
    /// A robot's project, another verified identity, or else the client's address.
    pub tenant: FlowKey,
    /// The client within the tenant.
    pub member: FlowKey,
    /// The kind of work.
    pub class: FlowClass,
    /// The tenant's turns for each turn of an ordinary tenant. 0 counts as 1.
    pub weight: u16,
}

impl RequestFlow {
    /// The flow of health checks, leases and diagnosis. It goes before all tenants.
    pub const EXEMPT: Self = Self::of_tenant(FlowKey(0)).with_class(FlowClass::Exempt);
    /// The flow of all work outside a [`Self::scope`], which serves no tenant in particular.
    pub const SHARED: Self = Self::of_tenant(FlowKey(1));
    /// The flow of background jobs.
    pub const BACKGROUND: Self = Self::of_tenant(FlowKey(2)).with_class(FlowClass::Background);

    /// Returns the flow of the pulls of a tenant that has one member.
    pub const fn of_tenant(tenant: FlowKey) -> Self {
        Self { tenant, member: tenant, class: FlowClass::Pull, weight: 1 }
    }

    /// Returns the flow of the pulls of an anonymous or unverified client.
    pub fn of_address(address: IpAddr) -> Self {
        Self::of_tenant(FlowKey::of_address(address))
    }

    /// Changes the class.
    pub const fn with_class(self, class: FlowClass) -> Self {
        Self { class, ..self }
    }

    /// Returns the flow of the running code.
    pub fn current() -> Self {
        CURRENT.try_with(Cell::get).unwrap_or(Self::SHARED)
    }

    /// Runs a future in this flow, with the tasks that it starts by [`crate::tasks::spawn`].
    pub fn scope<F: Future>(self, future: F) -> FlowScope<F> {
        CURRENT.scope(Cell::new(self), future)
    }

    /// Runs a function in this flow, such as one poll of a stream.
    pub fn sync_scope<T>(self, function: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(Cell::new(self), function)
    }

    /// Replaces the flow of the innermost scope, if there is one.
    pub fn make_current(self) {
        CURRENT.try_with(|current| current.set(self)).ok();
    }

    /// Returns whether the work is for one tenant's requests.
    pub fn is_of_client(self) -> bool {
        self.tenant > Self::BACKGROUND.tenant
    }
}
