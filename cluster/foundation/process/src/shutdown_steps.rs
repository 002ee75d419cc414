//! Graceful shutdown: one deadline, counted from the signal, and each step's share of it.

use std::{sync::OnceLock, time::Duration};

use tokio::time::Instant;

/// The steps of a shutdown, in order.
///
/// Every step has a deadline within the time limit. A step may use the time that earlier ones
/// leave, but not that of later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShutdownStep {
    /// Other nodes take over the repositories, while clients' requests finish.
    StepAside,
    /// Clients' requests finish.
    Clients,
    /// Calls from other nodes and gateways finish.
    Members,
    /// The node leaves the consensus.
    Agreement,
    /// Background tasks stop.
    Tasks,
    /// The storage closes.
    Storage,
}

impl ShutdownStep {
    /// The deadline of the step, in percent of the time limit.
    fn until(self) -> u32 {
        match self {
            Self::StepAside => 20,
            Self::Clients => 65,
            Self::Members => 70,
            Self::Agreement => 75,
            Self::Tasks => 80,
            Self::Storage => 100,
        }
    }
}

/// The time limit of a shutdown (`http.limits.drainTimeout`).
#[derive(Debug)]
pub struct ShutdownDeadline {
    total: Duration,
    begun: OnceLock<Instant>,
}

impl ShutdownDeadline {
    /// A time limit that has not started.
    pub(crate) fn within(total: Duration) -> Self {
        Self { total, begun: OnceLock::new() }
    }

    /// Starts the time limit, unless it runs already.
    pub(crate) fn begin(&self) -> Instant {
        *self.begun.get_or_init(Instant::now)
    }

    /// The time that is left for a step. Without a signal, the first step starts the time limit.
    pub fn left_for(&self, step: ShutdownStep) -> Duration {
        self.share_of(step).saturating_sub(self.begin().elapsed())
    }

    /// The time from the start of the shutdown to the deadline of a step.
    pub fn share_of(&self, step: ShutdownStep) -> Duration {
        self.total / 100 * step.until()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const STEPS: [ShutdownStep; 6] = [
        ShutdownStep::StepAside,
        ShutdownStep::Clients,
        ShutdownStep::Members,
        ShutdownStep::Agreement,
        ShutdownStep::Tasks,
        ShutdownStep::Storage,
    ];
    const WHOLE: Duration = Duration::from_secs(100);

    /// The seconds that each step gets if it needs `needed`.
    async fn taken(ending: &ShutdownDeadline, needed: [u64; 6]) -> Vec<u64> {
        let mut taken = Vec::new();
        for (step, needed) in STEPS.into_iter().zip(needed) {
            let takes = ending.left_for(step).min(Duration::from_secs(needed));
            sleep(takes).await;
            taken.push(takes.as_secs());
        }
        taken
    }

    #[tokio::test(start_paused = true)]
    async fn steps_that_never_end_take_no_longer_together_than_the_process_may() {
        let ending = ShutdownDeadline::within(WHOLE);
        assert_eq!(taken(&ending, [1000; 6]).await, [20, 45, 5, 5, 5, 20]);
        assert_eq!(ending.left_for(ShutdownStep::Storage), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn what_a_step_leaves_is_for_those_after_it() {
        assert_eq!(
            taken(&ShutdownDeadline::within(WHOLE), [1, 1, 1000, 1, 1, 1000]).await,
            [1, 1, 68, 1, 1, 28]
        );
        assert_eq!(
            taken(&ShutdownDeadline::within(WHOLE), [0, 0, 0, 0, 0, 1000]).await,
            [0, 0, 0, 0, 0, 100]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_that_took_what_was_not_its_own_leaves_the_last_ones_theirs() {
        let ending = ShutdownDeadline::within(WHOLE);
        ending.begin();
        sleep(Duration::from_secs(72)).await;
        assert_eq!(taken(&ending, [1000; 6]).await, [0, 0, 0, 3, 5, 20]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_begins_once() {
        let ending = ShutdownDeadline::within(WHOLE);
        sleep(Duration::from_secs(50)).await;
        ending.begin();
        sleep(Duration::from_secs(10)).await;
        ending.begin();
        assert_eq!(ending.left_for(ShutdownStep::Storage), Duration::from_secs(90));
        assert!(
            ShutdownDeadline::within(Duration::MAX).left_for(ShutdownStep::StepAside) > WHOLE,
            "however long it may take"
        );
    }
}
