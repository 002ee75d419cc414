//! Repositories by the parts of their names, such as the teams that have them.

use std::{cmp::Reverse, collections::BTreeMap};

use super::ReaderIndex;
use crate::index::RepositorySum;

/// The maximum number of groups that are shown.
const SHOWN_MAX: usize = 100;

/// A repository, or all repositories whose names begin with the same parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameGroup {
    /// The parts of the name that all have.
    pub name: String,
    /// The number of repositories.
    pub repositories: usize,
    /// The size of their images, in bytes. Layers that several repositories share count for each.
    pub size: u64,
    /// Whether there is a repository with just this name.
    pub is_repository: bool,
}

/// The groups of all repositories below a part of their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameGroups {
    /// The largest groups, the first one larger than the others.
    pub largest: Vec<NameGroup>,
    /// The number of the other groups.
    pub others: usize,
    /// The size of the others, in bytes.
    pub others_size: u64,
    /// The number of all repositories.
    pub repositories: usize,
    /// The number of their tags.
    pub tags: usize,
}

impl NameGroups {
    fn of<'n>(groups: impl Iterator<Item = (&'n str, RepositorySum)>) -> Self {
        let mut groups: Vec<(&str, RepositorySum)> = groups.collect();
        let (mut repositories, mut tags) = (0, 0);
        for (_, sum) in &groups {
            (repositories, tags) = (repositories + sum.repositories, tags + sum.tags);
        }
        let size = |(_, sum): &(&str, RepositorySum)| Reverse(sum.size);
        let shown = groups.len().min(SHOWN_MAX);
        if shown < groups.len() {
            groups.select_nth_unstable_by_key(shown, size);
        }
        let (largest, others) = groups.split_at_mut(shown);
        largest.sort_by_key(size);
        let bytes = |size: u128| u64::try_from(size).unwrap_or(u64::MAX);
        let group = |(name, sum): &(&str, RepositorySum)| NameGroup {
            name: (*name).to_owned(),
            repositories: sum.repositories,
            size: bytes(sum.size),
            is_repository: sum.is_repository,
        };
        Self {
            largest: largest.iter().map(group).collect(),
            others: others.len(),
            others_size: bytes(others.iter().map(|(_, sum)| sum.size).sum()),
            repositories,
            tags,
        }
    }
}

impl ReaderIndex<'_> {
    /// Groups the repositories below a part of their names, or all, by the next part.
    pub fn names(&self, within: &str) -> NameGroups {
        if within.is_empty() && self.reader.sees_everything() {
            return NameGroups::of(
                self.index.ranking.teams.iter().map(|(name, sum)| (&**name, *sum)),
            );
        }
        let mut groups: BTreeMap<&str, RepositorySum> = BTreeMap::new();
        for (name, repository) in self.index.visible(self.reader) {
            let name = name.as_str();
            let Some(rest) = below(name, within) else { continue };
            let part = rest.split('/').next().unwrap_or(rest);
            let end = name.len() - rest.len() + part.len();
            let whole = name.get(..end).unwrap_or(name);
            groups.entry(whole).or_default().add(repository, part == rest);
        }
        NameGroups::of(groups.into_iter())
    }
}

/// The parts of a name that follow `within`; all if that is empty.
pub(super) fn below<'n>(name: &'n str, within: &str) -> Option<&'n str> {
    if within.is_empty() { Some(name) } else { name.strip_prefix(within)?.strip_prefix('/') }
}

/// Whether a name begins with the parts `within`, or is the same.
pub(super) fn is_within(name: &str, within: &str) -> bool {
    name == within || below(name, within).is_some()
}
