//! Limits the bytes that one query may produce and load, and those of all queries together. The
//! cost of a query says nothing about them: they depend on the stored images.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limits, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueryLimits {
    /// The largest response. zli lists all images at once, which takes about 2 KiB for each.
    pub(super) response_bytes: usize,
    /// The largest response to a query that repeats fields, and so multiplies what is stored.
    pub(super) repeated_response_bytes: usize,
    /// The most that a query copies from the index and reads from the registry.
    pub(super) loaded_bytes: usize,
    /// The most of all these for all queries, with responses that are still being sent.
    pub(super) shared_bytes: usize,
}

impl Default for QueryLimits {
    fn default() -> Self {
        Self {
            response_bytes: 128 << 20,
            repeated_response_bytes: 8 << 20,
            loaded_bytes: 256 << 20,
            shared_bytes: 512 << 20,
        }
    }
}

/// A query reserves shared memory in steps of this size. The first step is free, so that large
/// queries cannot lock out small ones.
const STEP_BYTES: usize = 256 << 10;

/// Why a query was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum QueryStopped {
    #[error(
        "response exceeds {} MiB: select fewer fields and each only once, or request pages with `requestedPage: {{limit, offset}}`",
        .0 >> 20
    )]
    Response(usize),
    #[error(
        "query reads more than {} MiB: select fewer fields, or request pages with `requestedPage: {{limit, offset}}`",
        .0 >> 20
    )]
    Loaded(usize),
    #[error(
        "too many large queries are in progress: try again in a moment, or request a smaller page"
    )]
    Overloaded,
    #[error("query did not finish within {0} seconds: try again later, or request a smaller page")]
    Timeout(u64),
    #[error("query was cancelled")]
    Cancelled,
}

/// The memory of all queries.
#[derive(Debug)]
pub(crate) struct QueryMemory {
    limits: QueryLimits,
    /// One permit for each step.
    shared: Arc<Semaphore>,
}

impl QueryMemory {
    pub(crate) fn new(limits: QueryLimits) -> Self {
        Self { limits, shared: Arc::new(Semaphore::new(limits.shared_bytes / STEP_BYTES)) }
    }

    /// The budget for a new query.
    pub(super) fn budget(&self) -> QueryBudget {
        QueryBudget {
            limits: self.limits,
            shared: Arc::clone(&self.shared),
            used: Mutex::default(),
        }
    }
}

/// The bytes that one query has used. Once it is stopped, every further use fails.
#[derive(Debug)]
pub(super) struct QueryBudget {
    limits: QueryLimits,
    shared: Arc<Semaphore>,
    used: Mutex<UsedBytes>,
}

#[derive(Debug, Default)]
struct UsedBytes {
    repeats_fields: bool,
    response: usize,
    loaded: usize,
    reserved: Vec<OwnedSemaphorePermit>,
    stopped: Option<QueryStopped>,
}

/// A response body that keeps its memory reserved until it is sent.
struct ReservedBody {
    json: Vec<u8>,
    _reserved: Vec<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl QueryBudget {
    /// Applies the limit for queries that repeat fields.
    pub(super) fn set_repeats_fields(&self) {
        self.used.lock().repeats_fields = true;
    }

    pub(super) fn repeats_fields(&self) -> bool {
        self.used.lock().repeats_fields
    }

    /// Counts bytes of the response.
    pub(super) fn add_response(&self, bytes: usize) -> Result<(), QueryStopped> {
        self.update(|used| used.response += bytes)
    }

    /// Counts bytes that were copied from the index or read from the registry.
    pub(super) fn add_loaded(&self, bytes: usize) -> Result<(), QueryStopped> {
        self.update(|used| used.loaded += bytes)
    }

    /// Fails if the query was stopped.
    pub(super) fn check(&self) -> Result<(), QueryStopped> {
        self.used.lock().stopped.map_or(Ok(()), Err)
    }

    pub(super) fn cancel(&self) {
        self.used.lock().stopped.get_or_insert(QueryStopped::Cancelled);
    }

    /// Checks the exact size of the finished response, and moves its share of the reserved memory
    /// into it.
    pub(super) fn finish(&self, mut json: Vec<u8>) -> Result<Bytes, QueryStopped> {
        self.update(|used| (used.response, used.loaded) = (json.len(), 0))?;
        let mut reserved = std::mem::take(&mut self.used.lock().reserved);
        reserved.truncate(json.len() / STEP_BYTES);
        json.shrink_to_fit();
        Ok(Bytes::from_owner(ReservedBody { json, _reserved: reserved }))
    }

    fn update(&self, change: impl FnOnce(&mut UsedBytes)) -> Result<(), QueryStopped> {
        let mut used = self.used.lock();
        if used.stopped.is_none() {
            change(&mut used);
            used.stopped = self.reserve(&mut used).err();
        }
        used.stopped.map_or(Ok(()), Err)
    }

    fn reserve(&self, used: &mut UsedBytes) -> Result<(), QueryStopped> {
        let QueryLimits { response_bytes, repeated_response_bytes, loaded_bytes, .. } = self.limits;
        let response_max =
            if used.repeats_fields { repeated_response_bytes } else { response_bytes };
        if used.response > response_max {
            return Err(QueryStopped::Response(response_max));
        }
        if used.loaded > loaded_bytes {
            return Err(QueryStopped::Loaded(loaded_bytes));
        }
        // Queries that waited for memory while they hold some could block each other.
        while used.reserved.len() < (used.response + used.loaded) / STEP_BYTES {
            let step = Arc::clone(&self.shared).try_acquire_owned();
            used.reserved.push(step.map_err(|_| QueryStopped::Overloaded)?);
        }
        Ok(())
    }
}
