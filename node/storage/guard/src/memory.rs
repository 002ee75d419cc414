//! Heartbeats in memory, for tests.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use zot_macros::boxed;
use zot_ports::writers::HeartbeatBucket;
use zot_storage::Result;

use super::heartbeat::LAST_START;

/// The heartbeats of a bucket in memory.
#[derive(Debug, Default)]
pub struct MemoryHeartbeats(Mutex<BTreeMap<String, Bytes>>);

impl MemoryHeartbeats {
    /// Returns a copy of the bucket.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self(Mutex::new(self.0.lock().clone()))
    }
}

#[boxed]
impl HeartbeatBucket for MemoryHeartbeats {
    async fn list_heartbeats(&self) -> Result<Vec<String>> {
        Ok(self.0.lock().keys().filter(|name| *name != LAST_START).cloned().collect())
    }

    async fn get_heartbeat(&self, process: &str) -> Result<Option<Bytes>> {
        Ok(self.0.lock().get(process).cloned())
    }

    async fn put_heartbeat(&self, process: &str, heartbeat: Bytes) -> Result<()> {
        self.0.lock().insert(process.to_owned(), heartbeat);
        Ok(())
    }

    async fn delete_heartbeat(&self, process: &str) -> Result<()> {
        self.0.lock().remove(process);
        Ok(())
    }
}
