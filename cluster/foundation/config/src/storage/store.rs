//! One store: a root directory or bucket with its own rules.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use super::driver_section::choices;
use super::{CacheDriver, QuotaConfig, RetentionConfig, StorageDriver, TimeWindow, quota};
use crate::cluster::ClusterConfig;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::{read, schema, section, show};
use crate::setting::size::ByteSize;
use crate::setting::{ConfigValue, Setting};

const HOUR: Duration = Duration::from_secs(60 * 60);

/// Slow pushes take longer than a shorter `gcDelay`, which is mostly a typing error.
const USUAL_DELAY_MIN: Duration = Duration::from_secs(5 * 60);

const ON_SAME_DISK: &str = "has no effect: local storage keeps its metadata on the same disk";

section! {
    /// One store: a root directory or bucket with its own rules.
    pub struct StoreConfig {
        /// Local directory of the content, or of a remote store's local data. It may be empty for a
        /// remote store only.
        "rootDirectory" => root_directory: PathBuf = PathBuf::new();
        /// Whether a local store is in a temporary directory instead, which is removed with all
        /// images when the registry stops.
        "temporary" => temporary: bool = false;
        /// Whether identical content is deduplicated; off by default in `subPaths`.
        "dedupe" => dedupe: bool = true;
        /// Whether a push is acknowledged only when its content is on stable storage; zot's default
        /// is `false`.
        "commit" => commit: bool = true;
        /// Whether the metadata of a remote store is in `cacheDriver`; by default if `dedupe` is
        /// on.
        "remoteCache" => remote_cache: Option<bool> = None;
        /// Whether blob downloads are redirected to presigned URLs of the remote store.
        "redirectBlobURL" => redirect_blob_url: bool = false;
        /// Whether garbage collection removes unreferenced content; off by default in `subPaths`.
        "gc" => gc: bool = true;
        /// Age at which unreferenced content is removed.
        "gcDelay" => gc_delay: Duration = HOUR;
        /// Interval between garbage collection runs; zero runs it once.
        "gcInterval" => gc_interval: Duration = HOUR;
        /// Time of day at which garbage collection may start.
        "gcTimeWindow" => gc_time_window: Option<TimeWindow> = None;
        /// Longest random delay between zot's garbage collection tasks. It has no effect.
        "gcMaxSchedulerDelay" => gc_max_scheduler_delay: Duration = Duration::ZERO;
        /// Retention policies: which tags and untagged manifests to keep.
        "retention" => retention: RetentionConfig = RetentionConfig::default();
        /// Storage quotas for groups of repositories; the first one that matches a repository
        /// applies.
        "quotas" => quotas: Vec<QuotaConfig> = Vec::new();
        /// The space for the manifests of each quota; the size of the quota if absent.
        "manifestAllowance" => manifest_allowance: Option<ByteSize> = None;
        /// The space that each repository may use; 0 for no limit. `subPaths` do not inherit it.
        "maxRepoBytes" => max_repo_bytes: ByteSize = ByteSize::of_bytes(0);
        /// Whether reading a blob mounts it from another repository. It has no effect: clients
        /// mount blobs themselves.
        "hydrateBlobOnRead" => hydrate_blob_on_read: bool = false;
        /// Whether the storage of Distribution (`registry:2`, `registry:3`) is adopted, if there is any.
        "adoptDistribution" => adopt_distribution: bool = true;
        /// Distribution's `rootdirectory` on the same disk or in the same bucket; that of this store if absent.
        "distributionRoot" => distribution_root: Option<String> = None;
        /// The remote store; local if absent.
        "storageDriver" => storage_driver: Option<StorageDriver> = None;
        /// Database with the metadata of a remote store.
        "cacheDriver" => cache_driver: Option<CacheDriver> = None;
    }
}

impl StoreConfig {
    /// The defaults of a store under `subPaths`.
    pub(crate) fn beside_default() -> Self {
        Self { dedupe: false, gc: false, ..Self::default() }
    }

    /// Whether the metadata of a remote store are in `cacheDriver`, with the default applied.
    #[must_use]
    pub fn uses_remote_cache(&self) -> bool {
        self.remote_cache.unwrap_or(self.dedupe && self.storage_driver.is_some())
    }

    /// The database with the metadata, which all processes of a cluster reach; none if the metadata
    /// is on the local disk.
    #[must_use]
    pub fn database(&self) -> Option<&CacheDriver> {
        self.cache_driver
            .as_ref()
            .filter(|_| self.storage_driver.is_some() && self.uses_remote_cache())
    }

    /// Whether other processes can continue the uploads in progress, because these are in the
    /// cluster's Redis or in the database of the store.
    #[must_use]
    pub fn shares_uploads(&self, cluster: Option<&ClusterConfig>) -> bool {
        cluster.is_some_and(|cluster| cluster.redis.is_some())
            || self.database().is_some_and(|database| database.section().keeps_uploads())
    }

    /// The age at which untagged manifests and referrers are removed.
    #[must_use]
    pub fn retention_delay(&self) -> Duration {
        self.retention.delay.unwrap_or(if self.gc { self.gc_delay } else { Duration::ZERO })
    }

    /// Whether this is a remote store without a local directory.
    pub(crate) fn has_no_directory(&self) -> bool {
        self.storage_driver.is_some() && self.root_directory.as_os_str().is_empty()
    }

    /// `local`, or the name of the remote driver.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        self.storage_driver.as_ref().map_or("local", StorageDriver::name)
    }

    pub(super) fn settle(&mut self, path: &KeyPath, report: &ConfigReport) {
        // Stores with one place are one store, however their sections write it.
        self.root_directory = self.root_directory.components().collect();
        if let Some(driver) = &mut self.storage_driver {
            driver.settle(&path.key("storageDriver"), report);
        }
        if let Some(database) = &mut self.cache_driver {
            database.settle(&path.key("cacheDriver"), report);
        }
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        let has_place =
            self.storage_driver.is_some() || !self.root_directory.as_os_str().is_empty();
        if self.temporary && has_place {
            let message = "cannot be used with `rootDirectory` or `storageDriver`: set it to false";
            report.problem(&path.key("temporary"), message);
        } else if !self.temporary && !has_place {
            report.problem(
                &path.key("rootDirectory"),
                "no storage config provided: set a directory to keep images in",
            );
        }
        if self.redirect_blob_url && self.storage_driver.is_none() {
            let message = format!(
                "invalid storage config, redirectBlobURL is supported only for {} storage",
                StorageDriver::NAMES.join("/")
            );
            report.problem(&path.key("redirectBlobURL"), message);
        }
        if let Some(driver) = &self.storage_driver {
            let at = path.key("storageDriver");
            driver.section().check(&at, report);
            if let Some(key) = driver.section().redirect_key().filter(|_| !self.redirect_blob_url) {
                report.warning(&at.key(key), "has no effect because `redirectBlobURL` is off");
            }
        }
        if self.gc && self.gc_delay < USUAL_DELAY_MIN {
            let delay = self.gc_delay;
            let message = format!(
                "is only {delay:?}: pushes that take longer may fail, and deleted images can be restored for no longer than that"
            );
            report.warning(&path.key("gcDelay"), message);
        }
        self.check_cache(path, report);
        self.retention.check(self.gc, &path.key("retention"), report);
        quota::check(&self.quotas, &path.key("quotas"), report);
    }

    fn check_cache(&self, path: &KeyPath, report: &ConfigReport) {
        let at = path.key("cacheDriver");
        match (&self.storage_driver, &self.cache_driver) {
            (None, Some(database)) if database.section().may_be_beside_local_storage() => {
                report.warning(&at, ON_SAME_DISK);
            }
            (_, Some(_)) if !self.uses_remote_cache() => {
                report.warning(&at, "has no effect because `remoteCache` is off");
            }
            (Some(_), None) if self.dedupe && self.uses_remote_cache() => {
                let databases = choices(CacheDriver::NAMES);
                report.problem(&at, format!("no remote database configured: configure {databases}, or set `remoteCache` to false"));
            }
            (None, Some(_)) => {
                report.problem(&at, "cannot have local storage driver with remote database!");
            }
            (None, None) if self.remote_cache == Some(true) => {
                report.warning(&path.key("remoteCache"), ON_SAME_DISK)
            }
            _ => {}
        }
        if let Some(database) = self.database() {
            database.section().check(&at, report);
        }
    }

    /// Checks the rules that only stores under `subPaths` have.
    pub(super) fn check_beside_default(&self, path: &KeyPath, report: &ConfigReport) {
        if self.gc && self.gc_delay.is_zero() {
            report.problem(
                &path.key("gcDelay"),
                "invalid garbage-collect delay specified, cannot be negative or zero",
            );
        }
        if let Some(database) = &self.cache_driver
            && self.uses_remote_cache()
            && !database.section().serves_sub_paths()
        {
            let message = format!(
                "unsupported database driver: `{}` is only for the default store; use another one under `subPaths`",
                database.name()
            );
            report.problem(&path.key("cacheDriver.name"), message);
        }
    }
}

/// A store under `subPaths`, which has other defaults.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct SubStore(pub(super) StoreConfig);

impl Setting for SubStore {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        read(found, StoreConfig::beside_default()).map(Self)
    }

    fn show(&self) -> Value {
        show(&self.0)
    }

    fn schema() -> Value {
        schema(&StoreConfig::beside_default())
    }
}
