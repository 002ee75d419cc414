//! Metrics of calls to disks and storage services. All of them have the same metrics, so that one
//! graph compares them.

use std::time::Instant;

use zot_traces::RequestSpan;

use crate::{Counters, Histograms, SECONDS};

static SECONDS_OF_CALLS: Histograms<2> = Histograms::new(
    "zot_store_call_seconds",
    "Duration of calls to the disk (disk), S3 (s3), Google Cloud Storage (gcs), Azure (azure), DynamoDB (dynamodb), PostgreSQL (postgresql) and Redis (redis), by call. Each attempt counts.",
    ["store", "call"],
    SECONDS,
);
static ERRORS: Counters<2> =
    Counters::new("zot_store_errors_total", "Failed calls, by store and call.", ["store", "call"]);
static RETRIES: Counters<1> =
    Counters::new("zot_store_retries_total", "Retried calls, by store.", ["store"]);

/// A disk or service that holds data.
#[derive(Clone, Copy, Debug)]
pub enum MeasuredStore {
    /// The local disk.
    Disk,
    /// Amazon S3 or a compatible service.
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage.
    Azure,
    /// Amazon DynamoDB.
    DynamoDb,
    /// PostgreSQL.
    PostgreSql,
    /// Redis.
    Redis,
}

/// A call that is being made.
#[derive(Debug)]
pub struct StoreCall {
    store: MeasuredStore,
    name: &'static str,
    begun: Instant,
    span: RequestSpan,
}

impl MeasuredStore {
    /// Begins a call, which is a span of the current request too. Its name must be one of few.
    pub fn call(self, name: &'static str) -> StoreCall {
        StoreCall {
            store: self,
            name,
            begun: Instant::now(),
            span: RequestSpan::call(|| format!("{} {name}", self.name())),
        }
    }

    /// Counts a call that is made again because an earlier one failed.
    pub fn retries(self) {
        RETRIES.add([self.name()], 1);
    }

    /// Counts a failure of a call that had [ended](StoreCall::ended) without one.
    pub fn fails(self, call: &'static str) {
        ERRORS.add([self.name(), call], 1);
    }

    fn name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::S3 => "s3",
            Self::Gcs => "gcs",
            Self::Azure => "azure",
            Self::DynamoDb => "dynamodb",
            Self::PostgreSql => "postgresql",
            Self::Redis => "redis",
        }
    }
}

impl StoreCall {
    /// Counts the call. A call that is dropped without an end counts as none.
    pub fn ended(self, has_failed: bool) {
        if has_failed {
            self.span.fail(String::new);
        }
        let labels = [self.store.name(), self.name];
        SECONDS_OF_CALLS.observe(labels, self.begun.elapsed());
        ERRORS.add(labels, u64::from(has_failed));
        // A counter that is absent until the first retry could not be compared with anything.
        RETRIES.add([self.store.name()], 0);
    }
}
