//! The shortest implementation of the contract: maps behind one mutex. Rare lookups scan them.

mod admin;
mod blobs;
mod catalog;
mod images;
mod manifests;
mod projects;
mod uploads;
mod users;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use zot_oci::{Digest, Manifest, MediaType, RepositoryName, Tag};

use crate::{CallContext, FoundUser, OperationId, RegistryError, Result, UploadId, UserName};

/// A registry in memory.
#[derive(Default)]
pub struct MemoryRegistry {
    state: Mutex<RegistryState>,
    /// The prefix of blobs' URLs, if clients read blobs from elsewhere.
    elsewhere: Option<&'static str>,
}

#[derive(Default)]
struct RegistryState {
    /// All repositories that ever received something.
    repositories: BTreeMap<RepositoryName, MemoryRepository>,
    uploads: HashMap<UploadId, uploads::MemoryUpload>,
    users: BTreeMap<UserName, FoundUser>,
    projects: BTreeMap<String, Bytes>,
    scans: HashMap<Digest, Bytes>,
    /// Finished operations, and whether each was successful.
    operations: HashMap<OperationId, bool>,
}

#[derive(Default)]
struct MemoryRepository {
    blobs: BTreeMap<Digest, Bytes>,
    manifests: BTreeMap<Digest, MemoryManifest>,
    tags: BTreeMap<Tag, Digest>,
    /// The tags that were copied from upstreams.
    copied: BTreeSet<Tag>,
    /// Whether the repository has ever had a manifest.
    listed: bool,
    /// How many manifests were pushed.
    pushes: usize,
}

/// A stored manifest.
struct MemoryManifest {
    media_type: MediaType,
    bytes: Bytes,
    content: Manifest,
    is_pushed: bool,
    /// The number of its push.
    push: usize,
}

impl MemoryRegistry {
    /// Creates a registry that sends clients to `elsewhere` for blobs. The URL ends with the
    /// blob's digest.
    pub fn with_blobs_elsewhere(elsewhere: &'static str) -> Self {
        Self { elsewhere: Some(elsewhere), ..Self::default() }
    }
}

impl RegistryState {
    /// Makes the change of a call, unless an earlier attempt at the same operation decided its
    /// result.
    fn once(
        &mut self,
        cx: &CallContext,
        change: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let Some(operation) = cx.operation else { return change(self) };
        match self.operations.get(&operation.id) {
            Some(true) => return Ok(()),
            Some(false) => {
                let source = "another attempt was refused".into();
                return Err(RegistryError::Unavailable {
                    what: "change",
                    retry_after: Duration::from_secs(1),
                    source,
                });
            }
            None => {}
        }
        let changed = change(self);
        if changed.is_ok() || operation.again {
            self.operations.insert(operation.id, changed.is_ok());
        }
        changed
    }

    fn repository(&self, name: &RepositoryName) -> Result<&MemoryRepository> {
        self.repositories.get(name).ok_or_else(|| name_unknown(name))
    }

    fn repository_mut(&mut self, name: &RepositoryName) -> Result<&mut MemoryRepository> {
        self.repositories.get_mut(name).ok_or_else(|| name_unknown(name))
    }
}

impl MemoryRepository {
    /// Returns the bytes of a blob, or of a manifest that is read as a blob.
    fn content(&self, digest: &Digest) -> Option<&Bytes> {
        self.blobs.get(digest).or_else(|| self.manifests.get(digest).map(|held| &held.bytes))
    }
}

impl fmt::Debug for MemoryRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryRegistry").finish_non_exhaustive()
    }
}

fn name_unknown(repository: &RepositoryName) -> RegistryError {
    RegistryError::NameUnknown { repository: repository.clone() }
}

#[cfg(test)]
mod tests {
    use crate::{MemoryRegistry, suite};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn memory_keeps_the_contract() {
        suite::registry_suite(async || suite::RegistryFixture::new(MemoryRegistry::default()))
            .await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn memory_with_blobs_elsewhere_keeps_the_contract() {
        suite::registry_suite(async || {
            suite::RegistryFixture::new(MemoryRegistry::with_blobs_elsewhere("http://elsewhere/"))
        })
        .await;
    }

    #[tokio::test]
    async fn memory_keeps_the_contract_in_one_thread() {
        suite::registry_suite(async || suite::RegistryFixture::new(MemoryRegistry::default()))
            .await;
    }
}
