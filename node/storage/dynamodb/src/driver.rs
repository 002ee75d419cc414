//! The driver of `cacheDriver` with the name `dynamodb`: opens tables as the ports of
//! [`zot_ports::drivers`].

use std::sync::Arc;

use zot_config::storage::DynamoDb;
use zot_macros::boxed;
use zot_ports::{
    Result,
    drivers::{DatabaseDriver, Progress},
    metadata::MetadataStore,
};

use crate::{DynamoMetadata, DynamoOptions};

/// The driver for DynamoDB tables.
#[derive(Debug)]
pub struct DynamoDriver(DynamoDb);

impl DynamoDriver {
    /// Creates the driver for the tables of a configuration. Sends nothing.
    #[must_use]
    pub fn new(tables: &DynamoDb) -> Self {
        Self(tables.clone())
    }
}

#[boxed]
impl DatabaseDriver for DynamoDriver {
    async fn open(&self) -> Result<Arc<dyn MetadataStore>> {
        Ok(Arc::new(DynamoMetadata::open(&self.0, DynamoOptions::default()).await?))
    }

    async fn open_existing(&self) -> Result<Option<Arc<dyn MetadataStore>>> {
        let found = DynamoMetadata::existing(&self.0, DynamoOptions::default()).await?;
        Ok(found.map(|found| Arc::new(found) as Arc<dyn MetadataStore>))
    }

    async fn check(&self) -> Result<Option<String>> {
        DynamoMetadata::check(&self.0, DynamoOptions::default()).await.map(|()| None)
    }

    async fn delete_rows(&self, progress: Progress<'_>) -> Result<()> {
        let metadata = DynamoMetadata::open(&self.0, DynamoOptions::default()).await?;
        metadata.erase(progress).await.map(drop)
    }

    async fn accept_names(&self) -> Result<()> {
        DynamoMetadata::accept_names(&self.0, DynamoOptions::default()).await
    }
}
