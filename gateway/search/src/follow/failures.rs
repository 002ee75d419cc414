//! Repositories that could not be read completely: when they are retried, and with which timeout.

use std::collections::HashMap;

use zot_oci::RepositoryName;

use super::stale_subjects::StaleSubjects;

/// The failures in a row after which a repository is read without the parts that cannot be read.
const PATIENCE: u32 = 3;

/// The longest pause before a repository is read again of which nothing could be read, in rounds.
const PAUSE_MAX: u32 = 12;
/// The same for a repository of which parts could not be read. They may never be readable again,
/// and a failing disk needs long for each attempt.
const PAUSE_FOR_PARTS_MAX: u32 = 120;

/// The maximum number of repositories that the log names.
const NAMED_MAX: usize = 10;

/// The repositories that could not be read, or not whole, when they were read last.
#[derive(Debug, Default)]
pub(super) struct IndexingFailures(HashMap<RepositoryName, IndexingFailure>);

#[derive(Debug)]
struct IndexingFailure {
    /// How often in a row it failed.
    times: u32,
    /// The rounds until it is read again; zero if its turn has come.
    pause: u32,
    /// The manifests to describe anew.
    subjects: StaleSubjects,
}

impl IndexingFailures {
    /// Notes that a repository failed again, and plans the next attempt.
    pub(super) fn add(
        &mut self,
        name: RepositoryName,
        subjects: StaleSubjects,
        is_partly_read: bool,
    ) {
        let failure = self.0.entry(name).or_insert_with(|| IndexingFailure {
            times: 0,
            pause: 0,
            subjects: StaleSubjects::none(),
        });
        failure.times = failure.times.saturating_add(1);
        failure.subjects.add(subjects);
        let pause = 2_u32.saturating_pow(failure.times.saturating_sub(PATIENCE));
        failure.pause = pause.min(if is_partly_read { PAUSE_FOR_PARTS_MAX } else { PAUSE_MAX });
    }

    /// Forgets a repository that was read whole.
    pub(super) fn remove(&mut self, name: &RepositoryName) {
        self.0.remove(name);
    }

    /// Cancels the planned attempt, because the repository is read now. Returns the manifests to
    /// describe anew.
    pub(super) fn begin(&mut self, name: &RepositoryName) -> StaleSubjects {
        let Some(failure) = self.0.get_mut(name) else { return StaleSubjects::none() };
        failure.pause = 0;
        std::mem::replace(&mut failure.subjects, StaleSubjects::none())
    }

    /// Begins a round, and returns the repositories whose turn has come.
    pub(super) fn next_round(&mut self) -> Vec<RepositoryName> {
        let mut due = Vec::new();
        for (name, failure) in self.0.iter_mut().filter(|(_, failure)| failure.pause > 0) {
            failure.pause -= 1;
            due.extend((failure.pause == 0).then(|| name.clone()));
        }
        due
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a repository failed so often that it is read without the parts that cannot be read.
    pub(super) fn are_many(&self, name: &RepositoryName) -> bool {
        self.0.get(name).is_some_and(|failure| failure.times >= PATIENCE)
    }

    /// Whether the log should name a repository that fails once more: the first time that parts of
    /// it are missing, unless this happens to very many.
    pub(super) fn are_news(&self, name: &RepositoryName) -> bool {
        let named =
            self.0.values().filter(|failure| failure.times > PATIENCE).take(NAMED_MAX).count();
        named < NAMED_MAX && self.0.get(name).is_some_and(|failure| failure.times == PATIENCE)
    }

    /// Whether a repository failed, but not often.
    pub(super) fn are_fresh(&self) -> bool {
        self.0.values().any(|failure| failure.times < PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rounds after which a repository is read again that has failed so often.
    fn pause(times: u32, is_partly_read: bool) -> usize {
        let (mut failures, name) =
            (IndexingFailures::default(), "a".parse::<RepositoryName>().unwrap());
        (0..times).for_each(|_| failures.add(name.clone(), StaleSubjects::none(), is_partly_read));
        1 + std::iter::from_fn(|| Some(failures.next_round()))
            .position(|due| due == [name.clone()])
            .unwrap()
    }

    #[test]
    fn pauses_grow_up_to_a_limit() {
        assert_eq!(
            [1, 2, 3, 4, 5, 6, 9, 99].map(|times| pause(times, false)),
            [1, 1, 1, 2, 4, 8, 12, 12]
        );
        assert_eq!([9, 99].map(|times| pause(times, true)), [64, 120]);
    }

    #[test]
    fn the_log_names_a_repository_once_and_only_some_of_many() {
        let mut failures = IndexingFailures::default();
        let names: Vec<RepositoryName> =
            (0..20).map(|number| format!("r{number}").parse().unwrap()).collect();
        let mut named = 0;
        for name in names.iter().cycle().take(names.len() * 10) {
            named += usize::from(failures.are_news(name));
            failures.add(name.clone(), StaleSubjects::none(), true);
        }
        assert_eq!(named, NAMED_MAX);
    }
}
