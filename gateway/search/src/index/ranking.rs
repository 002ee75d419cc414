//! Repository rankings for the home page. Each change of a repository updates them, so that the
//! page does not have to scan all repositories.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use zot_oci::RepositoryName;

use super::IndexedRepository;

/// The repositories that have images.
#[derive(Debug, Default)]
pub(crate) struct RepositoryRanking {
    /// The last change first.
    pub(crate) updated: BTreeSet<(Reverse<i64>, RepositoryName)>,
    /// Those that were pulled, the one with most pulls first.
    pub(crate) pulled: BTreeSet<(Reverse<u64>, RepositoryName)>,
    /// Their sums by the first part of their names.
    pub(crate) teams: BTreeMap<Box<str>, RepositorySum>,
}

/// The sums of some repositories.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RepositorySum {
    pub(crate) repositories: usize,
    pub(crate) tags: usize,
    /// The size of their images, in bytes. It is exact, because it also goes down again.
    pub(crate) size: u128,
    /// Whether the name of one of them ends here.
    pub(crate) is_repository: bool,
}

impl RepositorySum {
    /// Adds a repository. `ends_here` says whether its name has no further part.
    pub(crate) fn add(&mut self, repository: &IndexedRepository, ends_here: bool) {
        self.repositories += 1;
        self.tags += repository.tags.len();
        self.size += u128::from(repository.size);
        self.is_repository |= ends_here;
    }
}

impl RepositoryRanking {
    pub(super) fn add(&mut self, name: &RepositoryName, repository: &IndexedRepository) {
        if repository.tags.is_empty() {
            return;
        }
        self.updated.insert((Reverse(repository.updated_unix_ms), name.clone()));
        if repository.image_pulls > 0 {
            self.pulled.insert((Reverse(repository.image_pulls), name.clone()));
        }
        let team = first_part(name);
        let sum = match self.teams.get_mut(team) {
            Some(sum) => sum,
            None => self.teams.entry(team.into()).or_default(),
        };
        sum.add(repository, team == name.as_str());
    }

    pub(super) fn remove(&mut self, name: &RepositoryName, repository: &IndexedRepository) {
        if repository.tags.is_empty() {
            return;
        }
        self.updated.remove(&(Reverse(repository.updated_unix_ms), name.clone()));
        self.pulled.remove(&(Reverse(repository.image_pulls), name.clone()));
        let team = first_part(name);
        let Some(sum) = self.teams.get_mut(team) else { return };
        sum.repositories -= 1;
        sum.tags -= repository.tags.len();
        sum.size -= u128::from(repository.size);
        sum.is_repository &= team != name.as_str();
        if sum.repositories == 0 {
            self.teams.remove(team);
        }
    }
}

fn first_part(name: &RepositoryName) -> &str {
    name.components().next().unwrap_or(name.as_str())
}
