//! Retries, as real clients make them when a registry does not answer or is unavailable for a
//! moment.

use std::time::{Duration, Instant};

use http::StatusCode;

use super::{Call, Client, Reply};
use crate::{print_note, wait};

/// The pause between two attempts. Real clients take longer ones; this client measures.
const PAUSE: Duration = Duration::from_millis(20);
/// The timeout of an attempt.
const ATTEMPT: Duration = Duration::from_secs(10);

/// The result of repeated attempts.
#[derive(Debug)]
pub struct Tried {
    /// The first successful reply.
    pub reply: Reply,
    /// The number of failed attempts before it.
    pub failures: usize,
    /// The time from the first attempt to the reply.
    pub took: Duration,
}

/// The time for which a client keeps retrying an unavailable registry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Patience {
    ends: Option<Instant>,
}

impl Patience {
    /// Returns whether the client should repeat a request after this reply. If so, first waits as
    /// long as the reply says.
    pub(super) async fn needs_retry(self, reply: &Reply) -> bool {
        let goes_on = self.ends.is_some_and(|ends| Instant::now() < ends);
        if !goes_on || reply.status != StatusCode::SERVICE_UNAVAILABLE {
            return false;
        }
        // Without a `Retry-After` header, a 503 is an ordinary failure.
        let Ok(seconds) = reply.header("retry-after").parse() else { return false };
        print_note(&format!("sent again in {seconds} s after a 503: {}", reply.text()));
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        true
    }
}

impl Client {
    /// Returns the same client, but one that retries when the registry is unavailable, as real
    /// clients do. Use it after a fault, and where the machine may stand still for so long that one
    /// process considers another dead. Other failures show at once. Only requests that may be sent
    /// twice are repeated.
    #[must_use]
    pub fn patient(&self) -> Self {
        Self { patient: true, ..self.clone() }
    }

    /// Starts the time for retries of a new request.
    pub(super) fn patience(&self) -> Patience {
        Patience { ends: self.patient.then(|| Instant::now() + wait::PATIENCE) }
    }

    /// Repeats the request that `call` creates until the reply is not a server error. Fails the
    /// test if that takes too long.
    pub async fn retry<'c>(&'c self, call: impl Fn(&'c Self) -> Call<'c>) -> Tried {
        self.retry_within(wait::PATIENCE, call).await
    }

    /// The same with another time limit, for requests that queue behind many others.
    pub async fn retry_within<'c>(
        &'c self,
        limit: Duration,
        call: impl Fn(&'c Self) -> Call<'c>,
    ) -> Tried {
        let (begun, mut failures) = (Instant::now(), 0);
        loop {
            let answer = tokio::time::timeout(ATTEMPT, call(self).try_send()).await;
            let failure = match answer {
                Ok(Ok(reply)) if !reply.status.is_server_error() => {
                    return Tried { reply, failures, took: begun.elapsed() };
                }
                Ok(Ok(reply)) => format!("{} {}", reply.status, reply.text()),
                Ok(Err(broken)) => broken.to_string(),
                Err(_) => format!("no answer within {ATTEMPT:?}"),
            };
            assert!(begun.elapsed() < limit, "{failures} attempts in vain, the last: {failure}");
            failures += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }
}
