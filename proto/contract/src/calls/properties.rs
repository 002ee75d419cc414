//! The properties that the table states for each call.

use zot_oci::RepositoryName;

use crate::UserName;

/// The part of a registry that a call concerns. It decides which store and which node serve the
/// call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallScope<'a> {
    /// One repository.
    Repository(&'a RepositoryName),
    /// The record of one user.
    User(&'a UserName),
    /// All repositories or all users. With local storage, every node serves its part.
    Registry,
}

impl<'a> CallScope<'a> {
    /// Returns the repository, if the call concerns one.
    pub fn repository(self) -> Option<&'a RepositoryName> {
        match self {
            Self::Repository(repository) => Some(repository),
            Self::User(_) | Self::Registry => None,
        }
    }
}

/// Whether a call may run on several nodes at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEffect {
    /// It may, and the first response counts.
    Read,
    /// It may not: the next node is tried only when the one before will certainly not respond.
    Change,
}

/// The permission that a node requires in the gateway's signed claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallPermission {
    /// Any permission on the repository. A client that may only push or only delete still learns
    /// what is there, so that it can repeat a request.
    Any,
    /// `read` on the repository.
    Read,
    /// `create` on the repository.
    Create,
    /// `create` or `update` on the repository.
    Push,
    /// `delete` on the repository.
    Delete,
    /// Access to the list of repositories.
    Catalog,
    /// Access to user records.
    Users,
}
