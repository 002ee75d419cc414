//! A session store in memory.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

use zot_macros::boxed;

use super::{SessionStore, StoreError, StoreKey};

/// The maximum number of unfinished logins in one process.
const LOGINS_MAX: usize = 10_000;

/// Stores values in memory. When it is full, it drops the oldest.
#[derive(Debug)]
pub struct MemoryStore {
    values_max: usize,
    kept: Mutex<MemorySessionEntries>,
}

#[derive(Debug, Default)]
struct MemorySessionEntries {
    values: HashMap<StoreKey, (Instant, Vec<u8>)>,
    /// The keys, oldest first. Keys of removed values stay until they are first.
    order: VecDeque<StoreKey>,
}

impl MemoryStore {
    /// An empty store for the unfinished logins of one process. When it is full, users with the
    /// oldest ones have to log in again.
    pub fn of_logins() -> Self {
        Self::new(LOGINS_MAX)
    }

    /// An empty store with room for `values_max` values.
    pub fn new(values_max: usize) -> Self {
        Self { values_max, kept: Mutex::default() }
    }
}

impl MemorySessionEntries {
    /// Removes expired values, and the oldest ones if the store is full.
    fn make_room(&mut self, values_max: usize) {
        let now = Instant::now();
        while let Some(oldest) = self.order.front() {
            let over = self.values.get(oldest).is_none_or(|(until, _)| *until <= now);
            // Counts all keys, also those of removed values: they go when they are first.
            if !over && self.order.len() < values_max {
                break;
            }
            self.values.remove(oldest);
            self.order.pop_front();
        }
    }
}

#[boxed]
impl SessionStore for MemoryStore {
    async fn create(&self, key: &StoreKey, value: &[u8], life: Duration) -> Result<(), StoreError> {
        let mut kept = self.kept.lock();
        kept.make_room(self.values_max);
        kept.values.insert(key.clone(), (Instant::now() + life, value.to_vec()));
        kept.order.push_back(key.clone());
        Ok(())
    }

    async fn find(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        let kept = self.kept.lock();
        Ok(kept
            .values
            .get(key)
            .filter(|(until, _)| *until > Instant::now())
            .map(|(_, value)| value.clone()))
    }

    async fn remove(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        let removed = self.kept.lock().values.remove(key);
        Ok(removed.filter(|(until, _)| *until > Instant::now()).map(|(_, value)| value))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn it_is_a_store_of_sessions() {
        super::super::suite::suite(Arc::new(MemoryStore::new(1000))).await;
    }

    #[tokio::test]
    async fn the_oldest_go_where_there_is_no_room() {
        let store = MemoryStore::new(3);
        let keys: Vec<_> = (0..5).map(|n| StoreKey::new([n; 32])).collect();
        for key in &keys {
            store.create(key, b"", Duration::from_secs(60)).await.unwrap();
        }
        let mut found = Vec::new();
        for key in &keys {
            found.push(store.find(key).await.unwrap().is_some());
        }
        assert_eq!(found, [false, false, true, true, true]);
    }
}
