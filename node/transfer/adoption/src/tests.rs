//! An adoption beside a registry that runs on a copy of the database.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::time::sleep;
use zot_local::DistributionDirectory;
use zot_macros::boxed;
use zot_ports::{Error, Result, metadata::MemoryMetadata, writers::HeartbeatBucket};
use zot_storage::Engine;
use zot_store_guard::{HeartbeatStores, MemoryHeartbeats, StoreRoutes, WriterGuard};

use crate::{AdoptionContext, DistributionAdoption};

/// The pause between two heartbeats.
const PERIOD: Duration = Duration::from_secs(5);

/// The link of a process to a bucket. While it is down, the process writes no heartbeat.
#[derive(Debug)]
struct BucketLink {
    bucket: Arc<MemoryHeartbeats>,
    is_down: AtomicBool,
}

impl BucketLink {
    fn reach(&self) -> Result<&MemoryHeartbeats> {
        match self.is_down.load(Ordering::Relaxed) {
            true => Err(Error::remote("reach the bucket", "it is down")),
            false => Ok(&self.bucket),
        }
    }
}

#[boxed]
impl HeartbeatBucket for BucketLink {
    async fn list_heartbeats(&self) -> Result<Vec<String>> {
        self.reach()?.list_heartbeats().await
    }

    async fn get_heartbeat(&self, process: &str) -> Result<Option<Bytes>> {
        self.reach()?.get_heartbeat(process).await
    }

    async fn put_heartbeat(&self, process: &str, heartbeat: Bytes) -> Result<()> {
        self.reach()?.put_heartbeat(process, heartbeat).await
    }

    async fn delete_heartbeat(&self, process: &str) -> Result<()> {
        self.reach()?.delete_heartbeat(process).await
    }
}

/// Starts a process and lets it reach its usual period.
async fn run(bucket: Arc<dyn HeartbeatBucket>, database: Arc<MemoryMetadata>) -> WriterGuard {
    let stores = HeartbeatStores { bucket, metadata: Some(database) };
    let guard = WriterGuard::start("store".to_owned(), stores, Some(StoreRoutes::new()));
    let guard = guard.await.unwrap();
    guard.expect_sole_writer().await.unwrap();
    sleep(PERIOD * 3 + Duration::from_secs(1) / 3).await;
    guard
}

#[tokio::test(start_paused = true)]
async fn an_adoption_waits_while_there_is_a_second_writer() {
    let link = Arc::new(BucketLink { bucket: Arc::default(), is_down: false.into() });
    let database = Arc::<MemoryMetadata>::default();
    let production = run(link.clone(), database.clone()).await;
    link.is_down.store(true, Ordering::Relaxed);
    let copy = MemoryMetadata::default();
    copy.restore(&database.backup());
    let staging = run(link.bucket.clone(), Arc::new(copy)).await;
    link.is_down.store(false, Ordering::Relaxed);
    sleep(PERIOD * 3).await;
    let root = tempfile::tempdir().unwrap();
    let tree = Arc::new(DistributionDirectory::new(root.path().into(), root.path().into()));
    let engine = Engine::in_memory().with_writer_guard(Some(Arc::new(production)));
    let adoption = DistributionAdoption::open(engine, tree, None).await.unwrap();
    let cx = AdoptionContext { serves: &|_| true, progress: &|_, _, _| {} };
    assert!(matches!(adoption.catch_up(cx).await, Err(Error::SecondWriter(_))));
    assert!(matches!(adoption.migrate(cx).await, Err(Error::SecondWriter(_))));
    assert!(matches!(adoption.release_untagged(cx, false).await, Err(Error::SecondWriter(_))));
    drop(staging);
    sleep(PERIOD * 5).await;
    adoption.catch_up(cx).await.unwrap();
}
