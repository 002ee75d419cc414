//! A machine with its own runtime and clock. It runs for a moment when it is its turn.

use std::time::Duration;

use tokio::{
    runtime::{Builder, Handle, Runtime},
    time::{Instant, advance, sleep_until},
};

/// A process on a machine. Dropping it is `kill -9`: its memory is lost.
pub(crate) struct Host {
    runtime: Runtime,
    /// Its clock and the simulation's when it started.
    started: (Instant, Duration),
    /// How fast its clock runs.
    speed: f64,
    /// Whether it was paused since its last turn. Its clock went on.
    stopped: bool,
}

impl Host {
    /// Starts a process at `now`, with a clock that runs `speed` times as fast as the simulation's.
    pub(crate) fn start(now: Duration, speed: f64) -> Self {
        let runtime =
            Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let started = (runtime.block_on(async { Instant::now() }), now);
        Self { runtime, started, speed, stopped: false }
    }

    pub(crate) fn handle(&self) -> &Handle {
        self.runtime.handle()
    }

    /// Skips a turn, as a paused process does.
    pub(crate) fn miss(&mut self) {
        self.stopped = true;
    }

    /// Runs until the process's clock has reached the simulation's time `now`, then looks at
    /// something.
    pub(crate) fn run<T>(&mut self, now: Duration, inspect: impl FnOnce() -> T) -> T {
        let until = self.started.0 + (now - self.started.1).mul_f64(self.speed);
        let stopped = std::mem::take(&mut self.stopped);
        self.runtime.block_on(async move {
            if stopped {
                // Everything that came due during the pause is due at once.
                advance(until.saturating_duration_since(Instant::now())).await;
            }
            sleep_until(until).await;
            inspect()
        })
    }
}
