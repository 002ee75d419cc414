//! A pause after the disk of the cache failed. Nothing is fetched during it.

use std::time::{Duration, Instant};

/// The length of the pause. A full disk does not get room at once.
const REST: Duration = Duration::from_secs(60);

/// The pause, if there is one.
#[derive(Debug, Default)]
pub(super) struct BlobCachePause {
    until: Option<Instant>,
}

impl BlobCachePause {
    /// Whether the cache pauses now.
    pub(super) fn resting(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }

    /// Begins a pause, or extends it. Returns whether it is a new one.
    pub(super) fn begin(&mut self, now: Instant) -> bool {
        let first = !self.resting(now);
        self.until = Some(now + REST);
        first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_and_only_its_first_failure_is_news() {
        let mut rest = BlobCachePause::default();
        let now = Instant::now();
        assert!(!rest.resting(now));
        assert!(rest.begin(now));
        assert!(!rest.begin(now));
        assert!(rest.resting(now));
        assert!(!rest.resting(now + REST));
        assert!(rest.begin(now + REST));
    }
}
