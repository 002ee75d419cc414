//! Exponential backoff, jitter, and a small cache with expiry. All of them work with paused Tokio
//! time, and repeat exactly in a seeded simulation.

mod backoff;
mod cache;

pub use backoff::{ExponentialBackoff, jitter, jitter_by, random_fraction};
pub use cache::ExpiringCache;
