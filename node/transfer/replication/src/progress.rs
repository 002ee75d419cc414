//! Tracks the replication results of a site or a target. Each failure is logged once, when it
//! begins.

use std::collections::HashMap;

use parking_lot::Mutex;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_registry_client::PeerError;
use zot_storage::{ComparedTag, StampedChange};

use super::{message::FailedChange, metrics};

/// The most repositories that are remembered for a site or a target.
const REPOSITORIES_MAX: usize = 100_000;
/// The difference between two clocks that is worth a warning, in milliseconds.
const CLOCK_DIFFERENCE_MAX_MS: u64 = 30_000;

/// The results of the work with a site or a target.
#[derive(Debug)]
pub(super) struct PeerProgress {
    name: String,
    pub(super) noted: Mutex<NotedProgress>,
}

#[derive(Debug, Default)]
pub(super) struct NotedProgress {
    pub(super) unreachable: Option<String>,
    pub(super) unlisted: Option<String>,
    /// Whether the patterns selected no repository at the last comparison.
    matches_nothing: bool,
    pub(super) compared_unix_ms: Option<u64>,
    pub(super) clock_ahead_ms: Option<i64>,
    pub(super) conflicts: u64,
    pub(super) last_conflict: Option<String>,
    pub(super) repositories: HashMap<RepositoryName, RepositoryProgress>,
}

#[derive(Debug, Default)]
pub(super) struct RepositoryProgress {
    pub(super) sent_unix_ms: Option<u64>,
    pub(super) received_unix_ms: Option<u64>,
    /// The failures of the queue and of the last offer of everything.
    pub(super) sending: Option<String>,
    pub(super) offering: Option<String>,
    /// The failure of a change from the other site, with its reference if it concerns one.
    pub(super) taking: Option<(Option<ManifestReference>, String)>,
}

type DeliveryResult = Result<Vec<FailedChange>, PeerError>;

impl PeerProgress {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), noted: Mutex::default() }
    }

    pub(super) fn unreachable(&self, reason: &str) {
        let site = &self.name;
        if self.noted.lock().unreachable.replace(reason.to_owned()).is_none() {
            tracing::warn!(
                site,
                error = reason,
                "replication with {site} is interrupted; changes wait until it is back"
            );
        }
    }

    pub(super) fn reached(&self) {
        let site = &self.name;
        if self.noted.lock().unreachable.take().is_some() {
            tracing::info!(site, "replication with {site} works again");
        }
    }

    /// Notes whether the repositories of a site could be listed.
    pub(super) fn listed(&self, failure: Option<&PeerError>) {
        let site = &self.name;
        let error = failure.map(ToString::to_string);
        let before = std::mem::replace(&mut self.noted.lock().unlisted, error.clone());
        if let (None, Some(error)) = (before, error) {
            tracing::warn!(
                site,
                error,
                "could not compare the repositories with {site}; trying again"
            );
        }
    }

    /// Notes whether the patterns select no repository.
    pub(super) fn note_mismatch(&self, warning: Option<String>) {
        let site = &self.name;
        let before = std::mem::replace(&mut self.noted.lock().matches_nothing, warning.is_some());
        if let (false, Some(warning)) = (before, warning) {
            tracing::warn!(site, "replication with {site}: {warning}");
        }
    }

    pub(super) fn compared(&self, now_unix_ms: u64) {
        self.noted.lock().compared_unix_ms = Some(now_unix_ms);
    }

    /// Whether the first comparison is still running, and a repository has not been sent yet.
    pub(super) fn awaits_first_comparison(&self, repository: &RepositoryName) -> bool {
        let noted = self.noted.lock();
        noted.compared_unix_ms.is_none() && !noted.repositories.contains_key(repository)
    }

    pub(super) fn note_clock(&self, theirs_unix_ms: u64, ours_unix_ms: u64) {
        let ahead = theirs_unix_ms.cast_signed().saturating_sub(ours_unix_ms.cast_signed());
        metrics::clock(&self.name, ahead);
        let is_far = |ahead: i64| ahead.unsigned_abs() > CLOCK_DIFFERENCE_MAX_MS;
        let before = self.noted.lock().clock_ahead_ms.replace(ahead);
        if is_far(ahead) && !before.is_some_and(is_far) {
            let site = &self.name;
            let seconds = ahead / 1000;
            tracing::warn!(
                site,
                seconds,
                "the clock of {site} differs from this machine's; changes are ordered by the median of all clocks until it is set"
            );
        }
    }

    /// Notes that a change of the site replaced one that it had not seen.
    pub(super) fn conflict(
        &self,
        repository: &RepositoryName,
        won: &StampedChange,
        lost: &StampedChange,
    ) {
        let shown =
            |digest: Option<Digest>| digest.map_or("a deletion".to_owned(), |it| it.to_string());
        let tag = &won.reference;
        let winner = shown(won.digest);
        let loser = shown(lost.digest);
        let text = format!(
            "{repository}:{tag}: {winner} of site {} replaced {loser} of site {}",
            won.site, lost.site
        );
        tracing::warn!(site = won.site, %repository, %tag, winner, loser, "two sites changed the same tag, and the later change wins; `zot tags history` shows the other image");
        metrics::changed(&self.name, "conflict");
        let mut noted = self.noted.lock();
        noted.conflicts += 1;
        noted.last_conflict = Some(text);
    }

    /// Notes that an immutable tag differs at the site. Each comparison finds that again.
    pub(super) fn immutable_conflict(
        &self,
        repository: &RepositoryName,
        ComparedTag { tag, here, there }: &ComparedTag,
        is_new: bool,
    ) {
        let [here, there] =
            [here, there].map(|digest| digest.map_or("deleted".to_owned(), |it| it.to_string()));
        let site = self.name.as_str();
        if is_new {
            tracing::warn!(site, %repository, %tag, here, there, "an immutable tag differs at another site; each site keeps its own until you resolve the conflict");
            metrics::changed(site, "conflict");
        }
        let mut noted = self.noted.lock();
        // After a restart, the status still shows that there is a conflict.
        noted.conflicts = (noted.conflicts + u64::from(is_new)).max(1);
        noted.last_conflict = Some(format!(
            "{repository}:{tag} is immutable: it is {here} here, and {there} at site {site}"
        ));
    }

    /// Notes the result of sending the queued changes of a repository.
    pub(super) fn sent(
        &self,
        repository: &RepositoryName,
        result: &DeliveryResult,
        now_unix_ms: u64,
    ) {
        self.note(repository, result, |progress, failure| {
            progress.sent_unix_ms =
                failure.is_none().then_some(now_unix_ms).or(progress.sent_unix_ms);
            std::mem::replace(&mut progress.sending, failure).is_some()
        });
    }

    /// Notes that no changes of a repository wait any more.
    pub(super) fn forget_sending(&self, repository: &RepositoryName) {
        if let Some(progress) = self.noted.lock().repositories.get_mut(repository) {
            progress.sending = None;
        }
    }

    /// Notes the result of offering a whole repository.
    pub(super) fn offered(
        &self,
        repository: &RepositoryName,
        result: &DeliveryResult,
        now_unix_ms: u64,
    ) {
        self.note(repository, result, |progress, failure| {
            progress.sent_unix_ms =
                failure.is_none().then_some(now_unix_ms).or(progress.sent_unix_ms);
            std::mem::replace(&mut progress.offering, failure).is_some()
        });
    }

    /// Notes the result of taking some changes of a repository, or all.
    pub(super) fn took(
        &self,
        repository: &RepositoryName,
        references: Option<&[ManifestReference]>,
        result: &DeliveryResult,
        now_unix_ms: u64,
    ) {
        let failed =
            result.as_ref().ok().and_then(|failed| Some(failed.first()?.reference.clone()));
        self.note(repository, result, |progress, failure| {
            let had_failed = progress.taking.is_some();
            match failure {
                Some(failure) => progress.taking = Some((failed, failure)),
                None => {
                    progress.received_unix_ms = Some(now_unix_ms);
                    // Other changes say nothing about the one that failed.
                    progress.taking.take_if(|(reference, _)| {
                        references
                            .zip(reference.as_ref())
                            .is_none_or(|(all, one)| all.contains(one))
                    });
                }
            }
            had_failed
        });
    }

    /// Lets `change` note a failure or a success. It returns whether there was a failure before.
    fn note(
        &self,
        repository: &RepositoryName,
        result: &DeliveryResult,
        change: impl FnOnce(&mut RepositoryProgress, Option<String>) -> bool,
    ) {
        let failure = match result.as_deref() {
            // That concerns all repositories.
            Err(PeerError::Unreachable { .. }) => return,
            Err(error) => Some(error.to_string()),
            Ok([]) => None,
            Ok([FailedChange { reference, reason }, ..]) => Some(format!("{reference}: {reason}")),
        };
        let repositories = &mut self.noted.lock().repositories;
        if repositories.len() >= REPOSITORIES_MAX && !repositories.contains_key(repository) {
            repositories.clear();
        }
        let had_failed =
            change(repositories.entry(repository.clone()).or_default(), failure.clone());
        if let Some(error) = failure.filter(|_| !had_failed) {
            let site = &self.name;
            tracing::warn!(site, %repository, error, "could not replicate {repository} with {site}; trying again");
        }
    }
}
