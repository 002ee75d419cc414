//! When each repository is synced next, and the result of its last sync.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, SystemTime},
};

use parking_lot::Mutex;
use tokio::sync::watch;
use zot_contract::RegistryError;
use zot_oci::RepositoryName;
use zot_runtime::telemetry::chain;
use zot_timing::ExponentialBackoff;

use super::{CopyCounts, CopyOutcome, Owns};
use crate::failure::UpstreamFailure;

/// The pause after the first failure. Each further one doubles it, up to the interval of the
/// schedule.
const FIRST_PAUSE: Duration = Duration::from_secs(10);

/// The repositories of one registry that are mirrored by scheduled sync.
#[derive(Debug, Default)]
pub(super) struct CopySchedule {
    /// When the list of repositories is due again. It is due at once at first.
    list_due: Option<Instant>,
    list_failed: Option<CopyFailures>,
    /// By their names here.
    repositories: BTreeMap<RepositoryName, PlannedRepository>,
    /// The sum of the copies that have ended and are not reported yet.
    pub(super) copied: CopyCounts,
    /// Notifies those who wait for a turn that a copy has ended.
    ended: watch::Sender<()>,
}

/// A repository to copy.
#[derive(Debug)]
pub(super) struct ScheduledRepository {
    pub(super) here: RepositoryName,
    /// Its name at the upstream.
    pub(super) there: RepositoryName,
    /// The entry of `content` that names it.
    pub(super) rule: usize,
}

#[derive(Debug)]
struct PlannedRepository {
    there: RepositoryName,
    rule: usize,
    due: Instant,
    is_running: bool,
    /// The end of the last copy without a failure.
    copied_at: Option<SystemTime>,
    /// The beginning of the last copy that found the tags, also if some images failed.
    checked_at: Option<SystemTime>,
    last: CopyCounts,
    bytes: u64,
    failed: Option<CopyFailures>,
}

/// Failures in a row, and the last of them.
#[derive(Debug)]
struct CopyFailures {
    times: u32,
    reason: String,
}

/// How the copies of a repository went.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyState {
    /// The repository here; nothing for the upstream's repository list.
    pub repository: Option<RepositoryName>,
    /// Its name at the upstream; empty for the list.
    pub there: String,
    /// Whether it is being copied.
    pub is_running: bool,
    /// The last copy.
    pub last: CopyCounts,
    /// When that ended without a failure.
    pub copied_at: Option<SystemTime>,
    /// When the next one begins.
    pub next_at: SystemTime,
    /// The bytes that were copied since this process started.
    pub bytes: u64,
    /// Why the last copy failed.
    pub failure: Option<String>,
}

impl CopySchedule {
    pub(super) fn is_list_due(&self) -> bool {
        self.list_due.is_none_or(|due| due <= Instant::now())
    }

    /// Takes the repositories that the upstream has now. After a `failure`, the list may lack some,
    /// and the ones before stay.
    pub(super) fn take_list(
        &mut self,
        listed: Vec<ScheduledRepository>,
        failure: Option<UpstreamFailure>,
        upstream: &str,
        interval: Duration,
    ) {
        let now = Instant::now();
        let mut before = std::mem::take(&mut self.repositories);
        for ScheduledRepository { here, there, rule } in listed {
            let known = before.remove(&here).filter(|known| known.there == there);
            let new = || PlannedRepository {
                there,
                rule,
                due: now,
                is_running: false,
                copied_at: None,
                checked_at: None,
                last: CopyCounts::default(),
                bytes: 0,
                failed: None,
            };
            // If two repositories have one name here, the first one counts.
            self.repositories.entry(here).or_insert_with(|| known.unwrap_or_else(new));
        }
        let pause = match failure {
            None => {
                self.list_failed = None;
                interval
            }
            Some(failure) => {
                self.repositories.append(&mut before);
                fail(
                    &mut self.list_failed,
                    chain(&failure).to_string(),
                    interval,
                    |reason, pause| {
                        tracing::warn!(
                            upstream,
                            reason,
                            "could not list the repositories of {upstream}, next try in {pause:?}"
                        );
                    },
                )
            }
        };
        self.list_due = Some(now + pause);
    }

    /// Returns the repositories that are due, among those that this process `owns`. The ones that
    /// have waited longest come first.
    pub(super) fn due(&self, owns: Owns<'_>) -> Vec<ScheduledRepository> {
        let now = Instant::now();
        let mut due: Vec<_> = self
            .repositories
            .iter()
            .filter(|(here, entry)| entry.is_due(now) && owns(here))
            .collect();
        due.sort_by_key(|(_, entry)| entry.due);
        due.into_iter().map(|(here, entry)| entry.planned(here)).collect()
    }

    /// Returns all repositories that this process `owns`. Those that are being copied come last.
    pub(super) fn all(&self, owns: Owns<'_>) -> Vec<ScheduledRepository> {
        let mut all: Vec<_> = self.repositories.iter().filter(|(here, _)| owns(here)).collect();
        all.sort_by_key(|(_, entry)| entry.is_running);
        all.into_iter().map(|(here, entry)| entry.planned(here)).collect()
    }

    /// Counts the repositories whose last copy failed, among those that this process `owns`. The
    /// list of repositories counts as one.
    pub(super) fn failing(&self, owns: Owns<'_>) -> usize {
        let failing =
            self.repositories.iter().filter(|(here, entry)| entry.failed.is_some() && owns(here));
        failing.count() + usize::from(self.list_failed.is_some())
    }

    /// Makes everything due.
    #[cfg(test)]
    pub(super) fn hurry(&mut self) {
        let now = Instant::now();
        self.list_due = None;
        self.repositories.values_mut().for_each(|entry| entry.due = now);
    }

    fn end(
        &mut self,
        here: &RepositoryName,
        upstream: &str,
        outcome: &CopyOutcome,
        interval: Duration,
    ) {
        let CopyOutcome { copied, failure, checked_at } = outcome;
        self.copied = self.copied + *copied;
        let Some(entry) = self.repositories.get_mut(here) else { return };
        entry.bytes += copied.bytes;
        entry.last = *copied;
        entry.checked_at = checked_at.or(entry.checked_at);
        let pause = match failure {
            None => {
                (entry.copied_at, entry.failed) = (Some(SystemTime::now()), None);
                interval
            }
            Some(failure) => fail(&mut entry.failed, reason(failure), interval, |reason, pause| {
                tracing::warn!(repository = %here, upstream, reason, "could not copy {here} from {upstream}, next try in {pause:?}");
            }),
        };
        entry.due = Instant::now() + pause;
    }

    pub(super) fn states(&self) -> Vec<CopyState> {
        let (now, time) = (Instant::now(), SystemTime::now());
        let at = |due: Instant| time + due.saturating_duration_since(now);
        let list = self.list_failed.as_ref().map(|failed| CopyState {
            repository: None,
            there: String::new(),
            is_running: false,
            last: CopyCounts::default(),
            copied_at: None,
            next_at: self.list_due.map_or(time, at),
            bytes: 0,
            failure: Some(failed.reason.clone()),
        });
        let repositories = self.repositories.iter().map(|(here, entry)| CopyState {
            repository: Some(here.clone()),
            there: entry.there.to_string(),
            is_running: entry.is_running,
            last: entry.last,
            copied_at: entry.copied_at,
            next_at: at(entry.due),
            bytes: entry.bytes,
            failure: entry.failed.as_ref().map(|failed| failed.reason.clone()),
        });
        list.into_iter().chain(repositories).collect()
    }
}

impl PlannedRepository {
    fn is_due(&self, now: Instant) -> bool {
        self.due <= now && !self.is_running
    }

    fn planned(&self, here: &RepositoryName) -> ScheduledRepository {
        ScheduledRepository { here: here.clone(), there: self.there.clone(), rule: self.rule }
    }
}

/// The exclusive turn to copy a repository. Nobody else copies it until this is dropped.
pub(super) struct CopyTurn<'a> {
    plan: &'a Mutex<CopySchedule>,
    here: &'a RepositoryName,
    /// When its tags were examined last.
    pub(super) checked_at: Option<SystemTime>,
}

impl<'a> CopyTurn<'a> {
    /// Returns nothing if the repository is not due, or is being copied.
    pub(super) fn take(plan: &'a Mutex<CopySchedule>, here: &'a RepositoryName) -> Option<Self> {
        let mut planned = plan.lock();
        let entry =
            planned.repositories.get_mut(here).filter(|entry| entry.is_due(Instant::now()))?;
        entry.is_running = true;
        Some(Self { plan, here, checked_at: entry.checked_at })
    }

    /// Takes the turn whether the repository is due or not, and waits while it is being copied.
    /// Returns nothing if it has left the plan.
    pub(super) async fn wait(
        plan: &'a Mutex<CopySchedule>,
        here: &'a RepositoryName,
    ) -> Option<Self> {
        loop {
            let mut ended = {
                let mut planned = plan.lock();
                let entry = planned.repositories.get_mut(here)?;
                if !entry.is_running {
                    entry.is_running = true;
                    return Some(Self { plan, here, checked_at: entry.checked_at });
                }
                planned.ended.subscribe()
            };
            ended.changed().await.ok()?;
        }
    }

    /// Notes the result.
    pub(super) fn end(self, upstream: &str, outcome: &CopyOutcome, interval: Duration) {
        self.plan.lock().end(self.here, upstream, outcome, interval);
    }
}

impl Drop for CopyTurn<'_> {
    fn drop(&mut self) {
        let mut plan = self.plan.lock();
        if let Some(entry) = plan.repositories.get_mut(self.here) {
            entry.is_running = false;
        }
        plan.ended.send_replace(());
    }
}

/// Counts a failure and returns the pause after it. Only the first in a row is logged.
fn fail(
    failed: &mut Option<CopyFailures>,
    reason: String,
    interval: Duration,
    log: impl FnOnce(&str, Duration),
) -> Duration {
    let times = failed.as_ref().map_or(0, |failed| failed.times);
    let pause = ExponentialBackoff::new(FIRST_PAUSE, interval).pause(times);
    if times == 0 {
        log(&reason, pause);
    }
    *failed = Some(CopyFailures { times: times.saturating_add(1), reason });
    pause
}

/// Why a copy failed, for people.
fn reason(error: &RegistryError) -> String {
    match error {
        RegistryError::NameUnknown { .. } => {
            "the upstream has no such repository, or denies access to it".to_owned()
        }
        error => chain(error).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn planned(name: &str) -> ScheduledRepository {
        ScheduledRepository { here: name.parse().unwrap(), there: name.parse().unwrap(), rule: 0 }
    }

    fn due(plan: &CopySchedule) -> Vec<String> {
        plan.due(&|name| name.as_str() != "of-another")
            .into_iter()
            .map(|planned| planned.here.to_string())
            .collect()
    }

    #[test]
    fn each_repository_is_due_once_in_an_interval_and_sooner_after_a_failure() {
        let plan = Mutex::new(CopySchedule::default());
        assert!(plan.lock().is_list_due());
        plan.lock().take_list(["a", "b", "of-another"].map(planned).into(), None, "there", HOUR);
        assert!(!plan.lock().is_list_due());
        assert_eq!(due(&plan.lock()), ["a", "b"]);
        let [a, b] = ["a", "b"].map(|name| name.parse().unwrap());
        drop(CopyTurn::take(&plan, &a));
        let turn = CopyTurn::take(&plan, &a).unwrap();
        assert!(CopyTurn::take(&plan, &a).is_none());
        assert_eq!(due(&plan.lock()), ["b"], "it is being copied");
        turn.end("there", &CopyOutcome::default(), HOUR);
        assert!(CopyTurn::take(&plan, &a).is_none(), "it is not due any more");
        let mut plan = plan.into_inner();
        let failed = || CopyOutcome {
            failure: Some(RegistryError::NameUnknown { repository: "b".parse().unwrap() }),
            ..CopyOutcome::default()
        };
        for _ in 0..2 {
            plan.end(&b, "there", &failed(), HOUR);
        }
        assert_eq!(due(&plan), [""; 0]);
        let states = plan.states();
        let wait =
            |state: &CopyState| state.next_at.duration_since(SystemTime::now()).unwrap().as_secs();
        assert!(wait(&states[0]) > 3500 && (15..=20).contains(&wait(&states[1])), "{states:?}");
        assert!(
            states[0].copied_at.is_some()
                && states[1].failure.as_ref().unwrap().contains("no such repository")
        );
        assert_eq!((plan.failing(&|_| true), plan.failing(&|name| name.as_str() == "a")), (1, 0));
        plan.take_list(vec![planned("c")], Some(UpstreamFailure::Absent), "there", HOUR);
        assert_eq!(plan.states().len(), 5, "the repositories stay, and the failure is shown");
        assert_eq!(plan.failing(&|_| true), 2);
        assert_eq!(due(&plan), ["c"], "its name is known without the list");
        plan.take_list(vec![planned("b")], None, "there", HOUR);
        assert_eq!(plan.states().len(), 1);
        plan.hurry();
        assert_eq!(due(&plan), ["b"]);
    }
}
