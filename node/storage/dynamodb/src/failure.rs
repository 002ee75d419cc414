//! Classifies failed attempts by what to do next.

use aws_sdk_dynamodb::{
    error::{BoxError, DisplayErrorContext, ProvideErrorMetadata, SdkError},
    operation::transact_write_items::TransactWriteItemsError,
    types::CancellationReason,
};
use zot_http_client::SigningClock;

/// The kind of a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DynamoFailureKind {
    /// DynamoDB is overloaded or the table is throttled. Retry later, within the budget.
    Throttled,
    /// Another writer is changing the same row. Retry.
    Contended,
    /// The signature had the wrong time, and the clock is corrected. Sign again.
    Untimely,
    /// DynamoDB may have received the attempt. Retry only calls that may happen twice.
    Unsure,
    /// DynamoDB would refuse the call again.
    Refused,
}

/// Codes of temporary errors that depend on load.
const THROTTLED: [&str; 8] = [
    "LimitExceededException",
    "ProvisionedThroughputExceeded",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottledException",
    "Throttling",
    "ThrottlingError",
    "ThrottlingException",
];

/// Codes of conflicts with other writers.
const CONTENDED: [&str; 4] = [
    "ReplicatedWriteConflictException",
    "TransactionConflict",
    "TransactionConflictException",
    "TransactionInProgressException",
];

/// Codes of rejected signatures. A wrong time may be the reason.
const UNSIGNED: [&str; 3] = ["InvalidSignatureException", "RequestExpired", "RequestTimeTooSkewed"];

/// The reason of an item whose condition did not hold.
const UNMET: &str = "ConditionalCheckFailed";

/// The failure of an attempt.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DynamoFailure {
    #[error("DynamoDB refused: {code}: {message}")]
    Refused { code: String, message: String },
    #[error("DynamoDB did not respond: {0}")]
    Unanswered(String),
    #[error("DynamoDB processed only part of a batch")]
    Unread,
    #[error("too many other calls to DynamoDB are waiting")]
    Crowded,
    #[error(
        "it is not known whether the change was applied: DynamoDB did not respond to one attempt, and the rows have changed since"
    )]
    Undecided,
}

impl DynamoFailureKind {
    pub(crate) fn of<E: ProvideErrorMetadata>(error: &SdkError<E>) -> Self {
        match error {
            SdkError::ServiceError(refusal) => match refusal.err().code().unwrap_or_default() {
                code if THROTTLED.contains(&code) => Self::Throttled,
                code if CONTENDED.contains(&code) => Self::Contended,
                _ if refusal.raw().status().is_server_error() => Self::Unsure,
                _ => Self::Refused,
            },
            SdkError::ConstructionFailure(_) => Self::Refused,
            _ => Self::Unsure,
        }
    }

    /// Returns [`DynamoFailureKind::Untimely`] if DynamoDB rejected the signature because of its
    /// time, and corrects the clock. `ahead` is how far `clock` was ahead when the call was signed.
    pub(crate) fn of_time<E: ProvideErrorMetadata>(
        error: &SdkError<E>,
        clock: &SigningClock,
        ahead: i64,
    ) -> Option<Self> {
        let SdkError::ServiceError(refusal) = error else { return None };
        let is_unsigned = refusal.err().code().is_some_and(|code| UNSIGNED.contains(&code));
        let date = refusal.raw().headers().get("date").unwrap_or_default();
        (is_unsigned && clock.correct(date, ahead)).then_some(Self::Untimely)
    }

    /// Returns the kind of a failed transaction. DynamoDB gives a reason for each of its items.
    pub(crate) fn of_transaction(error: &SdkError<TransactWriteItemsError>) -> Self {
        match reasons(error) {
            [] => Self::of(error),
            reasons => Self::of_reasons(reasons),
        }
    }

    fn of_reasons(reasons: &[CancellationReason]) -> Self {
        let mut codes = reasons
            .iter()
            .filter_map(|reason| reason.code())
            .filter(|code| *code != "None")
            .peekable();
        if codes.peek().is_none() {
            return Self::Refused;
        }
        codes.fold(Self::Contended, |kind, code| match kind {
            Self::Refused => kind,
            _ if THROTTLED.contains(&code) => Self::Throttled,
            _ if CONTENDED.contains(&code) => kind,
            _ => Self::Refused,
        })
    }
}

/// Returns the positions of the items whose conditions did not hold.
pub(crate) fn unmet(error: &SdkError<TransactWriteItemsError>) -> Vec<usize> {
    let reasons = reasons(error).iter().enumerate();
    reasons.filter(|(_, reason)| reason.code() == Some(UNMET)).map(|(at, _)| at).collect()
}

fn reasons(error: &SdkError<TransactWriteItemsError>) -> &[CancellationReason] {
    match error.as_service_error() {
        Some(TransactWriteItemsError::TransactionCanceledException(cancelled)) => {
            cancelled.cancellation_reasons()
        }
        _ => &[],
    }
}

impl<E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static> From<SdkError<E>>
    for DynamoFailure
{
    fn from(error: SdkError<E>) -> Self {
        let text = |text: Option<&str>| text.unwrap_or("(not given)").to_owned();
        match error.as_service_error() {
            Some(refusal) => {
                Self::Refused { code: text(refusal.code()), message: text(refusal.message()) }
            }
            None => Self::Unanswered(in_short(error)),
        }
    }
}

/// Returns the chain of causes without the SDK's debugging output.
fn in_short<E: std::error::Error + Send + Sync + 'static>(error: SdkError<E>) -> String {
    let source: BoxError = match error.into_source() {
        Ok(source) => source,
        Err(error) => return DisplayErrorContext(&error).to_string(),
    };
    let mut text = source.to_string();
    let mut next = source.source();
    while let Some(cause) = next {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        next = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(codes: &[&str]) -> DynamoFailureKind {
        let reasons: Vec<_> =
            codes.iter().map(|code| CancellationReason::builder().code(*code).build()).collect();
        DynamoFailureKind::of_reasons(&reasons)
    }

    #[test]
    fn a_cancelled_transaction_is_tried_again_only_if_every_reason_passes() {
        assert_eq!(kind(&["None", "TransactionConflict"]), DynamoFailureKind::Contended);
        assert_eq!(
            kind(&["TransactionConflict", "ThrottlingError", "TransactionConflict"]),
            DynamoFailureKind::Throttled
        );
        assert_eq!(kind(&["ProvisionedThroughputExceeded", "None"]), DynamoFailureKind::Throttled);
        assert_eq!(kind(&["ValidationError", "TransactionConflict"]), DynamoFailureKind::Refused);
        assert_eq!(
            kind(&["TransactionConflict", "ItemCollectionSizeLimitExceeded"]),
            DynamoFailureKind::Refused
        );
        assert_eq!(kind(&["None"]), DynamoFailureKind::Refused);
    }
}
