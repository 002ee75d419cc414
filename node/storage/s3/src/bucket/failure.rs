//! Converts SDK errors to errors of the port, and distinguishes transient failures from permanent
//! ones.

use std::error::Error as StdError;

use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_smithy_runtime_api::client::{orchestrator::HttpResponse, result::SdkError};
use zot_bucket::{ServiceRefusal, no_response_error};
use zot_ports::Error;

/// The error code for a multipart upload that does not exist, or no longer exists.
pub(super) const NO_SUCH_UPLOAD: &str = "NoSuchUpload";

/// Codes of temporary errors. They count more than the status: S3 starts to respond to the
/// completion of a large object with 200 before it knows the result, and an error is then in the
/// body.
const PASSING: [&str; 6] = [
    "InternalError",
    "OperationAborted",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
];

/// Wraps the failure of `act` after all retries.
pub(super) fn failed<E>(act: impl Into<String>, error: SdkError<E, HttpResponse>) -> Error
where
    E: ProvideErrorMetadata + StdError + Send + Sync + 'static,
{
    let (act, passes) = (act.into(), passes(&error));
    let Some(response) = error.raw_response() else { return no_response_error(act, error, passes) };
    let (status, text) =
        (response.status().as_u16(), |text: Option<&str>| text.unwrap_or("no text").to_owned());
    let refusal = ServiceRefusal {
        act,
        status,
        code: text(error.code()),
        message: text(error.message()),
        is_upload_gone: error.code() == Some(NO_SUCH_UPLOAD),
    };
    refusal.into_error(passes)
}

/// Returns whether the failure is temporary: the service or the network failed, and the request was
/// valid.
pub(crate) fn passes<E: ProvideErrorMetadata>(error: &SdkError<E, HttpResponse>) -> bool {
    match error {
        SdkError::TimeoutError(_) | SdkError::ResponseError(_) => true,
        SdkError::DispatchFailure(failure) => {
            failure.is_io() || failure.is_timeout() || failure.as_other().is_some()
        }
        SdkError::ServiceError(response) => {
            let status = response.raw().status().as_u16();
            matches!(status, 429 | 500..)
                || error.code().map_or(status == 200, |code| PASSING.contains(&code))
        }
        _ => false,
    }
}

/// Returns whether S3 responded with this status and, if the response has a code, with this code. A
/// response of 200 with this code in the body counts too.
pub(crate) fn is<E: ProvideErrorMetadata>(
    error: &SdkError<E, HttpResponse>,
    status: u16,
    code: &str,
) -> bool {
    match error.raw_response().map(|response| response.status().as_u16()) {
        Some(200) => error.code() == Some(code),
        answered => answered == Some(status) && error.code().is_none_or(|found| found == code),
    }
}
