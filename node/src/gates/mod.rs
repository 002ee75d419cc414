//! Registries that wrap the engines. ARCHITECTURE.md shows their order. A gate that belongs to a
//! feature with its own directory, such as retention, is in that directory.

mod authorized;
mod guarded;
mod owned;
mod private_copies;
mod private_reads;
mod quorum;
mod reserved_names;
mod routed;
mod traced;

pub use self::{authorized::AuthorizedRegistry, owned::OwnedRegistry};
pub(crate) use self::{
    guarded::GuardedRegistry,
    private_copies::{PrivateCopies, refusal_to_expose},
    private_reads::PrivateReads,
    quorum::FirstQuorum,
    reserved_names::ReservedNames,
    routed::{RoutedRegistry, route_of},
    traced::TracedRegistry,
};
