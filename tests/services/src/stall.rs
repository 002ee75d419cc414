//! Repeats a test that missed a deadline while the machine itself was stalled, because that is not
//! the product's fault. No other failure is repeated: a second attempt could hide lost data.

use std::{
    any::Any,
    fmt::Display,
    future::poll_fn,
    io::{self, Write as _},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The most attempts of a test. If all of them stood still, the machine is too slow for the test.
const ATTEMPTS_MAX: usize = 3;
/// How long the meter sleeps at a time.
const SLEEP: Duration = Duration::from_millis(50);
/// Marks the panic of a missed deadline. It is text, not a payload type, so that the test harness
/// prints the message and the mark survives unwrapping the `JoinError` of a spawned task.
const MISSED_DEADLINE: &str = "[missed deadline]";

/// Fails the test because something took too long. [`unless_stalled`] may repeat such a test.
#[track_caller]
pub fn missed_deadline(message: impl Display) -> ! {
    panic!("{MISSED_DEADLINE} {message}")
}

/// Asserts a condition that holds only if the machine keeps up, such as an upper bound on a
/// duration. Assert everything else with `assert!`, whose failure is never repeated.
#[track_caller]
pub fn assert_in_time(condition: bool, message: impl Display) {
    if !condition {
        missed_deadline(message);
    }
}

fn is_missed_deadline(panic: &(dyn Any + Send)) -> bool {
    panic.downcast_ref::<String>().is_some_and(|message| message.contains(MISSED_DEADLINE))
}

/// Measures how long the machine stands still: a thread sleeps, and records by how much it
/// overslept.
struct Meter {
    stop: Arc<AtomicBool>,
    sleeper: JoinHandle<Duration>,
}

impl Meter {
    fn start() -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        // The time before the first sleep counts too, and the thread sleeps at least once.
        let mut begun = Instant::now();
        let sleeper = thread::spawn(move || {
            let mut longest = Duration::ZERO;
            loop {
                thread::sleep(SLEEP);
                longest = longest.max(begun.elapsed().saturating_sub(SLEEP));
                if stopped.load(Ordering::Relaxed) {
                    return longest;
                }
                begun = Instant::now();
            }
        });
        Self { stop, sleeper }
    }

    /// Returns the longest standstill since the start, including one that has just ended.
    fn longest(self) -> Duration {
        self.stop.store(true, Ordering::Relaxed);
        self.sleeper.join().expect("the meter ends")
    }
}

/// Runs a test that depends on real time. If it misses a deadline (see [`missed_deadline`]) and the
/// machine stalled for longer than `limit` meanwhile, it is reported and repeated, up to three
/// attempts in all. Any other failure fails the test at once.
pub async fn unless_stalled(limit: Duration, test: impl AsyncFnMut()) {
    let name = thread::current().name().unwrap_or("a test").to_owned();
    // A printing macro would not do: the test harness hides the output of tests that pass.
    let say = |stalled| {
        drop(writeln!(
            io::stderr().lock(),
            "AGAIN {name}: it missed a deadline while the machine stalled for {stalled:?}"
        ))
    };
    repeat(limit, test, say).await;
}

async fn repeat(limit: Duration, mut test: impl AsyncFnMut(), say: impl Fn(Duration)) {
    for attempt in 1.. {
        let meter = Meter::start();
        let failure = failure(&mut test).await;
        let stalled = meter.longest();
        let Some(failure) = failure else { return };
        if !is_missed_deadline(&*failure) || stalled <= limit || attempt == ATTEMPTS_MAX {
            resume_unwind(failure);
        }
        say(stalled);
    }
}

/// Runs the test and returns its panic, if it panics.
async fn failure(test: &mut impl AsyncFnMut()) -> Option<Box<dyn Any + Send>> {
    let mut running = pin!(test());
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| running.as_mut().poll(cx))) {
        Ok(Poll::Pending) => Poll::Pending,
        Ok(Poll::Ready(())) => Poll::Ready(None),
        Err(failure) => Poll::Ready(Some(failure)),
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Every thread wakes up a little late, so with this limit the machine always stalls.
    const ALWAYS_STALLED: Duration = Duration::ZERO;
    const NEVER_STALLED: Duration = Duration::MAX;

    /// Runs `test` with the number of each attempt. Returns the number of attempts, and the message
    /// of the final panic, if there was one.
    async fn attempts(limit: Duration, test: impl AsyncFn(usize)) -> (usize, Option<String>) {
        let (attempts, reported) = (Cell::new(0), Cell::new(0));
        let test = async || {
            attempts.set(attempts.get() + 1);
            tokio::task::yield_now().await;
            test(attempts.get()).await;
        };
        let report = |_| reported.set(reported.get() + 1);
        let panic = failure(&mut async || repeat(limit, &test, report).await).await;
        assert_eq!(reported.get() + 1, attempts.get(), "every repetition is reported");
        (attempts.get(), panic.map(|panic| *panic.downcast::<String>().unwrap()))
    }

    #[tokio::test]
    async fn a_missed_deadline_is_repeated_only_after_a_stall() {
        let late_once = async |attempt: usize| assert_in_time(attempt > 1, "too slow");
        let failed = Some("[missed deadline] too slow".to_owned());
        assert_eq!(attempts(ALWAYS_STALLED, late_once).await, (2, None));
        assert_eq!(attempts(NEVER_STALLED, late_once).await, (1, failed.clone()));
        let always_late = async |_: usize| assert_in_time(false, "too slow");
        assert_eq!(attempts(ALWAYS_STALLED, always_late).await, (ATTEMPTS_MAX, failed));
    }

    #[tokio::test]
    async fn any_other_panic_fails_at_once() {
        let loses_data = async |attempt: usize| assert!(attempt > 1, "lost a blob in {attempt}");
        let failed = Some("lost a blob in 1".to_owned());
        assert_eq!(attempts(ALWAYS_STALLED, loses_data).await, (1, failed));
    }

    #[tokio::test]
    async fn a_deadline_that_a_spawned_task_missed_is_repeated() {
        let late_once = async |attempt: usize| {
            tokio::spawn(async move { assert_in_time(attempt > 1, "too slow") }).await.unwrap();
        };
        assert_eq!(attempts(ALWAYS_STALLED, late_once).await, (2, None));
    }
}
