//! Converts service errors to errors of the port.

use std::{error::Error as StdError, iter, time::Duration};

use zot_ports::Error;

use crate::{BoxError, http::HttpFailure};

/// When a client should try again after all attempts of a request failed.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// A service responded with an error.
#[derive(Debug, thiserror::Error)]
#[error("{act}: status {status}, {code}: {message}")]
pub struct ServiceRefusal {
    /// The failed action, as a verb and its object.
    pub act: String,
    /// The status of the response.
    pub status: u16,
    /// The service's code for the error.
    pub code: String,
    /// The service's text.
    pub message: String,
    /// Whether the multipart upload does not exist: it was completed or aborted.
    pub is_upload_gone: bool,
}

/// A service gave no response, or none that could be read.
#[derive(Debug, thiserror::Error)]
#[error("{act}")]
struct MissingResponse {
    act: String,
    #[source]
    source: BoxError,
}

impl ServiceRefusal {
    /// Returns the error of the port. `passes` says whether the failure is temporary.
    #[must_use]
    pub fn into_error(self, passes: bool) -> Error {
        if passes {
            Error::unavailable("blob store", RETRY_AFTER, self)
        } else {
            Error::remote(self.act.clone(), self)
        }
    }
}

/// Returns the error for an action without a response. `passes` says whether the failure is
/// temporary.
pub fn no_response_error(act: String, source: impl Into<BoxError>, passes: bool) -> Error {
    let source = MissingResponse { act: act.clone(), source: source.into() };
    let is_crowded = iter::successors(source.source(), |cause| StdError::source(*cause))
        .any(|cause| matches!(cause.downcast_ref(), Some(HttpFailure::Crowded)));
    if is_crowded {
        // A tenant's backlog is no reason to fail over.
        Error::unavailable("capacity", RETRY_AFTER, source)
    } else if passes {
        Error::out_of_reach("blob store", RETRY_AFTER, source)
    } else {
        Error::remote(act, source)
    }
}

/// Returns whether the multipart upload does not exist: it was completed or aborted.
pub(crate) fn is_gone(error: &Error) -> bool {
    let Error::Remote { source, .. } = error else { return false };
    source.downcast_ref::<ServiceRefusal>().is_some_and(|refusal| refusal.is_upload_gone)
}
