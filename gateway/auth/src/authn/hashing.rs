//! Limits how many passwords are hashed at a time, because a hash takes a tenth of a second of CPU
//! time or more.

use std::{num::NonZeroUsize, thread::available_parallelism};

use zot_runtime::{
    fairness::{FairLimits, FairSemaphore, QueueFull},
    tasks::spawn_blocking,
};

use crate::identity::CredentialVerdict;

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

impl From<HashingError> for CredentialVerdict {
    fn from(error: HashingError) -> Self {
        match error {
            HashingError::Busy(full) => full.into(),
            HashingError::BrokeOff => {
                Self::Unavailable { what: "the password check", source: error.into() }
            }
        }
    }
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
    use std::{
        sync::{Arc, mpsc},
        time::Duration,
    };

    use futures::future::join_all;
    use parking_lot::Mutex;
    use tokio::time::sleep;
    use zot_config::Secret;
    use zot_macros::boxed;
    use zot_runtime::{fairness::RequestFlow, tasks::BackgroundTasks};

    use super::*;
    use crate::{
        authn::{Authenticators, LoginRejection, PasswordCache},
        identity::{AuthenticatedUser, CredentialKind, PasswordSource},
    };

    const CACHED_FOR: Duration = Duration::from_secs(60);

    /// Records the order of its checks, of which four may wait.
    #[derive(Debug)]
    struct RecordingSource {
        hashing: PasswordHashPool,
        password: Mutex<&'static str>,
        checked: Mutex<Vec<String>>,
    }

    #[boxed]
    impl PasswordSource for Arc<RecordingSource> {
        async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
            let (source, login) = (Self::clone(self), format!("{user}:{}", password.reveal()));
            match self.hashing.run(move || source.checked.lock().push(login)).await {
                Ok(()) if password.reveal() == *self.password.lock() => CredentialVerdict::Proved(
                    AuthenticatedUser::of_user(user, CredentialKind::Htpasswd),
                ),
                Ok(()) => CredentialVerdict::Wrong,
                Err(error) => error.into(),
            }
        }
    }

    impl RecordingSource {
        fn open(is_cached: bool) -> (Arc<Self>, Authenticators) {
            let hashing = PasswordHashPool::limited(1, 4);
            let source = Arc::new(Self {
                hashing,
                password: Mutex::new("secret"),
                checked: Mutex::default(),
            });
            let mut asked: Box<dyn PasswordSource> = Box::new(Arc::clone(&source));
            if is_cached {
                asked = Box::new(PasswordCache::new(asked, CACHED_FOR, BackgroundTasks::new()));
            }
            (source, Authenticators { passwords: vec![asked], ..Authenticators::default() })
        }

        /// Sends wrong passwords for some names, and then root's login from the same address. Returns
        /// the number of checks before root's.
        async fn turn_of_root(&self, logins: &Authenticators, names: &[&str]) -> usize {
            sleep(CACHED_FOR).await;
            let running = self.hashing.0.acquire().await.unwrap();
            let guesses = names.iter().enumerate().map(|(at, name)| (*name, at.to_string()));
            let all =
                guesses.chain([("root", "secret".to_owned())]).map(async |(name, password)| {
                    logins.by_password(name, &Secret::new(password)).await
                });
            let all = RequestFlow::of_address([192, 0, 2, 1].into()).scope(join_all(all));
            let (results, ()) = futures::join!(all, async {
                sleep(Duration::from_secs(1)).await;
                drop(running);
            });
            let rejected = results.iter().filter(|it| {
                matches!(it, Err(LoginRejection::Unavailable { what: "login capacity", .. }))
            });
            assert_eq!(rejected.count(), results.len() - 4);
            self.checked.lock().drain(..).position(|login| login == "root:secret").unwrap()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_under_another_name_delays_a_first_login_by_one_turn() {
        for is_cached in [true, false] {
            let (source, logins) = RecordingSource::open(is_cached);
            assert_eq!(source.turn_of_root(&logins, &["ci"; 9]).await, 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn credentials_overtake_all_guesses_while_their_last_check_has_passed() {
        let (source, logins) = RecordingSource::open(true);
        let names = ["a", "b", "c", "d", "e", "f", "root"];
        assert_eq!(source.turn_of_root(&logins, &names[..3]).await, 3);
        assert_eq!(source.turn_of_root(&logins, &names).await, 0);
        assert_eq!(source.turn_of_root(&logins, &["root"; 9]).await, 0);
        *source.password.lock() = "changed";
        sleep(CACHED_FOR).await;
        let stale = logins.by_password("root", &Secret::new("secret")).await;
        assert!(matches!(stale, Err(LoginRejection::Wrong)));
        source.checked.lock().clear();
        assert_eq!(source.turn_of_root(&logins, &names[..3]).await, 3);
    }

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
        futures::join!(join_all(logins), async { drop(running) });
        assert_eq!(Vec::from_iter(hashed.try_iter()), [1, 2, 1, 1]);
    }

    #[tokio::test]
    async fn work_keeps_its_turn_when_nobody_waits_for_it() {
        let hashing = PasswordHashPool::limited(1, 0);
        let (go, waits) = mpsc::channel::<()>();
        let abandoned = hashing.run(move || waits.recv().unwrap());
        assert!(tokio::time::timeout(Duration::ZERO, abandoned).await.is_err());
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
