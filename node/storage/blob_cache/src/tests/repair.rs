//! Repairs from the caches of several nodes.

use std::sync::Arc;

use zot_contract::{
    BlobBody, BlobRequest, Blobs as _, CallContext, FetchedBlob, Registry, SEGMENT_BYTES,
    SegmentRole, suite::SuiteClient,
};
use zot_macros::boxed;
use zot_maintenance::Scrubber;
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_ports::{
    blobs::{BlobStore, SegmentSource},
    metadata::{MemoryMetadata, MetadataStore, RowCondition, RowKey, Transaction},
    sessions::MemorySessions,
};
use zot_storage::{Engine, tables::rows::BlobRow};

use super::{
    super::SegmentPeers,
    fixture::{Fixture, MIB, Remote, content},
};

const SIZE: u64 = SEGMENT_BYTES + 1000;

#[derive(Debug)]
struct OtherNode(Engine);

#[boxed]
impl SegmentPeers for OtherNode {
    async fn read(&self, _: &SegmentSource, _: ByteRange) -> Option<BlobBody> {
        None
    }

    async fn read_cached(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        segment: ByteRange,
    ) -> Option<BlobBody> {
        let (range, role) = (Some(segment), SegmentRole::CachedOnly);
        let request = BlobRequest { range, accepts_url: false, role };
        match self.0.fetch_blob(&CallContext::internal(), repository, digest, &request).await {
            Ok(FetchedBlob::Here(body)) => Some(body),
            _ => None,
        }
    }
}

#[tokio::test]
async fn a_lost_object_comes_back_from_segments_on_several_nodes() {
    let (remote, metadata) = (Remote::free(), Arc::<MemoryMetadata>::default());
    let mut complete = Transaction::new();
    complete.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
    metadata.commit(complete).await.unwrap();
    let engine = |blobs: Arc<dyn BlobStore>| {
        Engine::new(metadata.clone(), blobs, Arc::new(MemorySessions::shared()), true)
    };
    let (one, other) = (
        Fixture::new(remote.clone(), 64 * MIB).await,
        Fixture::new(remote.clone(), 64 * MIB).await,
    );
    one.blobs.cache.connect(Arc::new(OtherNode(engine(Arc::new(other.blobs.clone())))));
    let uncached = engine(remote.clone());
    let registry: Arc<dyn Registry> = Arc::new(uncached.clone());
    let client = SuiteClient::new(&registry, "app");
    client.push_blob(content(1, SIZE)).await;
    let digest = Digest::sha256(&content(1, SIZE));
    let key = RowKey::Blob(digest);
    let row: BlobRow = metadata.get(&key).await.unwrap().unwrap().read(&key).unwrap();
    let at = row.address(&digest).unwrap();
    for (node, byte) in [(&one, 0), (&other, SEGMENT_BYTES)] {
        node.part(&at, SIZE, byte, byte).await;
        node.landed().await;
    }

    remote.blobs.delete(&at).await.unwrap();
    assert_eq!(Scrubber::new(&uncached).scrub_now(&|_, _| {}).await.unwrap().0.damaged, 1);
    assert_eq!(
        Scrubber::new(&engine(Arc::new(one.blobs.clone()))).settle_damaged().await.unwrap(),
        1
    );
    assert!(client.read(&digest).await.unwrap() == content(1, SIZE));
}
