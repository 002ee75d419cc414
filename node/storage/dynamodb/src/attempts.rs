//! Retries: exponential backoff with jitter, for a limited time, and within a retry budget that
//! protects an overloaded DynamoDB.

use std::time::Duration;

use aws_sdk_dynamodb::error::{ProvideErrorMetadata, SdkError};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use zot_metrics::MeasuredStore;
use zot_ports::{Error, Result};
use zot_runtime::tasks::spawn;
use zot_timing::{ExponentialBackoff, jitter};

use crate::{
    calls::DynamoOperation,
    connection::DynamoConnection,
    failure::{DynamoFailure, DynamoFailureKind},
};

/// The thing that errors name.
const WHAT: &str = "metadata";
/// When a client should try again after metadata was unavailable.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The pauses before retries.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(25), Duration::from_secs(1));

/// The attempts of one call.
#[derive(Debug)]
pub(crate) struct DynamoCallAttempts<'a> {
    connection: &'a DynamoConnection,
    operation: DynamoOperation,
    give_up: Instant,
    failed: u32,
    unsure: bool,
    /// When the last attempt began.
    begun: Instant,
    /// How far the clock was ahead when the last attempt was signed, in seconds.
    signed_ahead: i64,
}

impl<'a> DynamoCallAttempts<'a> {
    pub(crate) fn new(connection: &'a DynamoConnection, operation: DynamoOperation) -> Self {
        let begun = Instant::now();
        let give_up = begun + connection.options.call_timeout;
        Self { connection, operation, give_up, failed: 0, unsure: false, begun, signed_ahead: 0 }
    }

    /// Makes an attempt as soon as it is admitted. Fails if that takes too long.
    ///
    /// The attempt is a task, so that a caller whose future is not polled holds no permit.
    pub(crate) async fn make<T: Send + 'static, E: Send + 'static>(
        &mut self,
        attempt: impl Future<Output = std::result::Result<T, E>> + Send + 'static,
    ) -> Result<std::result::Result<T, E>> {
        let Self { connection, operation, give_up, .. } = *self;
        let (admission, counters) = (connection.admission.clone(), connection.counters.clone());
        let (clock, attempt) = (connection.clock.clone(), Box::pin(attempt));
        let admitted = async move {
            let _permit = admission.enter(operation, give_up).await?;
            counters.count(operation);
            let (signed_ahead, begun) = (clock.ahead_seconds(), Instant::now());
            let call = MeasuredStore::DynamoDb.call(operation.name());
            let made = attempt.await;
            // A refused condition is a response too. `wait` counts the errors.
            call.ended(false);
            if made.is_ok() {
                admission.record_response(begun);
            }
            Some((signed_ahead, begun, made))
        };
        let ended = AbortOnDropHandle::new(spawn(zot_traces::carry(admitted))).await;
        let Some((signed_ahead, begun, made)) =
            ended.map_err(|error| Error::Interrupted(error.into()))?
        else {
            return Err(self.over(DynamoFailure::Crowded));
        };
        (self.signed_ahead, self.begun) = (signed_ahead, begun);
        if made.is_ok() {
            connection.silence.end();
            connection.budget.refund();
        }
        Ok(made)
    }

    /// Returns whether an earlier attempt failed without a clear response. DynamoDB may have
    /// applied it, or may still do so.
    pub(crate) fn unsure(&self) -> bool {
        self.unsure
    }

    /// Waits before the next attempt. Returns the error if there is none.
    pub(crate) async fn failed<E>(&mut self, error: SdkError<E>) -> Result<()>
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        self.failed_as(DynamoFailureKind::of(&error), error).await
    }

    /// Waits before the next attempt after a failure of `kind`, or after a signature with the wrong
    /// time. Returns the error if there is none.
    pub(crate) async fn failed_as<E>(
        &mut self,
        kind: DynamoFailureKind,
        error: SdkError<E>,
    ) -> Result<()>
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        let kind = DynamoFailureKind::of_time(&error, &self.connection.clock, self.signed_ahead)
            .unwrap_or(kind);
        self.wait(kind, error.into()).await
    }

    /// Waits before the next attempt after a failure of `kind`. Returns the error if there is none.
    pub(crate) async fn wait(
        &mut self,
        kind: DynamoFailureKind,
        failure: DynamoFailure,
    ) -> Result<()> {
        self.unsure |= kind == DynamoFailureKind::Unsure;
        match failure {
            DynamoFailure::Unanswered(_) => self.connection.silence.goes_on(self.begun),
            _ => self.connection.silence.end(),
        }
        if matches!(kind, DynamoFailureKind::Unsure | DynamoFailureKind::Throttled) {
            self.connection.admission.record_overload(self.begun);
        }
        if kind == DynamoFailureKind::Refused {
            return Err(Error::remote(format!("call {:?} in DynamoDB", self.operation), failure));
        }
        if kind != DynamoFailureKind::Contended {
            MeasuredStore::DynamoDb.fails(self.operation.name());
        }
        let pause = jitter(BACKOFF.pause(self.failed));
        self.failed += 1;
        // Some retries are free: after a conflict at the same row, the wait takes no capacity from
        // others, and the clock is corrected only once.
        let affordable = matches!(kind, DynamoFailureKind::Contended | DynamoFailureKind::Untimely)
            || self.connection.budget.spend();
        if !affordable
            || Instant::now() + pause > self.give_up
            || self.connection.silence.is_long(self.begun)
        {
            return Err(self.over(failure));
        }
        tokio::time::sleep(pause).await;
        MeasuredStore::DynamoDb.retries();
        Ok(())
    }

    /// Creates the error after the last attempt. If DynamoDB is silent, it may be only this process
    /// that does not reach it.
    fn over(&self, failure: DynamoFailure) -> Error {
        if self.connection.silence.is_on() {
            Error::out_of_reach(WHAT, RETRY_AFTER, failure)
        } else {
            unavailable(failure)
        }
    }
}

/// Creates the error for a transient DynamoDB failure.
pub(crate) fn unavailable(failure: DynamoFailure) -> Error {
    Error::unavailable(WHAT, RETRY_AFTER, failure)
}

impl DynamoConnection {
    /// Starts the attempts of a call.
    pub(crate) fn attempts(&self, operation: DynamoOperation) -> DynamoCallAttempts<'_> {
        DynamoCallAttempts::new(self, operation)
    }

    /// Makes a call that may happen twice. Repeats it until DynamoDB responds or the time is up.
    pub(crate) async fn call<T, E, F>(
        &self,
        operation: DynamoOperation,
        attempt: impl Fn() -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
        F: Future<Output = std::result::Result<T, SdkError<E>>> + Send + 'static,
    {
        let mut attempts = self.attempts(operation);
        loop {
            match attempts.make(attempt()).await? {
                Ok(response) => return Ok(response),
                Err(error) => attempts.failed(error).await?,
            }
        }
    }
}
