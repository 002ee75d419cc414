//! Tracks the cluster secret, which can be rotated while processes run.
//!
//! A secret that was replaced is still valid for a day in every process that knew it. So machines
//! may get a new `claimKeyFile` one after the other.

use std::{
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::time::sleep;
use zot_cluster::{ClaimKey, ClaimKeys};
use zot_config::{ConfigError, Secret, cluster::ClusterConfig};
use zot_runtime::{
    file_watch::{FileWatch, RELOAD_POLL},
    tasks::BackgroundTasks,
    telemetry::chain,
};

/// How long a secret that was replaced is still valid.
const VALID_AFTERWARDS: Duration = Duration::from_secs(24 * 3600);

/// The maximum number of secrets that are valid at a time. A further one ends the oldest.
const SECRETS_MAX: usize = 4;

/// How often replaced secrets are checked for expiry.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the keys of the secrets in a configuration, for a process that ends soon.
///
/// # Errors
/// `claimKeyFile` cannot be used.
pub fn claim_keys(cluster: &ClusterConfig) -> Result<ClaimKeys, ConfigError> {
    Ok(ClaimKeys::new(cluster.claim_secrets()?.iter().map(key)))
}

/// Returns the keys of the cluster's secrets, and keeps them up to date as one of `tasks`.
pub(crate) fn follow(
    cluster: &ClusterConfig,
    tasks: &BackgroundTasks,
) -> Result<ClaimKeys, ConfigError> {
    let watch = cluster.claim_key_file.clone().map(|file| Arc::new(FileWatch::new(vec![file])));
    let secrets = ClaimSecrets::new(cluster.claim_secrets()?);
    let keys = secrets.keys.clone();
    let Some(watch) = watch else { return Ok(keys) };
    let (secrets, cluster, stop) = (Arc::new(secrets), cluster.clone(), tasks.stop());
    let changing = Arc::clone(&secrets);
    tasks.spawn(
        "reload-cluster-secret",
        watch.watch(RELOAD_POLL, stop.clone(), move || changing.read(&cluster)),
    );
    tasks.spawn("end-old-cluster-secrets", async move {
        while stop.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
            secrets.end_old(Instant::now());
        }
    });
    Ok(keys)
}

/// The valid secrets of the cluster.
struct ClaimSecrets {
    keys: ClaimKeys,
    /// The newest first.
    valid: Mutex<Vec<ValidSecret>>,
}

struct ValidSecret {
    secret: Secret,
    /// When it ends; nothing while the configuration names it.
    ends: Option<Instant>,
}

impl ClaimSecrets {
    fn new(configured: Vec<Secret>) -> Self {
        let keys = ClaimKeys::new(configured.iter().map(key));
        Self {
            keys,
            valid: Mutex::new(
                configured.into_iter().map(|secret| ValidSecret { secret, ends: None }).collect(),
            ),
        }
    }

    /// Reads the file again. If it cannot be used, the secrets stay as they are.
    fn read(&self, cluster: &ClusterConfig) {
        let read = cluster.claim_secrets().map_err(|error| chain(&error).to_string());
        if let Err(error) =
            read.and_then(|configured| self.take(configured, Instant::now()).map_err(str::to_owned))
        {
            tracing::error!(
                error,
                "could not load the new `cluster.claimKeyFile`: the current secrets stay valid, correct the file"
            );
        }
    }

    /// Takes over the secrets of the configuration. Others stay valid for a while.
    fn take(&self, configured: Vec<Secret>, now: Instant) -> Result<(), &'static str> {
        let mut valid = self.valid.lock();
        if configured.iter().any(|new| valid.iter().any(|known| is_line_of(&known.secret, new))) {
            return Err("one of its lines is the old secret, which must begin with `old:`");
        }
        if configured
            .first()
            .is_some_and(|newest| valid.iter().all(|known| known.secret != *newest))
        {
            tracing::info!(
                "this process has the new cluster secret, and still accepts the old one"
            );
        }
        let mut next: Vec<ValidSecret> =
            configured.into_iter().map(|secret| ValidSecret { secret, ends: None }).collect();
        for known in mem::take(&mut *valid) {
            if next.iter().any(|other| other.secret == known.secret) {
                continue;
            }
            if known.ends.is_none() {
                let hours = VALID_AFTERWARDS.as_secs() / 3600;
                tracing::info!(
                    "the previous secret from `cluster.claimKeyFile` expires in this process in {hours} hours, or when it restarts"
                );
            }
            next.push(ValidSecret { ends: known.ends.or(Some(now + VALID_AFTERWARDS)), ..known });
        }
        next.truncate(SECRETS_MAX);
        *valid = next;
        self.keys.replace(valid.iter().map(|known| key(&known.secret)));
        Ok(())
    }

    /// Ends the secrets whose time is over.
    fn end_old(&self, now: Instant) {
        let mut valid = self.valid.lock();
        let before = valid.len();
        valid.retain(|known| known.ends.is_none_or(|ends| ends > now));
        if valid.len() < before {
            self.keys.replace(valid.iter().map(|known| key(&known.secret)));
            tracing::info!("a previous cluster secret has expired in this process");
        }
    }
}

/// Returns whether a secret of several lines has a known one among them: the mark of the old secret
/// is missing.
fn is_line_of(known: &Secret, new: &Secret) -> bool {
    known != new && new.reveal().lines().any(|line| line.trim() == known.reveal())
}

fn key(secret: &Secret) -> ClaimKey {
    ClaimKey::new(secret.reveal().as_bytes())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use zot_cluster::{CallerKnows, ClusterCall, UntrustedCaller};

    use super::*;

    fn secrets(texts: &[&str]) -> Vec<Secret> {
        texts.iter().map(|text| Secret::new(*text)).collect()
    }

    /// Returns the secrets out of "one", "two" and "three" that are accepted.
    fn accepted(keys: &ClaimKeys) -> Vec<&'static str> {
        let is_accepted = |secret: &&str| {
            keys.check(
                ClusterCall::Status,
                &[ClaimKey::new(secret.as_bytes()).prove(ClusterCall::Status)],
            )
            .is_ok()
        };
        ["one", "two", "three"].into_iter().filter(is_accepted).collect()
    }

    #[test]
    fn a_secret_that_was_replaced_is_valid_for_a_day() {
        let (known, now) = (ClaimSecrets::new(secrets(&["one"])), Instant::now());
        let keys = known.keys.clone();
        known.take(secrets(&["two"]), now).unwrap();
        assert_eq!(accepted(&keys), ["one", "two"]);
        // The file names it again, and then no more.
        known.take(secrets(&["two", "one"]), now).unwrap();
        known.end_old(now + VALID_AFTERWARDS * 2);
        assert_eq!(accepted(&keys), ["one", "two"]);
        known.take(secrets(&["two"]), now).unwrap();
        known.end_old(now + VALID_AFTERWARDS / 2);
        assert_eq!(accepted(&keys), ["one", "two"]);
        known.end_old(now + VALID_AFTERWARDS);
        assert_eq!(accepted(&keys), ["two"]);
    }

    #[test]
    fn the_old_secret_without_its_mark_is_a_mistake_that_changes_nothing() {
        let known = ClaimSecrets::new(secrets(&["one"]));
        assert!(
            known
                .take(secrets(&["two\none"]), Instant::now())
                .unwrap_err()
                .contains("must begin with `old:`")
        );
        assert_eq!(accepted(&known.keys), ["one"]);
    }

    #[test]
    fn a_changed_file_is_taken_over_and_a_broken_one_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("claim.key");
        let cluster =
            ClusterConfig { claim_key_file: Some(file.clone()), ..ClusterConfig::default() };
        let known = ClaimSecrets::new(secrets(&["the secret of before"]));
        let knows = |secret: &str| {
            known.keys.check(
                ClusterCall::Status,
                &[ClaimKey::new(secret.as_bytes()).prove(ClusterCall::Status)],
            )
        };
        for broken in [None, Some(""), Some("short"), Some("the secret of today\nold: short")] {
            if let Some(broken) = broken {
                fs::write(&file, broken).unwrap();
            }
            known.read(&cluster);
            assert_eq!(knows("the secret of before"), Ok(CallerKnows::NewestSecret), "{broken:?}");
            assert_eq!(knows("the secret of today"), Err(UntrustedCaller::Seal), "{broken:?}");
        }
        fs::write(&file, "the secret of today").unwrap();
        known.read(&cluster);
        assert_eq!(knows("the secret of today"), Ok(CallerKnows::NewestSecret));
        assert_eq!(knows("the secret of before"), Ok(CallerKnows::OldSecret));
    }
}
