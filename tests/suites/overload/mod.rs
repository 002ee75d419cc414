//! One tenant overloads the registry, and the others are still served.

mod flood;
mod queuing;
mod slow_registry;
