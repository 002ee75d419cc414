//! Images in use: stores what sources such as Kubernetes clusters report, and keeps those images from
//! retention, garbage collection and deletions. `docs/design/images-in-use.md` explains why that is safe.
//!
//! | file | has |
//! |---|---|
//! | `sources.rs`, `record.rs`, `scope.rs` | the sources, their repositories, and the epoch that orders reports |
//! | `writer.rs` | lets one report of a source write at a time |
//! | `report.rs`, `entries.rs` | stores the differences of a report |
//! | `room.rs`, `retirement.rs` | limit the sources, remove them, and apply changed grants |
//! | `recovery.rs` | restores tags, and finds missing images |
//! | `tally.rs` | sums up the reports for a repository |
//! | `approval.rs` | makes removals wait for reports |
//! | `sites.rs` | the use at other replication sites |
//! | `gate.rs` | serves the calls, and refuses deletions |
//! | `backup.rs` | the rows in backups |
//! | `grants.rs` | finds grants that prevent a downgrade |

mod approval;
mod backup;
mod entries;
mod gate;
mod grants;
mod metrics;
mod record;
mod recovery;
mod report;
mod retirement;
mod room;
mod scope;
mod sites;
mod sources;
mod tally;
#[cfg(test)]
mod tests;
mod writer;

use std::{
    fmt,
    sync::{Arc, OnceLock, Weak},
};

use zot_config::storage::ImagesInUseConfig;
use zot_oci::RepositoryName;
use zot_ports::metadata::MetadataStore;
use zot_storage::{
    Engine, ProjectWriteCheck,
    format::{FormatNeed, raise_format},
};

use self::scope::ScopeCache;
pub use self::{
    backup::export_rows,
    grants::records_with_new_actions,
    sites::{OtherSites, SiteUse, UseQuery},
};

/// Rows of sources or of their images that are read at a time. One may have 300 KiB.
const LARGE_ROWS: usize = 256;
/// Other rows that are read at a time.
const SMALL_ROWS: usize = 1000;

/// The stores of a process.
pub trait TrackedStores: Send + Sync {
    /// Returns the store that has the reports for all stores.
    fn default_engine(&self) -> &Engine;

    /// Returns the store of a repository.
    fn engine(&self, repository: &RepositoryName) -> &Engine;

    /// Whether the repository would be in these stores, and not on the disk of another node.
    fn is_here(&self, repository: &RepositoryName) -> bool;

    /// Whether a pull fetches what the repository lacks.
    fn has_upstream(&self, repository: &RepositoryName) -> bool;
}

impl TrackedStores for Engine {
    fn default_engine(&self) -> &Engine {
        self
    }

    fn engine(&self, _: &RepositoryName) -> &Engine {
        self
    }

    fn is_here(&self, _: &RepositoryName) -> bool {
        true
    }

    fn has_upstream(&self, _: &RepositoryName) -> bool {
        false
    }
}

/// Knows the images in use of a registry. All its state is in rows, so every process has one.
pub struct UseTracker {
    stores: Box<dyn TrackedStores>,
    config: ImagesInUseConfig,
    /// Fails while a member of the cluster would ignore reports.
    members: Option<ProjectWriteCheck>,
    scopes: ScopeCache,
    sites: OnceLock<Weak<dyn OtherSites>>,
}

impl UseTracker {
    /// Works on stores whose engines have all their options.
    pub fn new(
        stores: Box<dyn TrackedStores>,
        config: ImagesInUseConfig,
        members: Option<ProjectWriteCheck>,
    ) -> Arc<Self> {
        Arc::new(Self {
            stores,
            config,
            members,
            scopes: ScopeCache::new(),
            sites: OnceLock::new(),
        })
    }

    fn rows(&self) -> &dyn MetadataStore {
        &*self.stores.default_engine().content.metadata
    }

    fn now_unix_ms(&self) -> u64 {
        self.stores.default_engine().content.wall.unix_ms()
    }

    /// Fails while a member runs an earlier release, and keeps those from the database afterwards.
    async fn require_format(&self) -> zot_ports::Result<()> {
        if let Some(members) = &self.members {
            members.pass().await?;
        }
        if self.stores.default_engine().is_shared() {
            raise_format(self.rows(), None, FormatNeed::ImageUse).await?;
        }
        Ok(())
    }
}

impl fmt::Debug for UseTracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UseTracker").field("config", &self.config).finish_non_exhaustive()
    }
}

fn random_id() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().1
}

fn refused(reason: String) -> zot_contract::RegistryError {
    zot_contract::RegistryError::ReportRefused { reason }
}
