//! Exponential backoff, jitter, small caches, and a stopwatch for leases. All of them work with
//! paused Tokio time, and repeat exactly in a seeded simulation.

mod backoff;
mod cache;
mod sized_cache;
mod stopwatch;

pub use backoff::{ExponentialBackoff, jitter, jitter_by, random_fraction};
pub use cache::ExpiringCache;
pub use sized_cache::SizedCache;
pub use stopwatch::LeaseStopwatch;
