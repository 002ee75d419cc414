//! Chooses the seeds of a test, by the same variables as the fault tests.

use std::{
    env,
    io::{self, Write as _},
    time::{Duration, Instant},
};

use zot_services::SeededRandom;

/// For how long new seeds are started, however many were asked for. It keeps a busy machine from
/// working for hours.
const BUDGET: Duration = Duration::from_secs(150);

/// The number of seeds on every change, and in a full run.
const COUNT: u64 = 15;
const FULL_COUNT: u64 = 30;

/// How many seeds always run: a test that has hardly seen anything must not pass.
const LEAST: u64 = 10;

/// Multiplies the number of seeds and the time for them: `ZOT_FAULTS_FACTOR=50` for a long run.
const FACTOR: &str = "ZOT_FAULTS_FACTOR";
/// Selects a full run if it is 1.
const FULL: &str = "ZOT_TEST_FULL";
/// Runs only this seed.
const SEED: &str = "ZOT_FAULTS_SEED";

/// The seeds of a test.
pub(crate) struct Rounds {
    count: u64,
    budget: Duration,
    only: Option<u64>,
}

impl Rounds {
    pub(crate) fn new() -> Self {
        let count = if variable(FULL) == Some(1) { FULL_COUNT } else { COUNT };
        let factor = variable(FACTOR).unwrap_or(1);
        Self { count: count * factor, budget: BUDGET * factor as u32, only: variable(SEED) }
    }

    /// Returns how many seeds must run.
    pub(crate) fn least(&self) -> u64 {
        if self.only.is_some() { 1 } else { LEAST }
    }

    /// Returns the seed that was asked for, or other ones in each run, until there are enough or
    /// the time is up.
    pub(crate) fn seeds(&self) -> impl Iterator<Item = u64> {
        let (fresh, begun) = (SeededRandom::new(SeededRandom::fresh_seed()), Instant::now());
        let (only, budget, least) = (self.only, self.budget, self.least());
        let count = if only.is_some() { 1 } else { self.count };
        let wanted =
            (0..count).take_while(move |number| *number < least || begun.elapsed() < budget);
        wanted.map(move |_| only.unwrap_or_else(|| fresh.within(0..1_000_000_000)))
    }
}

/// Returns the command that repeats a seed.
pub(crate) fn command(seed: u64) -> String {
    format!("{SEED}={seed} cargo test --lib what_is_promised")
}

/// Prints a message even if the test passes, which the test harness would otherwise hide.
pub(crate) fn print_note(text: &str) {
    writeln!(io::stderr().lock(), "{text}").ok();
}

fn variable(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} must be a number, is {value}")))
}
