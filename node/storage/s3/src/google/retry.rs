//! Retries requests that Google throttles, after the delay that it specifies.

use std::time::Duration;

use aws_smithy_runtime_api::client::{
    interceptors::context::InterceptorContext,
    retries::classifiers::{ClassifyRetry, RetryAction},
};
use aws_smithy_types::retry::ErrorKind;

/// The pause if Google names none. An object may be written once a second.
const PAUSE: Duration = Duration::from_secs(1);

/// Reads the status 429 and the header `Retry-After`, which the SDK does not know.
#[derive(Debug)]
pub(crate) struct RetryAfterClassifier;

impl ClassifyRetry for RetryAfterClassifier {
    fn classify_retry(&self, context: &InterceptorContext) -> RetryAction {
        let Some(response) = context.response() else { return RetryAction::NoActionIndicated };
        let named = response.headers().get("retry-after").and_then(|seconds| seconds.parse().ok());
        let pause = match (response.status().as_u16(), named) {
            (429 | 503, Some(seconds)) => Duration::from_secs(seconds),
            (429, None) => PAUSE,
            _ => return RetryAction::NoActionIndicated,
        };
        RetryAction::retryable_error_with_explicit_delay(ErrorKind::ThrottlingError, pause)
    }

    fn name(&self) -> &'static str {
        "Retry-After"
    }
}
