//! Quotas: limits on the number of repositories, and on the space that groups of them use.
//!
//! | file | does |
//! |---|---|
//! | `repositories.rs` | limits the number of repositories (`storage.maxRepos`) |
//! | `usage.rs` | knows how much space each quota has left (`storage.quotas`) |
//! | `projects.rs` | counts new projects, and reports the quotas of a repository |
//! | `repository_sizes.rs` | knows how much space each repository uses (`storage.maxRepoBytes`) |
//! | `open_uploads.rs` | knows how much space open uploads hold |
//! | `admission.rs` | decides whether a blob or an upload fits |
//! | `links.rs` | counts each link that is added or removed |
//! | `manifests.rs` | limits and counts manifests (`storage.manifestAllowance`) |
//! | `levels.rs` | writes the events that a quota is nearly full or full |
//! | `cache_size.rs` | counts what the pull-through cache copies (`extensions.sync.cacheSize`) |
//! | `recount.rs` | recounts everything periodically |
//!
//! # How space is counted
//!
//! A quota counts each blob once, however many of its repositories have it: a new link costs
//! nothing if another repository of the quota holds the blob. Links are counted after they are
//! committed, in the memory of the process, and each process adds what it gathered to the stored
//! usage about once a second. So pushes share no row.
//!
//! The stored usage may be a little wrong: a process that dies loses the changes of its last
//! second, and of two repositories that get a blob at the same time, each may find that the other
//! has it already. A recount corrects that.

mod admission;
mod cache_size;
mod levels;
mod links;
mod manifests;
mod open_uploads;
mod projects;
mod recount;
mod repositories;
mod repository_sizes;
mod saving;
mod space_change;
mod usage;

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;

use crate::content::ContentStore;

pub(crate) use admission::UploadAdmission;
pub use cache_size::CacheSize;
pub(crate) use open_uploads::{ABANDONED_AFTER, HeldBytes, OpenUploadLedger, QuotaScope};
pub use recount::QuotaUsage;
pub use repositories::RepositoryLimit;
pub use usage::{ProjectQuota, QuotaCounters, SpaceQuota};

/// The quotas of a store. Clones share them.
#[derive(Debug, Clone)]
pub struct Quotas {
    pub(crate) content: ContentStore,
    /// Repositories may use any space without them.
    counters: Arc<ArcSwapOption<QuotaCounters>>,
    /// The bytes that open uploads hold; set with the first quota. It outlasts changes of quotas.
    open_uploads: Arc<OnceLock<Mutex<OpenUploadLedger>>>,
}

impl Quotas {
    pub(crate) fn new(content: ContentStore, counters: Option<QuotaCounters>) -> Self {
        let quotas = Self { content, counters: Arc::default(), open_uploads: Arc::default() };
        quotas.swap(counters);
        quotas
    }
}
