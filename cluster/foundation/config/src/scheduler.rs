//! `scheduler`: limits on background work.

use crate::setting::section::section;

section! {
    /// Limits on background work.
    pub struct SchedulerConfig {
        /// Maximum number of concurrent background jobs; 0 for four per CPU, and at least 16.
        "numWorkers" => workers: u32 = 0;
    }
}

/// The default number of concurrent jobs per CPU, and the minimum total. Some, such as a scrub,
/// take hours, and others should not have to wait for them.
const JOBS_PER_PROCESSOR: usize = 4;
const JOBS_MIN: usize = 16;

impl SchedulerConfig {
    /// The maximum number of background jobs at a time.
    #[must_use]
    pub fn jobs_max(&self) -> usize {
        match self.workers {
            0 => (JOBS_PER_PROCESSOR * std::thread::available_parallelism().map_or(1, usize::from))
                .max(JOBS_MIN),
            workers => usize::try_from(workers).unwrap_or(usize::MAX),
        }
    }
}
