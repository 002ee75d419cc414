//! The indexing queue, in priority order.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use zot_contract::{RegistryChanges, UserName};
use zot_oci::{Digest, RepositoryName};

use super::{failures::IndexingFailures, stale_subjects::StaleSubjects};

/// The maximum number of repositories without which searches are served, because nothing of them
/// can be read. More than these are an outage, and searches wait for its end.
const HOPELESS_MAX: usize = 10;

/// Something to read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum IndexingTask {
    /// The names of all repositories and users.
    Names(StaleSubjects),
    /// The record of a user.
    User(UserName),
    /// The images of a repository.
    Repository(RepositoryName, StaleSubjects),
}

/// The result of a task.
#[derive(Debug)]
pub(super) enum IndexingOutcome {
    /// Everything was read.
    Whole,
    /// A part of the repository could not be read. These manifests have to be described anew.
    Partly(BTreeSet<Digest>),
    /// Nothing was read.
    Failed,
}

/// The things to read.
#[derive(Debug, Default)]
pub(super) struct IndexingQueue {
    names: Option<StaleSubjects>,
    /// Whether the names are being read, or could not be read.
    is_listing: bool,
    users: BTreeSet<UserName>,
    /// Repositories that changed. They come before the others.
    changed: BTreeMap<RepositoryName, StaleSubjects>,
    others: BTreeMap<RepositoryName, StaleSubjects>,
    /// Repositories that are being read.
    reading: HashSet<RepositoryName>,
    /// Repositories that were not read since they were listed.
    unread: HashSet<RepositoryName>,
    /// Those of them that failed so often that it is not worth waiting for them.
    hopeless: HashSet<RepositoryName>,
    /// Repositories that are read again later.
    failures: IndexingFailures,
    /// Other tasks that failed, until [`Self::try_again`].
    failed: Vec<IndexingTask>,
}

impl IndexingQueue {
    /// Adds what a report names.
    pub(super) fn report(&mut self, changes: RegistryChanges) {
        changes.users.into_iter().for_each(|name| self.add(IndexingTask::User(name)));
        for (name, subjects) in changes.repositories {
            add(&mut self.changed, name, StaleSubjects::These(subjects));
        }
        if changes.others {
            self.add(IndexingTask::Names(StaleSubjects::All));
        }
    }

    /// Adds a task that can wait.
    pub(super) fn add(&mut self, task: IndexingTask) {
        match task {
            IndexingTask::Names(subjects) => {
                self.names.get_or_insert_with(StaleSubjects::none).add(subjects)
            }
            // Each login changes one of these, and none has stars.
            IndexingTask::User(name) if name.is_of_gateway_values() => {}
            IndexingTask::User(name) => {
                self.users.insert(name);
            }
            IndexingTask::Repository(name, subjects) => {
                if !self.hopeless.contains(&name) {
                    self.unread.insert(name.clone());
                }
                add(&mut self.others, name, subjects);
            }
        }
    }

    /// Takes the next task; nothing if there is none that can be done now.
    pub(super) fn next(&mut self) -> Option<IndexingTask> {
        if let Some(subjects) = self.names.take() {
            self.is_listing = true;
            return Some(IndexingTask::Names(subjects));
        }
        if let Some(user) = self.users.pop_first() {
            return Some(IndexingTask::User(user));
        }
        let free = |waiting: &BTreeMap<RepositoryName, StaleSubjects>| {
            waiting.keys().find(|name| !self.reading.contains(*name)).cloned()
        };
        let name = free(&self.changed).or_else(|| free(&self.others))?;
        let mut subjects = self.failures.begin(&name);
        [&mut self.changed, &mut self.others]
            .into_iter()
            .filter_map(|waiting| waiting.remove(&name))
            .for_each(|more| subjects.add(more));
        self.reading.insert(name.clone());
        Some(IndexingTask::Repository(name, subjects))
    }

    /// Notes the result of a task. What could not be read is read again later.
    pub(super) fn done(&mut self, task: IndexingTask, outcome: IndexingOutcome) {
        match (task, outcome) {
            (IndexingTask::Repository(name, subjects), outcome) => {
                self.done_with(name, subjects, outcome)
            }
            (task, IndexingOutcome::Failed) => self.failed.push(task),
            (IndexingTask::Names(_), _) => self.is_listing = false,
            (IndexingTask::User(_), _) => {}
        }
    }

    fn done_with(
        &mut self,
        name: RepositoryName,
        subjects: StaleSubjects,
        outcome: IndexingOutcome,
    ) {
        self.reading.remove(&name);
        if !matches!(outcome, IndexingOutcome::Failed) {
            self.unread.remove(&name);
            self.hopeless.remove(&name);
        }
        match outcome {
            IndexingOutcome::Whole => self.failures.remove(&name),
            IndexingOutcome::Partly(manifests) => {
                self.failures.add(name, StaleSubjects::These(manifests), true)
            }
            IndexingOutcome::Failed => {
                if self.failures.are_many(&name) && self.unread.remove(&name) {
                    self.hopeless.insert(name.clone());
                }
                self.failures.add(name, subjects, false);
            }
        }
    }

    /// Begins a round: what failed is read again when its turn has come.
    pub(super) fn try_again(&mut self) {
        std::mem::take(&mut self.failed).into_iter().for_each(|task| self.add(task));
        for name in self.failures.next_round() {
            add(&mut self.others, name, StaleSubjects::none());
        }
    }

    /// Whether something failed and is read again later.
    pub(super) fn has_failed(&self) -> bool {
        !self.failed.is_empty() || !self.failures.is_empty()
    }

    /// Whether something failed lately.
    pub(super) fn is_troubled(&self) -> bool {
        !self.failed.is_empty() || self.failures.are_fresh()
    }

    /// Whether a task concerns a repository that failed so often that it is read without the parts
    /// that cannot be read.
    pub(super) fn is_stuck(&self, task: &IndexingTask) -> bool {
        if let IndexingTask::Repository(name, _) = task {
            self.failures.are_many(name)
        } else {
            false
        }
    }

    /// Whether the log should name a repository that fails once more.
    pub(super) fn is_news(&self, name: &RepositoryName) -> bool {
        self.failures.are_news(name)
    }

    /// The number of repositories for which searches wait; nothing while their names are not known.
    pub(super) fn left(&self) -> Option<usize> {
        let hopeless = self.hopeless.len();
        let hopeless = if hopeless > HOPELESS_MAX { hopeless } else { 0 };
        (self.names.is_none() && !self.is_listing).then(|| self.unread.len() + hopeless)
    }
}

fn add(
    waiting: &mut BTreeMap<RepositoryName, StaleSubjects>,
    name: RepositoryName,
    subjects: StaleSubjects,
) {
    waiting.entry(name).or_insert_with(StaleSubjects::none).add(subjects);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> RepositoryName {
        text.parse().unwrap()
    }

    #[test]
    fn changes_come_first_and_no_repository_is_read_twice_at_a_time() {
        let mut queue = IndexingQueue::default();
        for other in ["a", "b", "c"] {
            queue.add(IndexingTask::Repository(name(other), StaleSubjects::All));
        }
        let subject = Digest::sha256(b"x");
        let changed = |name: &str, subjects: &[Digest]| RegistryChanges {
            repositories: [(name.parse().unwrap(), subjects.iter().copied().collect())].into(),
            ..RegistryChanges::default()
        };
        queue.report(changed("c", &[]));
        let first = queue.next().unwrap();
        assert_eq!(first, IndexingTask::Repository(name("c"), StaleSubjects::All));
        queue.report(changed("c", &[subject]));
        assert_eq!(queue.next(), Some(IndexingTask::Repository(name("a"), StaleSubjects::All)));
        assert_eq!(queue.left(), Some(3));
        queue.done(first, IndexingOutcome::Whole);
        assert_eq!(
            queue.next(),
            Some(IndexingTask::Repository(name("c"), StaleSubjects::These([subject].into())))
        );
        assert_eq!(queue.next(), Some(IndexingTask::Repository(name("b"), StaleSubjects::All)));
        assert_eq!(queue.next(), None);
    }

    #[test]
    fn failed_tasks_wait_and_are_still_left() {
        let mut queue = IndexingQueue::default();
        queue.report(RegistryChanges::of_anything());
        assert_eq!(queue.left(), None);
        let names = queue.next().unwrap();
        assert_eq!(queue.left(), None);
        queue.done(names.clone(), IndexingOutcome::Failed);
        assert_eq!((queue.next(), queue.left(), queue.has_failed()), (None, None, true));
        queue.try_again();
        assert_eq!(queue.next(), Some(names));
    }

    #[test]
    fn searches_do_without_a_few_repositories_that_cannot_be_read_but_wait_in_an_outage() {
        let left = |count: usize| {
            let mut queue = IndexingQueue::default();
            (0..count).for_each(|number| {
                queue.add(IndexingTask::Repository(name(&format!("r{number}")), StaleSubjects::All))
            });
            [(); 4].map(|()| {
                while let Some(task) = queue.next() {
                    queue.done(task, IndexingOutcome::Failed);
                }
                queue.try_again();
                queue.left().unwrap()
            })
        };
        let few = HOPELESS_MAX;
        assert_eq!(left(few), [few, few, few, 0]);
        assert_eq!(left(few + 1), [few + 1; 4]);
    }

    #[test]
    fn parts_that_could_not_be_read_are_read_again_alone() {
        let (mut queue, missing) =
            (IndexingQueue::default(), BTreeSet::from([Digest::sha256(b"x")]));
        queue.add(IndexingTask::Repository(name("a"), StaleSubjects::All));
        let whole = queue.next().unwrap();
        queue.done(whole, IndexingOutcome::Partly(missing.clone()));
        assert_eq!((queue.next(), queue.left()), (None, Some(0)));
        queue.try_again();
        assert_eq!(
            queue.next(),
            Some(IndexingTask::Repository(name("a"), StaleSubjects::These(missing)))
        );
    }
}
