//! Closing an engine whose stores do not respond.

use std::time::Duration;

use tokio::time::Instant;
use zot_ports::layouts::MemoryLayouts;

use super::{finishing::FailingMetadata, *};
use crate::{content::ContentStore, image_layouts::projection::Projector, watched::ChangeWatchers};

#[tokio::test(start_paused = true)]
async fn stores_that_never_answer_are_waited_for_no_longer_than_they_may_take_together() {
    let metadata: Arc<dyn MetadataStore> =
        Arc::new(FailingMetadata { hangs: true, ..FailingMetadata::default() });
    let blobs: Arc<dyn BlobStore> = Arc::<MemoryBlobs>::default();
    let content = ContentStore::new(metadata, blobs, true, None);
    let projector = Arc::new(Projector::new(content.clone(), Arc::<MemoryLayouts>::default()));
    let engine = Engine::assemble(
        content,
        Arc::<MemorySessions>::default(),
        Some(projector),
        ChangeWatchers::default(),
    );
    let begun = Instant::now();
    engine.close(Duration::from_secs(10)).await.unwrap_err();
    assert_eq!(begun.elapsed().as_secs(), 10);
}
