//! The content and the life of the cache, and the number of calls to the source.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use futures::{FutureExt as _, future::join_all};
use tokio::sync::Semaphore;

use zot_macros::boxed;

use super::*;
use crate::identity::CredentialKind;

/// A source with one user. It responds when the test lets it, and counts its calls.
#[derive(Debug)]
struct Source {
    password: Mutex<&'static str>,
    version: AtomicU64,
    asked: AtomicUsize,
    available: bool,
    answers: Semaphore,
}

/// Passes calls on to a source that the test can still reach.
#[derive(Debug)]
struct Reached(Arc<Source>);

#[boxed]
impl PasswordSource for Reached {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        self.0.asked.fetch_add(1, Ordering::Relaxed);
        let known = user == "alice" && password.reveal() == *self.0.password.lock();
        self.0.answers.acquire().await.unwrap().forget();
        match (self.0.available, known) {
            (false, _) => CredentialVerdict::Unavailable {
                what: "the directory",
                source: "connection refused".into(),
            },
            (true, true) => CredentialVerdict::Proved(AuthenticatedUser {
                groups: vec!["staff".into()],
                ..AuthenticatedUser::of_user(user, CredentialKind::Ldap)
            }),
            (true, false) => CredentialVerdict::Wrong,
        }
    }

    fn version(&self) -> u64 {
        self.0.version.load(Ordering::Relaxed)
    }
}

fn over(available: bool, answers: usize) -> (Arc<Source>, Arc<PasswordCache>) {
    let source = Source {
        password: Mutex::new("secret"),
        version: AtomicU64::new(3),
        asked: AtomicUsize::new(0),
        available,
        answers: Semaphore::new(answers),
    };
    let source = Arc::new(source);
    let (reached, life) = (Box::new(Reached(Arc::clone(&source))), Duration::from_secs(60));
    let verified = PasswordCache::new(reached, life, BackgroundTasks::new());
    (source, Arc::new(verified))
}

impl Source {
    fn request_count(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }

    /// Waits until the source is asked, and lets it respond once.
    async fn answer(&self) {
        while self.request_count() == 0 {
            tokio::task::yield_now().await;
        }
        self.answers.add_permits(1);
    }

    /// Replaces the password, and raises the version.
    fn learn(&self, password: &'static str) {
        *self.password.lock() = password;
        self.version.fetch_add(1, Ordering::Relaxed);
    }
}

async fn lets_in(verified: &PasswordCache, user: &str, password: &str) -> bool {
    match verified.check(user, &Secret::new(password)).await {
        CredentialVerdict::Proved(proof) => {
            assert_eq!(
                (proof.user.as_deref(), proof.method, &proof.groups[..]),
                (Some(user), CredentialKind::Ldap, &["staff".into()][..])
            );
            true
        }
        CredentialVerdict::Wrong => false,
        CredentialVerdict::Unavailable { source, .. } => panic!("{source}"),
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_found_good_is_not_asked_again_for_its_time() {
    let (source, verified) = over(true, 10);
    for _ in 0..3 {
        assert!(lets_in(&verified, "alice", "secret").await);
    }
    assert_eq!(source.request_count(), 1);
    tokio::time::advance(Duration::from_secs(60)).await;
    assert!(lets_in(&verified, "alice", "secret").await);
    assert_eq!(source.request_count(), 2);
}

#[tokio::test]
async fn only_exactly_the_same_credentials_are_remembered() {
    let (source, verified) = over(true, 10);
    assert!(lets_in(&verified, "alice", "secret").await);
    for (user, password) in [
        ("alic", "esecret"),
        ("alices", "ecret"),
        ("bob", "secret"),
        ("alice", "Secret"),
        ("alice", ""),
    ] {
        assert!(!lets_in(&verified, user, password).await, "{user} {password}");
    }
    assert_eq!(source.request_count(), 6);
}

#[tokio::test]
async fn what_was_found_wrong_is_asked_again() {
    let (source, verified) = over(true, 10);
    assert!(!lets_in(&verified, "alice", "wrong").await);
    assert!(!lets_in(&verified, "alice", "wrong").await);
    assert_eq!(source.request_count(), 2);
}

#[tokio::test]
async fn everything_is_forgotten_when_the_source_learns_something() {
    let (source, verified) = over(true, 10);
    assert!(lets_in(&verified, "alice", "secret").await);
    source.learn("other");
    assert!(!lets_in(&verified, "alice", "secret").await);
    assert!(lets_in(&verified, "alice", "other").await);
}

#[tokio::test]
async fn a_verdict_that_was_overtaken_is_not_remembered() {
    let (source, verified) = over(true, 0);
    let asking = Arc::clone(&verified);
    let overtaken = tokio::spawn(async move { lets_in(&asking, "alice", "secret").await });
    while source.request_count() == 0 {
        tokio::task::yield_now().await;
    }
    source.learn("other");
    source.answers.add_permits(2);
    assert!(overtaken.await.unwrap(), "it was right when it was asked");
    assert!(!lets_in(&verified, "alice", "secret").await);
    assert_eq!(source.request_count(), 2);
}

#[tokio::test]
async fn of_a_burst_of_the_same_one_asks_for_all() {
    for password in ["secret", "wrong"] {
        let (source, verified) = over(true, 0);
        let burst = join_all((0..50).map(|_| lets_in(&verified, "alice", password)));
        let (verdicts, ()) = tokio::join!(burst, source.answer());
        assert_eq!(verdicts, [password == "secret"; 50]);
        assert_eq!(source.request_count(), 1, "{password}");
    }
}

#[tokio::test]
async fn a_check_goes_on_without_the_client_that_began_it() {
    let (source, verified) = over(true, 0);
    assert!(lets_in(&verified, "alice", "secret").now_or_never().is_none());
    let (is_let_in, ()) = tokio::join!(lets_in(&verified, "alice", "secret"), source.answer());
    assert!(is_let_in && source.request_count() == 1);
}

#[tokio::test]
async fn a_source_that_cannot_be_asked_is_not_remembered() {
    let (source, verified) = over(false, 10);
    for _ in 0..2 {
        let verdict = verified.check("alice", &Secret::new("secret")).await;
        assert!(
            matches!(&verdict, CredentialVerdict::Unavailable { what: "the directory", source } if source.to_string() == "connection refused")
        );
    }
    assert_eq!(source.request_count(), 2);
}

#[test]
fn neither_names_nor_passwords_are_in_what_is_kept() {
    let (_, verified) = over(true, 1);
    let told = format!("{:?}", verified.key("alice", &Secret::new("canary")));
    assert!(!told.contains("canary"));
    let (_, other) = over(true, 1);
    assert_ne!(
        verified.key("alice", &Secret::new("secret")),
        other.key("alice", &Secret::new("secret")),
        "keys are of one process"
    );
}
