//! The ports [`ImageBucket`] and [`HeartbeatBucket`] over a bucket of any service.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use uuid::Uuid;
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_ports::{
    Result,
    distribution::DistributionTree,
    drivers::{BucketNote, ImageBucket, ListedBytes, PROJECT_MARKERS},
    layouts::LayoutStore,
    sessions::UploadSessionStore,
    writers::HeartbeatBucket,
};
use zot_timing::unix_ms;

use crate::{BucketBlobs, PlacedBlob, distribution::BucketTree, keys::WRITERS};

#[boxed]
impl ImageBucket for BucketBlobs {
    fn image_layouts(&self) -> Arc<dyn LayoutStore> {
        Arc::new(self.layouts())
    }

    fn distribution_tree(&self, prefix: String) -> Arc<dyn DistributionTree> {
        Arc::new(BucketTree { store: self.store().clone(), prefix })
    }

    async fn remove_abandoned_uploads(
        &self,
        age: Duration,
        sessions: &dyn UploadSessionStore,
        is_open: &(dyn Fn(UploadId) -> bool + Send + Sync),
    ) -> Result<usize> {
        self.reap(age, sessions, is_open).await
    }

    async fn list_bytes(
        &self,
        age: Duration,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<ListedBytes>, Option<String>)> {
        let (listed, next) = self.placed(age, after, limit).await?;
        let bytes = |PlacedBlob { place, upload, .. }| ListedBytes { place, upload };
        Ok((listed.into_iter().map(bytes).collect(), next))
    }

    async fn note(&self, note: BucketNote) -> Result<Option<Bytes>> {
        self.layouts().get(note.object()).await
    }

    async fn set_note(&self, note: BucketNote, content: Bytes) -> Result<()> {
        self.store().bucket.put_bytes(&self.store().keys.of(note.object()), content).await
    }

    async fn list_project_markers(&self) -> Result<Vec<String>> {
        let prefix = self.store().keys.of(PROJECT_MARKERS);
        let listed = self.store().bucket.list(&prefix).await?;
        let names = listed.iter().filter_map(|object| object.what.strip_prefix(&prefix));
        Ok(names.map(str::to_owned).collect())
    }

    async fn put_project_marker(&self, name: &str, content: Bytes) -> Result<()> {
        let key = self.store().keys.of(&[PROJECT_MARKERS, name].concat());
        self.store().bucket.put_bytes(&key, content).await
    }

    async fn delete_project_marker(&self, name: &str) -> Result<()> {
        self.store().bucket.delete(&self.store().keys.of(&[PROJECT_MARKERS, name].concat())).await
    }

    fn unix_ms(&self) -> u64 {
        unix_ms(self.store().bucket.now())
    }
}

#[boxed]
impl HeartbeatBucket for BucketBlobs {
    async fn list_heartbeats(&self) -> Result<Vec<String>> {
        let prefix = self.store().keys.of(WRITERS);
        let listed = self.store().bucket.list(&prefix).await?;
        let names = listed.iter().filter_map(|object| object.what.strip_prefix(&prefix));
        // The record of the last start is no heartbeat. And tools that copy buckets leave objects of
        // their own, such as one for the folder itself.
        Ok(names.filter(|name| Uuid::try_parse(name).is_ok()).map(str::to_owned).collect())
    }

    async fn get_heartbeat(&self, process: &str) -> Result<Option<Bytes>> {
        self.layouts().get(&[WRITERS, process].concat()).await
    }

    async fn put_heartbeat(&self, process: &str, heartbeat: Bytes) -> Result<()> {
        let key = self.store().keys.of(&[WRITERS, process].concat());
        self.store().bucket.put_bytes(&key, heartbeat).await
    }

    async fn delete_heartbeat(&self, process: &str) -> Result<()> {
        self.store().bucket.delete(&self.store().keys.of(&[WRITERS, process].concat())).await
    }
}
