//! The error of a write.

use zot_contract::RegistryError;

/// Why a transaction was not committed.
#[derive(Debug, thiserror::Error)]
pub enum ProjectWriteError {
    /// Another transaction came first. The caller must refresh, and decide anew.
    #[error("the projects were changed at the same time: try again")]
    Conflict,
    /// The registry has no projects.
    #[error("projects are off: set `projects.enable` in the configuration file")]
    Disabled,
    /// A record is malformed, is read-only, or does not agree with another.
    #[error("{0}")]
    Invalid(String),
    /// A record or the transaction is too large.
    #[error("{0}")]
    TooLarge(String),
    /// This member of the cluster would not enforce the rules.
    #[error("{0} runs an older release, which has no projects: upgrade it, and try again")]
    OlderMember(String),
    /// The rows are unavailable. The transaction may have been committed all the same.
    #[error(transparent)]
    Failed(RegistryError),
}

impl From<RegistryError> for ProjectWriteError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::OlderMember { member } => Self::OlderMember(member),
            error => Self::Failed(error),
        }
    }
}
