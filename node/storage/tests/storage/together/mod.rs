//! Several engines over the same stores, as processes of a cluster are.

mod collect;
mod contract;
mod cooldown;
mod copies;
mod events;
mod faults;
mod held;
mod history;
mod immutable_tags;
mod interrupted;
mod layouts;
mod links;
mod long_pushes;
mod manifests;
mod older;
mod operations;
mod places;
mod plan;
mod pull_statistics;
mod quotas;
mod quotas_of_projects;
mod quotas_of_uploads;
mod repositories;
mod retention;
mod round_robin;
mod scans;
mod steps;
mod uploads;

use std::sync::Arc;

use zot_contract::{Registry, suite::SuiteClient};
use zot_ports::{
    blobs::{BlobStore, MemoryBlobs},
    metadata::{MemoryMetadata, MetadataStore},
    sessions::{MemorySessions, UploadSessionStore},
};
use zot_storage::Engine;

/// The stores that engines share.
#[derive(Clone)]
struct Stores {
    metadata: Arc<dyn MetadataStore>,
    blobs: Arc<dyn BlobStore>,
    /// The same as `blobs`.
    memory: Arc<MemoryBlobs>,
    sessions: Arc<dyn UploadSessionStore>,
    dedupe: bool,
}

impl Stores {
    /// Stores of which a transaction changes `changes_max` rows at most.
    fn limited(changes_max: usize) -> Self {
        let memory = Arc::new(MemoryBlobs::remote());
        Self {
            metadata: Arc::new(MemoryMetadata::limited(changes_max)),
            blobs: memory.clone(),
            memory,
            sessions: Arc::new(MemorySessions::shared()),
            dedupe: true,
        }
    }

    fn new() -> Self {
        Self::limited(usize::MAX)
    }

    /// The places that there are bytes at, as a bucket would list them.
    fn places(&self) -> Vec<String> {
        self.memory.places()
    }

    fn engine(&self) -> Engine {
        Engine::new(self.metadata.clone(), self.blobs.clone(), self.sessions.clone(), self.dedupe)
    }

    /// A client of an engine of its own.
    fn client(&self, repository: &str) -> SuiteClient {
        let registry: Arc<dyn Registry> = Arc::new(self.engine());
        SuiteClient::new(&registry, repository)
    }
}
