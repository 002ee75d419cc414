//! The refusals of operations on projects.

use axum::http::StatusCode;
use zot_oci::ErrorCode;
use zot_project_service::ProjectError;

use super::HttpRefusal;

impl From<ProjectError> for HttpRefusal {
    fn from(error: ProjectError) -> Self {
        let code = match error {
            ProjectError::Failed(error) => return error.into(),
            ProjectError::NotFound(_) => ErrorCode::NameUnknown,
            ProjectError::Disabled | ProjectError::Invalid(_) | ProjectError::RevisionRequired => {
                ErrorCode::Unsupported
            }
            ProjectError::Denied(_)
            | ProjectError::Conflict(_)
            | ProjectError::NeedsConfirmation(_)
            | ProjectError::Stale(_) => ErrorCode::Denied,
        };
        let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_REQUEST);
        let refusal = Self::new(status, code).detail("reason", &error);
        match error {
            ProjectError::NeedsConfirmation(_) => refusal.detail("needsConfirmation", true),
            _ => refusal,
        }
    }
}
