//! Memory limits and timeouts.

use std::time::Duration;

/// How much longer than [`BucketLimits::stall`] a service may be silent while it completes a
/// multipart upload or lists a bucket. Some servers read all parts, or many directories, before they
/// respond; Azure allows itself 30 s for a list and 60 s for a block list.
pub const SLOW_REQUEST_FACTOR: u32 = 12;

/// Limits of the memory for uploads and of the time for requests to a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BucketLimits {
    /// The most memory for bytes of all uploads that are not stored yet, in bytes.
    pub upload_bytes_max: u64,
    /// The most memory for bytes that are already in the bucket but will probably be sent again as
    /// part of a larger object, in bytes.
    pub kept_bytes_max: u64,
    /// The most parts of one upload that are sent at the same time.
    pub flight_parts_max: usize,
    /// The most bytes of one upload that are sent at the same time. One part is always allowed.
    pub flight_bytes_max: u64,
    /// The longest time for connecting.
    pub connect: Duration,
    /// The longest time without a byte sent or received.
    pub stall: Duration,
    /// The most attempts of a request. Pauses between them grow, with jitter. When many requests
    /// fail, none is retried.
    pub attempts_max: u32,
}

impl Default for BucketLimits {
    /// For a machine with a few gigabytes of memory: 32 uploads at full speed, and many more slow
    /// ones.
    fn default() -> Self {
        Self {
            upload_bytes_max: 256 << 20,
            kept_bytes_max: 64 << 20,
            flight_parts_max: 4,
            flight_bytes_max: 64 << 20,
            connect: Duration::from_secs(3),
            stall: Duration::from_secs(10),
            attempts_max: 4,
        }
    }
}
