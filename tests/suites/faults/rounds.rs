//! The number of rounds of a test, and their seed.

use std::env;

use zot_services::SeededRandom;

/// The environment variable that multiplies the rounds of every test, such as
/// `ZOT_FAULTS_FACTOR=20` for a long run.
const FACTOR: &str = "ZOT_FAULTS_FACTOR";
/// The environment variable with the printed seed of a run to repeat.
const SEED: &str = "ZOT_FAULTS_SEED";
/// The environment variable that selects a full run.
const FULL: &str = "ZOT_TEST_FULL";

/// Returns whether this is a full run, which takes longer and gives the published figures. Its
/// clusters use DynamoDB for every fault but those of PostgreSQL.
pub(crate) fn is_full_run() -> bool {
    env::var_os(FULL).is_some_and(|value| value == "1")
}

/// The rounds of one test.
#[derive(Debug)]
pub(crate) struct Rounds {
    pub(crate) count: usize,
    pub(crate) random: SeededRandom,
}

impl Rounds {
    /// Creates `count` rounds by default, and prints their seed with `name`.
    pub(crate) fn of(name: &str, count: usize) -> Self {
        let seed = variable(SEED).unwrap_or_else(SeededRandom::fresh_seed);
        let count = count * variable(FACTOR).unwrap_or(1) as usize;
        println!("{name}: {count} rounds, {SEED}={seed}");
        Self { count, random: SeededRandom::new(seed) }
    }
}

fn variable(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} must be a number, is {value}")))
}
