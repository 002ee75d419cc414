//! The manifests of a repository that the index has to describe again.

use std::collections::BTreeSet;

use zot_oci::Digest;

/// The manifests that are described anew although the index has them, because their referrers may
/// have changed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum StaleSubjects {
    These(BTreeSet<Digest>),
    All,
}

impl StaleSubjects {
    /// No manifest that the index has.
    pub(super) fn none() -> Self {
        Self::These(BTreeSet::new())
    }

    pub(super) fn has(&self, digest: &Digest) -> bool {
        match self {
            Self::These(subjects) => subjects.contains(digest),
            Self::All => true,
        }
    }

    pub(super) fn add(&mut self, more: Self) {
        match (&mut *self, more) {
            (Self::These(subjects), Self::These(more)) => subjects.extend(more),
            (_, Self::All) => *self = Self::All,
            (Self::All, _) => {}
        }
    }
}
