//! Lets concurrent equal reads share one call to a node.
//!
//! A read never takes the response of a call that began before it: a write may have been acknowledged
//! in between. So the reads that arrive during a call form a *batch*, whose first read makes the next
//! call for all of them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};
use zot_contract::{OutOfReach, RegistryError, Result};
use zot_oci::RepositoryName;
use zot_runtime::telemetry::chain;

use super::state::{CachedCall, CachedResponse};

/// How long a batch waits for the end of an earlier call. A slow call delays no other read for longer.
const GATHERED_FOR: Duration = Duration::from_millis(10);

/// A call, and whether it is for the registry itself and whether it is a use of the image.
pub(super) type SharedCallKey = (RepositoryName, CachedCall, [bool; 2]);

/// Makes the call, for the caller and for so many others.
pub(super) type MakeCall<'a> =
    dyn Fn(u32) -> BoxFuture<'a, Result<CachedResponse>> + Send + Sync + 'a;

type BatchResult = Option<Arc<Result<CachedResponse>>>;

/// The calls in progress. There are no more than requests in progress.
#[derive(Debug, Default)]
pub(super) struct SharedCalls(Mutex<HashMap<SharedCallKey, EqualCalls>>);

#[derive(Debug, Default)]
struct EqualCalls {
    /// The reads that make a call, or are about to.
    callers: usize,
    /// The batch that further reads join.
    open: Option<OpenBatch>,
}

#[derive(Debug)]
struct OpenBatch {
    result: watch::Sender<BatchResult>,
    /// Tells its caller that an earlier call has ended.
    is_due: watch::Sender<()>,
}

/// The part that a read takes.
enum BatchRole<'a> {
    /// No equal call is in progress.
    Alone(CountedCaller<'a>),
    /// It calls for a new batch, once that is due.
    Caller(CountedCaller<'a>, watch::Receiver<()>),
    Member(watch::Receiver<BatchResult>),
}

/// A read that makes a call. It counts until it is dropped.
struct CountedCaller<'a> {
    calls: &'a SharedCalls,
    key: &'a SharedCallKey,
    /// Whether the open batch is its own.
    is_gathering: bool,
}

impl SharedCalls {
    /// Returns the response of a call that begins after this one, made by this read or an equal one.
    pub(super) async fn run(
        &self,
        key: &SharedCallKey,
        call: &MakeCall<'_>,
    ) -> Result<CachedResponse> {
        match self.join(key) {
            BatchRole::Alone(_counted) => call(0).await,
            BatchRole::Caller(mut counted, mut is_due) => {
                timeout(GATHERED_FOR, is_due.changed()).await.ok();
                let batch = counted.close();
                let members = batch.as_ref().map_or(0, watch::Sender::receiver_count);
                let result = call(u32::try_from(members).unwrap_or(u32::MAX)).await;
                if let Some(batch) = batch.filter(|_| members > 0) {
                    batch.send_replace(copy(&result).map(Arc::new));
                }
                result
            }
            BatchRole::Member(mut batch) => {
                // It ends without a result if the client of its caller has gone.
                batch.changed().await.ok();
                let shared = batch.borrow().as_deref().and_then(copy);
                match shared {
                    Some(result) => result,
                    None => call(0).await,
                }
            }
        }
    }

    fn join<'a>(&'a self, key: &'a SharedCallKey) -> BatchRole<'a> {
        let mut all = self.0.lock();
        let calls = all.entry(key.clone()).or_default();
        if let Some(batch) = &calls.open {
            return BatchRole::Member(batch.result.subscribe());
        }
        calls.callers += 1;
        let counted = CountedCaller { calls: self, key, is_gathering: calls.callers > 1 };
        if !counted.is_gathering {
            return BatchRole::Alone(counted);
        }
        let (is_due, due) = watch::channel(());
        calls.open = Some(OpenBatch { result: watch::Sender::new(None), is_due });
        BatchRole::Caller(counted, due)
    }
}

impl CountedCaller<'_> {
    /// Closes its batch to further reads. Returns the channel to the members.
    fn close(&mut self) -> Option<watch::Sender<BatchResult>> {
        self.is_gathering = false;
        let batch = self.calls.0.lock().get_mut(self.key)?.open.take()?;
        Some(batch.result)
    }
}

impl Drop for CountedCaller<'_> {
    fn drop(&mut self) {
        let mut all = self.calls.0.lock();
        let Some(calls) = all.get_mut(self.key) else { return };
        calls.callers -= 1;
        if self.is_gathering {
            calls.open = None;
        }
        if let Some(batch) = &calls.open {
            batch.is_due.send_replace(());
        }
        if calls.callers == 0 {
            all.remove(self.key);
        }
    }
}

/// Returns a result that makes callers act like `result`. After other errors, each read makes its
/// own call.
fn copy(result: &Result<CachedResponse>) -> Option<Result<CachedResponse>> {
    let error = match result {
        Ok(response) => return Some(Ok(response.clone())),
        Err(error) => error,
    };
    Some(Err(match error {
        RegistryError::NameUnknown { repository } => {
            RegistryError::NameUnknown { repository: repository.clone() }
        }
        RegistryError::BlobUnknown { repository, digest } => {
            RegistryError::BlobUnknown { repository: repository.clone(), digest: *digest }
        }
        RegistryError::ManifestUnknown { repository, reference } => {
            let (repository, reference) = (repository.clone(), reference.clone());
            RegistryError::ManifestUnknown { repository, reference }
        }
        // Another attempt would double the wait.
        RegistryError::Unavailable { what, retry_after, source } => {
            let reason = chain(&**source).to_string();
            let source = if OutOfReach::caused(error) {
                OutOfReach::new(reason).into()
            } else {
                reason.into()
            };
            RegistryError::Unavailable { what, retry_after: *retry_after, source }
        }
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, future::join_all};
    use tokio::time::{Instant, sleep};
    use zot_contract::BlobInfo;
    use zot_oci::Digest;

    use super::*;

    const CALL: Duration = Duration::from_secs(1);

    /// A node whose responses are the numbers of its calls.
    #[derive(Default)]
    struct SlowNode {
        calls: SharedCalls,
        /// For how many others each call was made.
        shared_with: Mutex<Vec<u32>>,
        is_cut_off: bool,
    }

    impl SlowNode {
        async fn respond(&self, others: u32) -> Result<CachedResponse> {
            self.shared_with.lock().push(others);
            let size = self.shared_with.lock().len() as u64;
            sleep(CALL).await;
            if self.is_cut_off {
                let source = OutOfReach::new("cut off").into();
                return Err(RegistryError::Unavailable {
                    what: "metadata",
                    retry_after: CALL,
                    source,
                });
            }
            Ok(CachedResponse::BlobInfo(BlobInfo { size }))
        }

        async fn read_after(&self, delay: Duration) -> Result<u64> {
            sleep(delay).await;
            let key =
                ("app".parse().unwrap(), CachedCall::StatBlob(Digest::sha256(b"")), [false; 2]);
            match self.calls.run(&key, &|others| self.respond(others).boxed()).await? {
                CachedResponse::BlobInfo(info) => Ok(info.size),
                other => panic!("{other:?}"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reads_share_a_call_that_begins_after_they_arrived() {
        let (node, begun) = (SlowNode::default(), Instant::now());
        let delays = [0, 1, 2, 3, 100, 101].map(Duration::from_millis);
        let calls = join_all(delays.map(|delay| node.read_after(delay))).await;
        assert_eq!(calls.into_iter().map(Result::unwrap).collect::<Vec<_>>(), [1, 2, 2, 2, 3, 3]);
        assert_eq!(*node.shared_with.lock(), [0, 2, 1]);
        assert_eq!(begun.elapsed(), delays[4] + GATHERED_FOR + CALL);
        assert!(node.calls.0.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn members_get_an_outage_without_waiting_for_it_again() {
        let node = SlowNode { is_cut_off: true, ..SlowNode::default() };
        for read in join_all((0..5).map(|_| node.read_after(Duration::ZERO))).await {
            assert!(OutOfReach::caused(&read.unwrap_err()));
        }
        assert_eq!(*node.shared_with.lock(), [0, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn members_call_by_themselves_if_their_caller_goes_away() {
        for patience in [GATHERED_FOR / 2, CALL / 2] {
            let node = SlowNode::default();
            let read = |delay| node.read_after(Duration::from_millis(delay));
            let (first, gone, member) = tokio::join!(read(0), timeout(patience, read(1)), read(2));
            assert!(first.is_ok() && gone.is_err() && member.unwrap() > 1);
            assert!(node.calls.0.lock().is_empty());
        }
    }
}
