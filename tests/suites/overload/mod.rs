//! One tenant overloads the registry, and the others are still served.

mod failover;
mod flood;
mod queuing;
mod slow_registry;
mod wrong_upstream;
