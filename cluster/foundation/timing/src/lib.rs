//! Exponential backoff, jitter, small caches, and a stopwatch for leases. All of them work with
//! paused Tokio time, and repeat exactly in a seeded simulation. `unix_time.rs` converts and formats
//! times of the wall clock, and [`readable`] formats sizes and times for people.

mod backoff;
mod cache;
pub mod readable;
mod sized_cache;
mod stopwatch;
mod unix_time;

pub use backoff::{ExponentialBackoff, jitter, jitter_by, random_fraction};
pub use cache::ExpiringCache;
pub use sized_cache::SizedCache;
pub use stopwatch::LeaseStopwatch;
pub use unix_time::{
    milliseconds, now_since_epoch, now_unix_ms, printable_time, rfc3339, rfc3339_millis,
    since_epoch, unix_ms,
};
