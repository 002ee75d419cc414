//! A session store in records that gateways read and change through the nodes, like those of users.
//! It needs no service of its own.

use std::{sync::Arc, time::Duration};

use zot_contract::{GatewayValue, UserName, UserRecord};
use zot_macros::boxed;
use zot_timing::now_unix_ms;

use super::{SessionStore, StoreError, StoreKey};
use crate::accounts::UserRecordStore;

/// Stores values in records, which are spread by the first bits of their keys.
#[derive(Debug)]
pub struct RecordStore {
    records: Arc<UserRecordStore>,
    group: RecordGroup,
}

/// The values that share records.
#[derive(Debug, Clone, Copy)]
pub enum RecordGroup {
    /// Browser sessions.
    Sessions,
    /// Unfinished logins. Anyone can begin one, so they get little room and none of the sessions'.
    Logins,
}

impl RecordGroup {
    fn purpose(self) -> &'static str {
        match self {
            Self::Sessions => "sessions",
            Self::Logins => "logins",
        }
    }

    /// The maximum number of bytes of values in one of 4096 records.
    fn bytes_max(self) -> usize {
        match self {
            Self::Sessions => 128 << 10,
            Self::Logins => 8 << 10,
        }
    }
}

impl RecordStore {
    /// A store over the user records.
    pub fn new(records: Arc<UserRecordStore>, group: RecordGroup) -> Self {
        Self { records, group }
    }

    /// The record with the value of a key.
    fn record(&self, key: &StoreKey) -> UserName {
        let [first, second, ..] = *key.as_bytes();
        UserName::of_gateway_values(self.group.purpose(), u16::from_be_bytes([first, second]) >> 4)
    }
}

/// Whether this is the value of a key, and has not expired.
fn is_of(value: &GatewayValue, key: &StoreKey) -> bool {
    value.key == *key.as_bytes() && value.expires_unix_ms > now_unix_ms()
}

/// Removes expired values, and the oldest ones if there is no room for `needed` bytes.
fn make_room(values: &mut Vec<GatewayValue>, needed: usize, bytes_max: usize) {
    let now = now_unix_ms();
    values.retain(|value| value.expires_unix_ms > now);
    let mut used: usize = values.iter().map(GatewayValue::size_bytes).sum();
    let surplus = values.iter().take_while(|value| {
        let is_surplus = used + needed > bytes_max;
        used -= if is_surplus { value.size_bytes() } else { 0 };
        is_surplus
    });
    let surplus = surplus.count();
    values.drain(..surplus);
}

#[boxed]
impl SessionStore for RecordStore {
    async fn create(&self, key: &StoreKey, value: &[u8], life: Duration) -> Result<(), StoreError> {
        const ACT: &str = "save a session";
        let life = u64::try_from(life.as_millis()).unwrap_or(u64::MAX);
        let new = GatewayValue {
            key: *key.as_bytes(),
            value: value.to_vec().into(),
            expires_unix_ms: now_unix_ms().saturating_add(life),
        };
        let (needed, bytes_max) = (new.size_bytes(), self.group.bytes_max());
        if needed > bytes_max {
            let reason = format!("it has {needed} bytes, but the limit is {bytes_max}");
            return Err(StoreError::new(ACT, reason));
        }
        let add = |record: &mut UserRecord| {
            // An earlier attempt may have added it.
            record.gateway_values.retain(|value| value.key != new.key);
            make_room(&mut record.gateway_values, needed, bytes_max);
            record.gateway_values.push(new.clone());
            Some(())
        };
        let added = self.records.change(&self.record(key), add).await;
        added.map(drop).map_err(|error| StoreError::new(ACT, error))
    }

    async fn find(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        // Not from the cache: another gateway may just have created or removed the value.
        let record = self.records.read(&self.record(key)).await;
        let record = record.map_err(|error| StoreError::new("find a session", error))?;
        let mut values = record.into_iter().flat_map(|record| record.gateway_values);
        Ok(values.find(|value| is_of(value, key)).map(|value| value.value.to_vec()))
    }

    async fn remove(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        let take = |record: &mut UserRecord| {
            let at = record.gateway_values.iter().position(|value| is_of(value, key))?;
            Some(record.gateway_values.remove(at).value.to_vec())
        };
        let taken = self.records.change(&self.record(key), take).await;
        taken.map_err(|error| StoreError::new("remove a session", error))
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::MemoryRegistry;

    use super::*;

    const LIFE: Duration = Duration::from_secs(60);

    fn store(registry: &Arc<MemoryRegistry>, group: RecordGroup) -> RecordStore {
        let registry = Arc::<MemoryRegistry>::clone(registry);
        RecordStore::new(Arc::new(UserRecordStore::new(registry)), group)
    }

    /// Keys that share a record.
    fn key(number: u8) -> StoreKey {
        let mut digest = [0; 32];
        digest[31] = number;
        StoreKey::new(digest)
    }

    #[tokio::test]
    async fn it_is_a_store_of_sessions() {
        for group in [RecordGroup::Sessions, RecordGroup::Logins] {
            super::super::suite::suite(Arc::new(store(&Arc::default(), group))).await;
        }
    }

    #[tokio::test]
    async fn every_gateway_knows_at_once_what_another_one_did() {
        let registry = Arc::default();
        let [one, other] = [(); 2].map(|()| store(&registry, RecordGroup::Sessions));
        assert_eq!(other.find(&key(1)).await.unwrap(), None);
        one.create(&key(1), b"alice", LIFE).await.unwrap();
        assert_eq!(other.find(&key(1)).await.unwrap().as_deref(), Some(&b"alice"[..]));
        assert_eq!(store(&registry, RecordGroup::Logins).find(&key(1)).await.unwrap(), None);
        assert!(other.remove(&key(1)).await.unwrap().is_some());
        assert_eq!(one.find(&key(1)).await.unwrap(), None);
    }

    #[tokio::test]
    async fn the_oldest_go_where_there_is_no_room_and_expired_ones_first() {
        let registry = Arc::default();
        let store = store(&registry, RecordGroup::Logins);
        let value = vec![b'x'; 2500];
        store.create(&key(0), &value, LIFE).await.unwrap();
        store.create(&key(1), &value, Duration::ZERO).await.unwrap();
        let found = async || {
            let mut found = Vec::new();
            for number in 0..5 {
                found.push(store.find(&key(number)).await.unwrap().is_some());
            }
            found
        };
        store.create(&key(2), &value, LIFE).await.unwrap();
        store.create(&key(3), &value, LIFE).await.unwrap();
        assert_eq!(found().await, [true, false, true, true, false]);
        store.create(&key(4), &value, LIFE).await.unwrap();
        assert_eq!(found().await, [false, false, true, true, true]);
        let refused = store.create(&key(5), &[b'x'; 9000], LIFE).await.unwrap_err();
        assert!(
            std::error::Error::source(&refused).unwrap().to_string().contains("the limit is 8192")
        );
    }
}
