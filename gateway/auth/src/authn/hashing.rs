//! Limits how many passwords are hashed at a time, because a hash takes a tenth of a second of CPU
//! time or more.

use std::{num::NonZeroUsize, thread::available_parallelism};

use zot_runtime::{
    fairness::{FairLimits, FairSemaphore, QueueFull},
    tasks::spawn_blocking,
};

/// The maximum number of hashes that wait. The last one waits some seconds; beyond that, the
/// address with the most is refused with "retry later".
const WAITING_MAX: usize = 64;

/// Hashes on threads for blocking work, a limited number at a time.
#[derive(Debug)]
pub(crate) struct PasswordHashPool(FairSemaphore);

/// The reason why a password was not hashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HashingError {
    /// Too many hashes wait.
    #[error(transparent)]
    Busy(#[from] QueueFull),
    /// The task panicked, or the process ends.
    #[error("the password check was interrupted")]
    BrokeOff,
}

impl PasswordHashPool {
    /// Uses half of the machine's CPUs at most, so that other requests are served meanwhile.
    pub(crate) fn new() -> Self {
        Self::limited(available_parallelism().map_or(1, NonZeroUsize::get).div_ceil(2), WAITING_MAX)
    }

    fn limited(running: usize, waiting: usize) -> Self {
        Self(FairSemaphore::new("password_checks", FairLimits::new(running).queuing(waiting)))
    }

    /// Runs `work` when it is its turn. Work that has begun continues even if the caller stops
    /// waiting.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HashingError> {
        let turn = self.0.acquire().await?;
        let hashed = spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        hashed.await.map_err(|_| HashingError::BrokeOff)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use zot_runtime::fairness::RequestFlow;

    use super::*;

    #[tokio::test]
    async fn guessed_passwords_displace_only_those_from_their_own_address() {
        let hashing = PasswordHashPool::limited(1, 4);
        let running = hashing.0.acquire().await.unwrap();
        let (sender, hashed) = mpsc::channel();
        let logins = [1, 1, 1, 1, 1, 2].map(|host| {
            let sender = sender.clone();
            RequestFlow::of_address([192, 0, 2, host].into())
                .scope(hashing.run(move || sender.send(host)))
        });
        futures::join!(futures::future::join_all(logins), async { drop(running) });
        assert_eq!(Vec::from_iter(hashed.try_iter()), [1, 2, 1, 1]);
    }

    #[tokio::test]
    async fn work_keeps_its_turn_when_nobody_waits_for_it() {
        let hashing = PasswordHashPool::limited(1, 0);
        let (go, waits) = mpsc::channel::<()>();
        let abandoned = hashing.run(move || waits.recv().unwrap());
        assert!(tokio::time::timeout(std::time::Duration::ZERO, abandoned).await.is_err());
        assert_eq!(
            hashing.run(|| ()).await,
            Err(HashingError::Busy(QueueFull { resource: "password_checks" }))
        );
        go.send(()).unwrap();
        while hashing.run(|| ()).await.is_err() {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_panic_takes_no_turn_with_it() {
        let hashing = PasswordHashPool::limited(1, 0);
        assert_eq!(
            hashing.run(|| panic!("on purpose")).await,
            Err::<(), _>(HashingError::BrokeOff)
        );
        assert_eq!(hashing.run(|| 7).await, Ok(7));
    }
}
