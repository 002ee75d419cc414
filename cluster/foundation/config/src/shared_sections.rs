//! The sections that protect or delete, which all processes of a registry should have alike, in the
//! form in which processes compare them.

use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::Config;
use crate::key_path::KeyPath;
use crate::projects::ProjectsConfig;
use crate::report::ConfigReport;
use crate::setting::{ConfigValue, Setting, json_form};
use crate::storage::immutable_tags::ImmutableTagRule;
use crate::storage::{RetentionConfig, StoreConfig};

/// A section that all processes of a registry should have alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharedSection {
    /// The [`StoreRetention`] of all stores.
    Retention,
    /// The immutable tag rules.
    ImmutableTags,
    /// The limits on the space of all stores, and on the number of repositories.
    Quotas,
    /// The access policies.
    AccessControl,
    /// The store of each route.
    Routes,
}

impl SharedSection {
    /// All sections.
    pub const ALL: [Self; 5] =
        [Self::Retention, Self::ImmutableTags, Self::Quotas, Self::AccessControl, Self::Routes];

    /// Its key in the file. Processes of different releases know the section by it.
    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Self::Retention => "storage.retention",
            Self::ImmutableTags => "storage.immutableTags",
            Self::Quotas => "storage.quotas",
            Self::AccessControl => "http.accessControl",
            Self::Routes => "storage.subPaths",
        }
    }

    /// Its settings with their defaults. They have no secrets, and nothing that may differ between
    /// machines, such as addresses and directories.
    #[must_use]
    pub fn content(self, config: &Config) -> Value {
        let storage = &config.storage;
        match self {
            Self::Retention => of_stores(config, |store| {
                StoreRetention::of(config, store).as_ref().map(StoreRetention::to_json)
            }),
            Self::ImmutableTags => storage.all.immutable_tags.show(),
            Self::Quotas => json!([storage.all.max_repos, of_stores(config, quotas)]),
            Self::AccessControl => config.http.access_control.show(),
            Self::Routes => {
                let routes = storage.sub_paths.iter();
                let places = routes.map(|(route, store)| (route.clone(), json!(store.places())));
                Value::Object(places.collect())
            }
        }
    }
}

/// Returns the section `projects` with its defaults, and without secrets.
#[must_use]
pub fn project_settings(projects: &ProjectsConfig) -> Value {
    projects.show()
}

/// Returns some settings of each store that has any, by the store's path.
fn of_stores(config: &Config, settings: impl Fn(&StoreConfig) -> Option<Value>) -> Value {
    let mut all = Map::new();
    for (path, store) in config.storage.stores() {
        if let Some(settings) = settings(store) {
            all.insert(path.as_str().to_owned(), settings);
        }
    }
    Value::Object(all)
}

fn quotas(store: &StoreConfig) -> Option<Value> {
    let is_limited = !store.quotas.is_empty() || store.max_repo_bytes.bytes() > 0;
    is_limited.then(|| {
        json!([store.quotas.show(), store.manifest_allowance.show(), store.max_repo_bytes.show()])
    })
}

/// The settings that decide what garbage collection removes from a store.
#[derive(Clone, Debug, PartialEq)]
pub struct StoreRetention {
    /// The store's `retention`.
    pub retention: RetentionConfig,
    /// The store's `gcDelay`.
    pub gc_delay: Duration,
    /// `projects.limits.minRetention`.
    pub min_retention: Duration,
}

impl StoreRetention {
    /// Returns those of a store; nothing if it collects no garbage, so that they have no effect.
    #[must_use]
    pub fn of(config: &Config, store: &StoreConfig) -> Option<Self> {
        store.gc.then(|| Self {
            retention: store.retention.clone(),
            gc_delay: store.gc_delay,
            min_retention: config.projects.limits.min_retention,
        })
    }

    /// Writes them for another process.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "retention": self.retention.show(),
            "gcDelay": self.gc_delay.show(),
            "minRetention": self.min_retention.show(),
        })
    }

    /// Reads those of another process. Returns nothing if they have a key that this release does not
    /// know, because it may keep images.
    #[must_use]
    pub fn from_json(value: &Value) -> Option<Self> {
        let keys = value.as_object().filter(|keys| keys.len() == 3)?;
        Some(Self {
            retention: json_form::read(keys.get("retention")?).ok()?,
            gc_delay: json_form::read(keys.get("gcDelay")?).ok()?,
            min_retention: json_form::read(keys.get("minRetention")?).ok()?,
        })
    }
}

/// Reads the [immutable tag rules](SharedSection::ImmutableTags) of another process. A rule with a
/// key that this release does not know applies without that key.
#[must_use]
pub fn read_immutable_tags(value: &Value) -> Vec<ImmutableTagRule> {
    let path = KeyPath::root();
    let report = ConfigReport::default();
    let found = ConfigValue { value, path: &path, report: &report };
    <Vec<ImmutableTagRule> as Setting>::read(&found).unwrap_or_default()
}
