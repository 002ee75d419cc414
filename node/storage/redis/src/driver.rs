//! The driver of `cacheDriver` with the name `redis`: opens rows and upload sessions as the ports
//! of [`zot_ports::drivers`].

use std::{sync::Arc, time::Duration};

use zot_config::redis::RedisConfig;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    drivers::{DatabaseDriver, Progress},
    metadata::MetadataStore,
    sessions::UploadSessionStore,
};
use zot_redis::RedisConnection;

use crate::{RedisMetadata, RedisSessions};

/// The driver for Redis keys.
#[derive(Debug)]
pub struct RedisDriver {
    config: RedisConfig,
    /// The place of the store, which is in the names of its keys.
    store: String,
}

impl RedisDriver {
    /// Creates the driver for a store. Sends nothing. All processes must use the same name for the
    /// store.
    #[must_use]
    pub fn new(config: &RedisConfig, store: String) -> Self {
        Self { config: config.clone(), store }
    }

    fn connection(&self) -> Result<RedisConnection> {
        RedisConnection::open(&self.config)
            .map_err(|error| Error::remote("connect to Redis", error))
    }
}

#[boxed]
impl DatabaseDriver for RedisDriver {
    async fn open(&self) -> Result<Arc<dyn MetadataStore>> {
        Ok(Arc::new(RedisMetadata::open(self.connection()?, &*self.store).await?))
    }

    async fn open_existing(&self) -> Result<Option<Arc<dyn MetadataStore>>> {
        let found = RedisMetadata::existing(self.connection()?, &*self.store).await?;
        Ok(found.map(|found| Arc::new(found) as Arc<dyn MetadataStore>))
    }

    async fn check(&self) -> Result<Option<String>> {
        Ok(RedisMetadata::check(&self.connection()?).await?.map(str::to_owned))
    }

    async fn delete_rows(&self, progress: Progress<'_>) -> Result<()> {
        let metadata = RedisMetadata::open(self.connection()?, &*self.store).await?;
        metadata.erase(progress).await.map(drop)
    }

    fn upload_sessions(&self, expiry: Duration) -> Result<Option<Arc<dyn UploadSessionStore>>> {
        let sessions = RedisSessions::new(self.connection()?, expiry).of_store(&*self.store);
        Ok(Some(Arc::new(sessions)))
    }

    fn may_lose_rows(&self) -> bool {
        true
    }
}
