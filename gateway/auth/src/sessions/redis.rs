//! A store in Redis, which all gateways share.

use std::time::Duration;

use zot_macros::boxed;
use zot_redis::{RedisConnection, RedisKey, RedisKeyGroup};

use super::{SessionStore, StoreError, StoreKey};

/// Stores values in Redis, which removes them when they expire.
#[derive(Debug)]
pub struct RedisStore {
    connection: RedisConnection,
    room: RedisKeyGroup<'static>,
}

impl RedisStore {
    /// A store over a connection. `room` keeps its keys apart from others.
    pub fn new(connection: RedisConnection, room: RedisKeyGroup<'static>) -> Self {
        Self { connection, room }
    }

    fn key(&self, key: &StoreKey) -> RedisKey {
        self.connection.key(self.room, key)
    }
}

#[boxed]
impl SessionStore for RedisStore {
    async fn create(&self, key: &StoreKey, value: &[u8], life: Duration) -> Result<(), StoreError> {
        self.connection
            .set(&self.key(key), value, life)
            .await
            .map_err(|error| StoreError::new("save a session", error))
    }

    async fn find(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        let found = self
            .connection
            .get(&self.key(key))
            .await
            .map_err(|error| StoreError::new("find a session", error))?;
        Ok(found.map(|value| value.to_vec()))
    }

    async fn remove(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        let taken = self
            .connection
            .take(&self.key(key))
            .await
            .map_err(|error| StoreError::new("remove a session", error))?;
        Ok(taken.map(|value| value.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zot_config::{Secret, redis::RedisConfig as Settings};
    use zot_services::Redis;

    use super::*;

    /// A life that outlasts every test, also on a machine under load.
    const LIFE: Duration = Duration::from_secs(3600);

    /// Starts a server, and opens a store in it.
    async fn start() -> (Redis, RedisStore) {
        let server = Redis::start().await;
        // On a busy machine, one of many commands may take longer than the default timeouts.
        let url = format!("{}?dial_timeout=30s&read_timeout=30s", server.url());
        let settings = Settings { url: Some(Secret::new(url)), ..Settings::default() };
        let store =
            RedisStore::new(RedisConnection::open(&settings).unwrap(), RedisKeyGroup::Sessions);
        (server, store)
    }

    #[tokio::test]
    #[ignore = "needs Redis"]
    async fn it_is_a_store_of_sessions() {
        let (_server, store) = start().await;
        super::super::suite::suite(Arc::new(store)).await;
    }

    #[tokio::test]
    #[ignore = "needs Redis"]
    async fn a_server_that_is_away_says_nothing_about_its_sessions_and_an_empty_one_has_none() {
        let (mut server, store) = start().await;
        let key = StoreKey::new([1; 32]);
        store.create(&key, b"value", LIFE).await.unwrap();
        server.kill();
        assert!(
            store.find(&key).await.is_err()
                && store.remove(&key).await.is_err()
                && store.create(&key, b"", LIFE).await.is_err()
        );
        server.restart().await;
        // The connection pauses for a moment after a failure.
        zot_services::wait::until("the server answers again", async || {
            store.find(&key).await.is_ok()
        })
        .await;
        assert_eq!(store.find(&key).await.unwrap(), None);
    }

    #[tokio::test]
    #[ignore = "needs Redis"]
    async fn ten_thousand_sessions_are_as_quick_as_one() {
        let (_server, store) = start().await;
        let key = |number: u16| {
            StoreKey::new([[0; 30].as_slice(), &number.to_be_bytes()].concat().try_into().unwrap())
        };
        let find = async || {
            let begun = std::time::Instant::now();
            for number in 0..100 {
                assert!(store.find(&key(number)).await.unwrap().is_some());
            }
            begun.elapsed()
        };
        let create = async |numbers: std::ops::Range<u16>| {
            for number in numbers {
                store.create(&key(number), &[b'x'; 300], LIFE).await.unwrap();
            }
        };
        create(0..100).await;
        let few = find().await;
        create(100..10_000).await;
        // On a busy machine, single measurements are slow.
        let said = format!(
            "100 sessions among 10000 are found nearly as fast as among 100, which took {few:?}"
        );
        zot_services::wait::until(&said, async || find().await < 5 * few + Duration::from_secs(1))
            .await;
    }
}
