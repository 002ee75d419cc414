//! The driver of `cacheDriver` with the name `postgresql`: opens tables as the ports of
//! [`zot_ports::drivers`].

use std::{sync::Arc, time::Duration};

use zot_config::postgresql::PostgresConfig;
use zot_macros::boxed;
use zot_ports::{
    Result,
    drivers::{DatabaseDriver, Progress},
    metadata::MetadataStore,
    sessions::UploadSessionStore,
};

use crate::{PostgresMetadata, PostgresOptions, PostgresSessions};

/// The driver for PostgreSQL tables.
#[derive(Debug)]
pub struct PostgresDriver(PostgresConfig);

impl PostgresDriver {
    /// Creates the driver for the database of a configuration. Sends nothing.
    #[must_use]
    pub fn new(database: &PostgresConfig) -> Self {
        Self(database.clone())
    }
}

#[boxed]
impl DatabaseDriver for PostgresDriver {
    async fn open(&self) -> Result<Arc<dyn MetadataStore>> {
        Ok(Arc::new(PostgresMetadata::open(&self.0, PostgresOptions::default()).await?))
    }

    async fn open_existing(&self) -> Result<Option<Arc<dyn MetadataStore>>> {
        let found = PostgresMetadata::existing(&self.0, PostgresOptions::default()).await?;
        Ok(found.map(|found| Arc::new(found) as Arc<dyn MetadataStore>))
    }

    async fn check(&self) -> Result<Option<String>> {
        let risk = PostgresMetadata::check(&self.0, PostgresOptions::default()).await?;
        Ok(risk.map(str::to_owned))
    }

    async fn delete_rows(&self, progress: Progress<'_>) -> Result<()> {
        let metadata = PostgresMetadata::open(&self.0, PostgresOptions::default()).await?;
        metadata.erase(progress).await.map(drop)
    }

    /// The registry itself removes sessions that have expired.
    fn upload_sessions(&self, _expiry: Duration) -> Result<Option<Arc<dyn UploadSessionStore>>> {
        Ok(Some(Arc::new(PostgresSessions::new(&self.0, PostgresOptions::default())?)))
    }

    /// A standby that takes over may lack the last changes, unless it is a synchronous one.
    fn may_lose_rows(&self) -> bool {
        true
    }
}
