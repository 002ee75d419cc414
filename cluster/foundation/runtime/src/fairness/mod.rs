//! Fair queuing: shares limited resources between tenants. `docs/design/overload.md` has the design.
//!
//! All work belongs to a [`RequestFlow`], which follows it through calls and tasks. A
//! [`FairSemaphore`] guards each resource, and serves the waiting flows in turn. An
//! [`AdaptiveLimit`] sizes the semaphore of a service whose capacity is unknown.

mod adaptive;
mod flow;
mod joined;
mod metrics;
mod queue;
mod semaphore;

pub use adaptive::{AdaptiveLimit, LimitRange, LoadSignal};
pub use flow::{FlowClass, FlowKey, FlowScope, RequestFlow, client_network};
pub(crate) use joined::JoinedFlows;
pub use semaphore::{FairLimits, FairPermit, FairSemaphore, QueueFull};

#[cfg(test)]
mod tests;
