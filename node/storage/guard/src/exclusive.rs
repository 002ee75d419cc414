//! Exclusive access to a store, for commands that replace its metadata or its identity.

use tokio::time::sleep;
use zot_macros::boxed;
use zot_ports::writers::WriterConflict;
use zot_storage::Result;

use super::{
    FAST_PERIOD, HeartbeatStores, HeartbeatTask, PERIOD, heartbeat::Heartbeat, member::log_waiting,
    observer::WriterObserver,
};

/// A store that no other process uses. While this lives, processes that start wait, and those that
/// continue after a long pause refuse requests as long as their rows are incomplete.
#[derive(Debug)]
pub struct ExclusiveAccess {
    bucket: HeartbeatStores,
    process: String,
    task: HeartbeatTask,
}

impl ExclusiveAccess {
    /// Waits until it is certain that no process uses the bucket or the database of `store`.
    ///
    /// # Errors
    /// A process is running, or one of the stores cannot be read.
    #[boxed]
    pub async fn take(store: &str, stores: HeartbeatStores) -> Result<Self> {
        let mut heartbeat = Heartbeat { is_exclusive: true, ..Heartbeat::first() };
        let mut observer = WriterObserver::new(stores.clone(), &heartbeat);
        expect_silence(store, &mut observer).await?;
        // The command may delete all rows.
        let bucket = HeartbeatStores { metadata: None, ..stores };
        beat(&bucket, &mut heartbeat).await?;
        let (process, beating) = (heartbeat.process.clone(), bucket.clone());
        let task = HeartbeatTask::spawn(async move {
            loop {
                sleep(PERIOD).await;
                // The command itself fails if the bucket stays unreachable.
                beat(&beating, &mut heartbeat).await.ok();
            }
        });
        let access = Self { bucket, process, task };
        // A process may have started before it could see the heartbeat.
        match expect_silence(store, &mut observer).await {
            Ok(()) => Ok(access),
            Err(error) => {
                access.release().await;
                Err(error)
            }
        }
    }

    /// Lets other processes start at once.
    #[boxed]
    pub async fn release(self) {
        drop(self.task);
        // If it stays, the next process waits until it counts as silent.
        self.bucket.delete(&self.process).await.ok();
    }
}

async fn beat(bucket: &HeartbeatStores, heartbeat: &mut Heartbeat) -> Result<()> {
    heartbeat.sequence += 1;
    bucket.put_object(heartbeat).await
}

async fn expect_silence(store: &str, observer: &mut WriterObserver) -> Result<()> {
    let mut is_logged = false;
    loop {
        observer.observe().await?;
        match observer.running() {
            None => return Ok(()),
            Some((other, true)) => return Err(WriterConflict::Running(other).into()),
            Some((other, false)) if !is_logged => log_waiting(store, &other),
            Some(_) => {}
        }
        is_logged = true;
        sleep(FAST_PERIOD).await;
    }
}
