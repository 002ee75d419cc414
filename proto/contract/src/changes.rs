//! Change notifications from a registry, for the search index.

use std::collections::{BTreeMap, BTreeSet};

use zot_oci::{Digest, RepositoryName};

use crate::UserName;

/// The changes since the last report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistryChanges {
    /// The repositories whose tags or manifests changed, each with the manifests that were pushed or
    /// scanned, or whose referrers changed.
    pub repositories: BTreeMap<RepositoryName, BTreeSet<Digest>>,
    /// The users whose records changed.
    pub users: BTreeSet<UserName>,
    /// Whether anything else may have changed too, because there was too much to remember or
    /// reports were lost.
    pub others: bool,
}

impl RegistryChanges {
    /// Returns the report that anything may have changed.
    pub fn of_anything() -> Self {
        Self { others: true, ..Self::default() }
    }

    /// Returns whether nothing changed.
    pub fn is_empty(&self) -> bool {
        self.repositories.is_empty() && self.users.is_empty() && !self.others
    }

    /// Adds a later report.
    pub fn add(&mut self, later: Self) {
        for (repository, subjects) in later.repositories {
            self.repositories.entry(repository).or_default().extend(subjects);
        }
        self.users.extend(later.users);
        self.others |= later.others;
    }
}
