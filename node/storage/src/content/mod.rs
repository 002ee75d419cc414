//! The content of repositories: the reads and writes of rows and bytes that all features share.
//!
//! | file | has |
//! |---|---|
//! | `manifests.rs` | the rows and bytes of manifests |
//! | `links.rs`, `blobs.rs` | the links of repositories to blobs, and their bytes |
//! | `references.rs` | which manifests need some content |
//! | `untagged.rs` | the manifests that no tag points to |
//! | `condemned.rs`, `names.rs` | what keeps pushes and removals of the same bytes apart |

mod attached;
mod blobs;
mod condemned;
mod links;
mod manifests;
mod names;
mod references;
mod untagged;

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobKey,
    blobs::BlobStore,
    metadata::{MetadataStore, WALKED_ROWS},
    writers::SoleWriter,
};

use crate::{
    Result,
    tables::{LinkTable, RepositoryTable, SchemaTable},
    wall::WallClock,
};
use names::NameLocks;

pub use self::{
    blobs::bytes_in_range,
    condemned::{removed_by_cleanup, uncondemned},
    links::unlink,
    references::references,
    untagged::ImageTimes,
};

/// Repository names read at a time.
const NAMES_AT_A_TIME: usize = 1000;

/// Decides which repositories this process is responsible for, if several share the stores. The result
/// may change: it does no harm if none or two are for a while.
#[derive(Clone)]
pub struct RepositoryOwner(Arc<dyn Fn(&RepositoryName) -> bool + Send + Sync>);

impl RepositoryOwner {
    /// Wraps the function that decides.
    pub fn new(owns: impl Fn(&RepositoryName) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(owns))
    }
}

impl fmt::Debug for RepositoryOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RepositoryOwner").finish_non_exhaustive()
    }
}

/// The rows and bytes of repositories, and what keeps their concurrent writers apart. It knows no
/// feature: each of those is a type of its own.
///
/// A clone is another handle on the same content.
#[derive(Debug, Clone)]
pub struct ContentStore {
    /// The rows.
    pub metadata: Arc<dyn MetadataStore>,
    /// The bytes.
    pub blobs: Arc<dyn BlobStore>,
    /// Whether repositories share the bytes of equal blobs.
    pub dedupe: bool,
    /// How long content stays after the last time that anything needed it; without it, nothing is
    /// collected.
    pub kept_for: Option<Duration>,
    /// Keeps removals of files and pushes of the same blob apart.
    pub names: Arc<NameLocks>,
    /// The time of day.
    pub wall: WallClock,
    /// Absent if only this process has the rows.
    pub(crate) owner: Option<RepositoryOwner>,
    /// Knows whether another registry uses the stores; absent if none can.
    pub(crate) writer_guard: Option<Arc<dyn SoleWriter>>,
}

impl ContentStore {
    pub(crate) fn new(
        metadata: Arc<dyn MetadataStore>,
        blobs: Arc<dyn BlobStore>,
        dedupe: bool,
        owner: Option<RepositoryOwner>,
    ) -> Self {
        Self {
            metadata,
            blobs,
            dedupe,
            kept_for: None,
            names: Arc::default(),
            wall: WallClock::default(),
            owner,
            writer_guard: None,
        }
    }

    /// Whether the metadata is on the local disk: only such a store takes transactions of any size.
    pub fn has_local_metadata(&self) -> bool {
        self.metadata.changes_max() == usize::MAX
    }

    /// Whether this process is responsible for a repository: it is for all, unless other processes share
    /// the stores.
    pub fn is_responsible_for(&self, repository: &RepositoryName) -> bool {
        self.owner.as_ref().is_none_or(|owner| owner.0(repository))
    }

    /// Returns the names of all repositories in the rows.
    pub async fn repository_names(&self) -> Result<Vec<RepositoryName>> {
        self.metadata.ids(RepositoryTable::after(None), NAMES_AT_A_TIME).all().await
    }

    /// Whether a repository has any content.
    pub(crate) async fn repository_exists(&self, repository: &RepositoryName) -> Result<bool> {
        Ok(self.metadata.exists(RepositoryTable::key(repository)).await?
            || self.metadata.ids(LinkTable::in_repository(repository), 1).next().await?.is_some())
    }

    /// Returns the bytes of each repository's blobs; nothing for a remote store, which bills every row
    /// that is read. It reads a row for each blob of each repository.
    #[boxed]
    pub async fn repository_sizes(&self) -> Result<Option<BTreeMap<RepositoryName, u64>>> {
        if !self.has_local_metadata() {
            return Ok(None);
        }
        let mut sizes = BTreeMap::new();
        let mut links = self.metadata.rows(LinkTable::all(), WALKED_ROWS);
        while let Some(((name, _), link)) = links.next().await? {
            *sizes.entry(name).or_default() += link.size;
        }
        Ok(Some(sizes))
    }

    /// Checks that this process can read from the stores: reads one row, and looks up one blob.
    pub async fn probe(&self) -> Result<()> {
        // No cache has this blob, so the request reaches the store.
        let absent = BlobKey::shared(&Digest::sha256(b"probe of a blob store")).into();
        tokio::try_join!(self.metadata.exists(SchemaTable::key()), self.blobs.size(&absent))
            .map(drop)
    }
}
