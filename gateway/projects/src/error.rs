//! The reasons why an operation is refused.

use zot_config::{ConfigProblem, join_problems};
use zot_contract::RegistryError;
use zot_projects::ProjectWriteError;

/// The reason why an operation was refused or failed. Its text is for the user.
#[derive(Debug, thiserror::Error)]
pub enum ProjectError {
    /// The registry has no projects.
    #[error("projects are off: set `projects.enable` in the configuration file")]
    Disabled,
    /// The caller lacks a permission.
    #[error("{0}")]
    Denied(String),
    /// The record does not exist, or the caller may not know that it does.
    #[error("{0}")]
    NotFound(String),
    /// The request is malformed, or exceeds a limit of the file.
    #[error("{0}")]
    Invalid(String),
    /// The change does not fit the other records.
    #[error("{0}")]
    Conflict(String),
    /// The change affects images, so the administrator has to confirm it.
    #[error("{0}")]
    NeedsConfirmation(String),
    /// The record has changed since the caller read it.
    #[error("somebody else changed {0} meanwhile: load it again and repeat your change")]
    Stale(String),
    /// The caller did not say which revision the change is for.
    #[error("this change needs the header `If-Match` with the `ETag` that you read, or with `*`")]
    RevisionRequired,
    /// The registry failed.
    #[error(transparent)]
    Failed(#[from] RegistryError),
}

impl ProjectError {
    /// The HTTP status.
    pub fn status(&self) -> u16 {
        match self {
            Self::Invalid(_) => 400,
            Self::Denied(_) => 403,
            Self::Disabled | Self::NotFound(_) => 404,
            Self::Conflict(_) | Self::NeedsConfirmation(_) => 409,
            Self::Stale(_) => 412,
            Self::RevisionRequired => 428,
            Self::Failed(_) => 503,
        }
    }

    /// Fails if there is a problem.
    pub(crate) fn unless_valid(problems: &[ConfigProblem]) -> Result<(), Self> {
        if problems.is_empty() { Ok(()) } else { Err(Self::Invalid(join_problems(problems))) }
    }

    /// Names the record of a document that the error is about.
    pub(crate) fn within(mut self, place: &str) -> Self {
        if let Self::Denied(text)
        | Self::NotFound(text)
        | Self::Invalid(text)
        | Self::Conflict(text)
        | Self::NeedsConfirmation(text) = &mut self
        {
            *text = format!("{place}: {text}");
        }
        self
    }
}

impl From<ProjectWriteError> for ProjectError {
    fn from(error: ProjectWriteError) -> Self {
        match error {
            ProjectWriteError::Disabled => Self::Disabled,
            ProjectWriteError::Invalid(text) | ProjectWriteError::TooLarge(text) => {
                Self::Invalid(text)
            }
            ProjectWriteError::Conflict | ProjectWriteError::OlderMember(_) => {
                Self::Conflict(error.to_string())
            }
            ProjectWriteError::Failed(error) => Self::Failed(error),
        }
    }
}
