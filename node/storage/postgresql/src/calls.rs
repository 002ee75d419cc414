//! Database calls: retries each until a primary responds, for a limited time.
//!
//! When a server fails, another one takes over within seconds. Calls wait for it, so that clients
//! do not notice.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_postgres::Row;
use zot_config::postgresql::PostgresDeployment;
use zot_metrics::MeasuredStore;
use zot_ports::{Error, Result, metadata::OutageDetector};
use zot_runtime::tasks::spawn_admitted;
use zot_timing::{ExponentialBackoff, jitter};

use crate::{
    dialer::PostgresDialer,
    failure::{PostgresFailure, PostgresFailureKind},
    link::{PostgresCall, PostgresSql},
    options::PostgresOptions,
    pool::PostgresPool,
};

/// When a client should try again after metadata was unavailable.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The pauses before further attempts.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(10), Duration::from_millis(250));

/// The database, however many connections and servers it has.
#[derive(Debug)]
pub(crate) struct PostgresDatabase {
    pub(crate) pool: Arc<PostgresPool>,
    outage: OutageDetector,
    options: PostgresOptions,
}

impl PostgresDatabase {
    /// Prepares connections. The first call connects.
    pub(crate) fn new(deployment: &PostgresDeployment, options: PostgresOptions) -> Result<Self> {
        let dialer = PostgresDialer::new(deployment, &options)?;
        let pool = Arc::new(PostgresPool::new(dialer, deployment.connections_max));
        Ok(Self { pool, outage: OutageDetector::default(), options })
    }

    /// Makes a call, and returns the rows of the response.
    pub(crate) async fn call(&self, call: PostgresCall) -> Result<Vec<Row>> {
        let name = call.name;
        self.attempts(call).await.map_err(|failure| self.error(name, failure))
    }

    /// Makes a call until it gets a response. Returns the last failure if that takes too long.
    pub(crate) async fn attempts(
        &self,
        call: PostgresCall,
    ) -> std::result::Result<Vec<Row>, PostgresFailure> {
        let call = Arc::new(call);
        let give_up = Instant::now() + self.options.call_timeout;
        let mut backoff = BACKOFF;
        loop {
            let begun = Instant::now();
            let measured = MeasuredStore::PostgreSql.call(call.name);
            let failure = match self.attempt(call.clone(), give_up).await {
                Ok(rows) => {
                    measured.ended(false);
                    self.outage.end();
                    return Ok(rows);
                }
                Err(failure) => failure,
            };
            let kind = failure.kind();
            measured.ended(kind != PostgresFailureKind::Contended);
            match kind {
                PostgresFailureKind::Refused => return Err(failure),
                PostgresFailureKind::Contended => {}
                PostgresFailureKind::Away => {
                    self.pool.forget_idle();
                    self.outage.goes_on(begun);
                }
            }
            let pause = backoff.next_pause();
            if Instant::now() + pause > give_up || self.outage.is_long(begun) {
                return Err(failure);
            }
            sleep(jitter(pause)).await;
            MeasuredStore::PostgreSql.retries();
        }
    }

    /// Makes one attempt, as a task. A caller may stop polling its future, as a buffered stream does
    /// while its consumer makes a call of its own. It must hold no connection meanwhile, nor a place
    /// in the queue for one.
    async fn attempt(
        &self,
        call: Arc<PostgresCall>,
        give_up: Instant,
    ) -> std::result::Result<Vec<Row>, PostgresFailure> {
        let longest = match call.sql {
            // Other processes may be creating the same tables.
            PostgresSql::Script(_) => self.options.call_timeout,
            _ => self.options.attempt_timeout,
        };
        let pool = self.pool.clone();
        let is_change = call.is_change;
        let leasing = async move { timeout_at(give_up, pool.lease(is_change)).await };
        // A call that was sent runs to its end: cancelling it would cost the connection.
        let attempt = spawn_admitted(leasing, move |leased| async move {
            let mut lease = leased.unwrap_or(Err(PostgresFailure::Crowded))?;
            timeout(longest, lease.make(&call))
                .await
                .unwrap_or(Err(PostgresFailure::Unanswered(longest)))
        });
        attempt.await.map_err(PostgresFailure::Interrupted)?
    }

    /// Converts the last failure of a call. If no server responds, it may be only this process that
    /// does not reach them.
    pub(crate) fn error(&self, name: &str, failure: PostgresFailure) -> Error {
        if failure.kind() == PostgresFailureKind::Refused {
            Error::remote(format!("call `{name}` in PostgreSQL"), failure)
        } else if self.outage.is_on() {
            Error::out_of_reach("metadata", RETRY_AFTER, failure)
        } else {
            Error::unavailable("metadata", RETRY_AFTER, failure)
        }
    }
}
