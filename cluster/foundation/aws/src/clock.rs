//! Lets the SDK sign requests with a corrected clock.

use std::time::SystemTime;

use aws_smithy_async::time::TimeSource;
use zot_http_client::SigningClock;

/// A signing clock as the SDK's source of time.
#[derive(Debug)]
pub struct SdkClock(pub SigningClock);

impl TimeSource for SdkClock {
    fn now(&self) -> SystemTime {
        self.0.now()
    }
}
