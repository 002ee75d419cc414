//! Simulates a whole cluster in one thread: gateways, nodes with their consensus, stores in memory,
//! and clients. Time, randomness and faults follow from a seed. `invariants/` has the promises that
//! must hold, and `nemesis.rs` the faults.
//!
//! Each process has a runtime with a paused clock. The processes take turns of a few simulated
//! milliseconds. So a process can crash (its runtime is dropped), be paused and continue with old
//! beliefs, or have a clock that runs too fast.
//!
//! A seed repeats a whole simulation exactly. For that, each simulation runs in its own process
//! (`process.rs`), in which random numbers and times that libraries ask the system for also follow
//! from the seed (`chance.c`). On other systems than Linux, libraries ask in other ways. There a
//! seed repeats only the faults, the identities of nodes and the plans of clients.
#![cfg(test)]

mod caches;
mod client;
mod gateway;
mod history;
mod host;
mod invariants;
mod nemesis;
mod network;
mod node;
mod process;
mod rounds;
mod simulation;
mod staging;
mod stores;
mod upload;
mod wall;

use process::Course;
use rounds::Rounds;
use stores::Broken;

/// The most seeds that are tried until one notices a broken promise. Every change of the product
/// gives each seed another course, so a few of them may all miss it.
const NOTICING_SEEDS_MAX: u64 = 24;

#[test]
fn what_is_promised_holds_whatever_happens() {
    let (rounds, mut run, mut harms) = (Rounds::new(), 0, [0; 3]);
    for seed in rounds.seeds() {
        let Course { events, violations, images } = process::run(seed, Broken::Nothing);
        println!("{}: {images} images", rounds::command(seed));
        if !violations.is_empty() {
            println!("{}", events.join("\n"));
            panic!("{violations:#?}\nreplay it: {}", rounds::command(seed));
        }
        assert!(images > 3, "only {images} images were pushed: {}", rounds::command(seed));
        run += 1;
        for (count, harm) in harms.iter_mut().zip(nemesis::CHANGES_OF_MEMBERS) {
            *count += events
                .iter()
                .filter(|event| event.contains(nemesis::HARM) && event.contains(harm))
                .count();
        }
    }
    assert!(run >= rounds.least(), "only {run} seeds were run");
    assert!(run == 1 || harms.iter().sum::<usize>() > 0, "the members never changed");
    rounds::print_note(&format!(
        "{run} seeds were run, {:?}: {harms:?}",
        nemesis::CHANGES_OF_MEMBERS
    ));
}

/// Only on Linux: elsewhere libraries ask for random numbers and the time in other ways.
#[test]
#[cfg(target_os = "linux")]
fn one_seed_is_one_course_of_events() {
    for seed in [7, 8] {
        let [first, second] = [(); 2].map(|()| process::run(seed, Broken::Nothing).events);
        assert!(
            first.iter().filter(|event| event.contains(nemesis::HARM)).count() > 5,
            "{first:?}"
        );
        let both = first.iter().zip(&second);
        let parted = both.enumerate().find(|(_, (one, other))| one != other);
        assert_eq!(parted, None, "seed {seed}");
        assert_eq!(first.len(), second.len(), "seed {seed}");
    }
}

/// Returns whether some seed notices a broken promise.
fn is_noticed(broken: Broken) -> bool {
    let noticed =
        (1..=NOTICING_SEEDS_MAX).find(|seed| !process::run(*seed, broken).violations.is_empty());
    println!("{broken:?} is noticed with seed {noticed:?}");
    noticed.is_some()
}

#[test]
fn rows_that_are_acknowledged_and_not_written_are_noticed() {
    assert!(is_noticed(Broken::Rows));
}

#[test]
fn sessions_that_are_acknowledged_and_not_saved_are_noticed() {
    assert!(is_noticed(Broken::Sessions));
}

#[test]
fn bytes_that_are_spoken_of_although_they_were_condemned_are_noticed() {
    assert!(is_noticed(Broken::Condemnations));
}

#[test]
fn a_second_writer_without_the_guard_is_noticed() {
    assert!(is_noticed(Broken::WriterGuard));
}

/// Returns whether some seed finds a tag that is no register.
fn finds_stale_read(broken: Broken) -> bool {
    let is_stale = |violation: &String| violation.contains("is no register");
    (1..=NOTICING_SEEDS_MAX).any(|seed| process::run(seed, broken).violations.iter().any(is_stale))
}

#[test]
fn stale_reads_are_found_if_writers_revoke_no_leases() {
    assert!(finds_stale_read(Broken::Revocation));
}

#[test]
fn stale_reads_are_found_if_nodes_revoke_no_leases_of_gateways() {
    assert!(finds_stale_read(Broken::GatewayRevocation));
}
