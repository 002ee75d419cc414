//! The subject of an access decision.

use super::RepositoryAction;

/// An action that a client asks for.
#[derive(Debug, Clone, Copy)]
pub struct RequestedAction<'a> {
    /// The action.
    pub action: RepositoryAction,
    /// The repository.
    pub repository: &'a str,
    /// The tag or digest, if the action is about one manifest.
    pub reference: Option<&'a str>,
}
