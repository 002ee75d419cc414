//! `storage`: the image stores, and their garbage collection and retention settings.

pub(crate) mod azure;
pub(crate) mod blob_cache;
pub(crate) mod cache;
pub(crate) mod driver;
pub(crate) mod driver_section;
pub(crate) mod dynamodb;
pub(crate) mod gcs;
mod images_in_use;
pub(crate) mod immutable_tags;
mod metadata_cache;
pub(crate) mod places;
mod postgresql;
pub(crate) mod quota;
pub(crate) mod retention;
pub(crate) mod roots;
pub(crate) mod s3;
pub(crate) mod store;
pub(crate) mod window;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Map, Value};

pub use azure::{AzureConfig, AzureCredentials};
pub use blob_cache::BlobCacheConfig;
pub use cache::CacheDriver;
pub use driver::StorageDriver;
pub use dynamodb::DynamoDb;
pub use gcs::GcsConfig;
pub use images_in_use::ImagesInUseConfig;
pub use metadata_cache::MetadataCacheConfig;
pub use quota::QuotaConfig;
pub(crate) use retention::NO_TAG;
pub use retention::{
    KeepPeriod, KeepTags, KeepTagsList, KeepUntagged, RetentionConfig, RetentionPolicyConfig,
    RuleOrigin,
};
pub use s3::{PART_BYTES, S3Config};
pub use store::StoreConfig;
pub use window::TimeWindow;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::{ConfigSection, SectionKeys, section, show};
use crate::setting::{ConfigValue, Setting, schema};
use immutable_tags::ImmutableTagRule;
use store::SubStore;

/// `storage`: the default store, further stores, and the settings of all stores.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StorageConfig {
    /// The store of all repositories without a route in [`Self::sub_paths`].
    pub default: StoreConfig,
    /// Stores by route: `/a` is the store of the repositories whose names begin with `a/`.
    ///
    /// Routes with the same root directory have equal stores. Open those as one store.
    pub sub_paths: BTreeMap<String, StoreConfig>,
    /// The settings of all stores.
    pub all: AllStores,
    /// The temporary directory of the process, if stores use it.
    temporary: Option<PathBuf>,
}

section! {
    /// The settings of all stores.
    pub struct AllStores {
        /// Maximum number of repositories that clients may create; 0 for no limit.
        "maxRepos" => max_repos: u64 = 0;
        /// Skips zot's walk over the store at startup. It has no effect, because this registry
        /// never walks.
        "fastRestart" => fast_restart: bool = false;
        /// Cache of metadata in memory, for stores with a database.
        "metadataCache" => metadata_cache: MetadataCacheConfig = MetadataCacheConfig::default();
        /// Time without progress after which an upload is removed.
        "uploadExpiry" => upload_expiry: Duration = Duration::from_secs(24 * 60 * 60);
        /// Time after the start during which a previous registry may still use the storage, as in a
        /// rolling update; 0 to exit at once if the storage is locked.
        "handoverTimeout" => handover_timeout: Duration = Duration::ZERO;
        /// Cache of remote blobs on the local disk; none if absent.
        "blobCache" => blob_cache: Option<BlobCacheConfig> = None;
        /// Protection of the images that sources report.
        "imagesInUse" => images_in_use: ImagesInUseConfig = ImagesInUseConfig::default();
        /// Immutable tag rules; all rules that match a tag apply.
        "immutableTags" => immutable_tags: Vec<ImmutableTagRule> = Vec::new();
    }
}

impl StorageConfig {
    /// Every store with its path in the configuration, the default one first.
    pub fn stores(&self) -> impl Iterator<Item = (KeyPath, &StoreConfig)> {
        let path = KeyPath::of("storage");
        let sub_paths = path.key("subPaths");
        let beside =
            self.sub_paths.iter().map(move |(route, store)| (sub_paths.entry(route), store));
        std::iter::once((path, &self.default)).chain(beside)
    }

    /// Whether all nodes of a cluster would reach the same images and metadata.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.stores().all(|(_, store)| store.database().is_some())
    }

    pub(crate) fn settle(&mut self, report: &ConfigReport) {
        let path = KeyPath::of("storage");
        self.default.settle(&path, report);
        for (route, store) in &mut self.sub_paths {
            store.settle(&path.key("subPaths").entry(route), report);
        }
    }

    pub(crate) fn check(&self, report: &ConfigReport) {
        self.default.check(&KeyPath::of("storage"), report);
        let path = KeyPath::of("storage.subPaths");
        for (route, store) in &self.sub_paths {
            let path = path.entry(route);
            check_route(route, &path, report);
            store.check(&path, report);
            store.check_beside_default(&path, report);
            store.retention.check_routes(self.sub_paths.keys(), &path.key("retention"), report);
        }
        roots::check(self, report);
        places::check(self, report);
        if let Some(cache) = &self.all.blob_cache {
            let stores: Vec<&StoreConfig> = self.stores().map(|(_, store)| store).collect();
            cache.check(&stores, &KeyPath::of("storage.blobCache"), report);
        }
        for (index, rule) in self.all.immutable_tags.iter().enumerate() {
            rule.check(&KeyPath::of("storage.immutableTags").index(index), report);
        }
        if self.all.upload_expiry.is_zero() {
            report.problem(&KeyPath::of("storage.uploadExpiry"), "must be greater than zero");
        }
    }

    /// Gives temporary stores, and remote stores without a local directory, one of their own in
    /// `directory`.
    pub fn keep_locally_in(&mut self, directory: &Path) {
        let stores = std::iter::once(&mut self.default).chain(self.sub_paths.values_mut());
        let needs_one = |store: &StoreConfig| store.temporary || store.has_no_directory();
        for (index, store) in stores.enumerate().filter(|(_, store)| needs_one(store)) {
            store.root_directory = directory.join(index.to_string());
        }
        self.temporary = Some(directory.to_owned());
    }

    /// Whether the local directory of a remote store is temporary: other processes do not know it.
    #[must_use]
    pub fn is_temporary(&self, store: &StoreConfig) -> bool {
        let is_inside = |directory: &PathBuf| store.root_directory.starts_with(directory);
        store.storage_driver.is_some() && self.temporary.as_ref().is_some_and(is_inside)
    }
}

/// Warns of a route that no repository can match: only the first component of a name decides.
fn check_route(route: &str, path: &KeyPath, report: &ConfigReport) {
    let component = route.strip_prefix('/').unwrap_or_default();
    if component.is_empty()
        || component.contains(|letter: char| letter == '/' || letter.is_uppercase())
    {
        report.warning(path, "has no effect: a route must be a slash and the first part of a repository name, such as `/a`");
    }
}

impl Setting for StorageConfig {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let mut section = ConfigSection::open(found)?;
        let default = StoreConfig::take(&mut section, StoreConfig::default());
        let all = AllStores::take(&mut section, AllStores::default());
        let sub_paths: BTreeMap<String, SubStore> = section.take(&["subPaths"], BTreeMap::new());
        section.finish();
        let sub_paths =
            sub_paths.into_iter().map(|(route, SubStore(store))| (route, store)).collect();
        Some(Self { default, sub_paths, all, temporary: None })
    }

    fn show(&self) -> Value {
        let mut shown = Map::new();
        self.default.show_into(&mut shown);
        self.all.show_into(&mut shown);
        if !self.sub_paths.is_empty() {
            let sub_paths: Map<String, Value> =
                self.sub_paths.iter().map(|(route, store)| (route.clone(), show(store))).collect();
            shown.insert("subPaths".to_owned(), Value::Object(sub_paths));
        }
        Value::Object(shown)
    }

    fn schema() -> Value {
        let mut keys = Map::new();
        StoreConfig::default().describe_into(&mut keys);
        AllStores::default().describe_into(&mut keys);
        schema::describe(
            &mut keys,
            &["subPaths"],
            "Additional stores by route: `/a` holds the repositories that begin with `a/`.",
            &BTreeMap::<String, SubStore>::new(),
        );
        schema::object(keys)
    }

    fn compare(&self, other: &Self, path: &KeyPath, differing: &mut Vec<KeyPath>) {
        self.default.compare(&other.default, path, differing);
        self.all.compare(&other.all, path, differing);
        self.sub_paths.compare(&other.sub_paths, &path.key("subPaths"), differing);
    }
}
