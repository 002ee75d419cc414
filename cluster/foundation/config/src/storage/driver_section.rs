//! The sections `storageDriver` and `cacheDriver`: a name chooses the driver, and each driver has
//! keys of its own.
//!
//! A driver is a type with these keys that implements [`DriverSection`], and a line in the list
//! [`super::StorageDriver`] or [`super::CacheDriver`]. Nothing else in this crate knows it.

use std::{collections::BTreeSet, fmt, path::PathBuf};

use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;

/// The keys of one driver, as the rules of all stores use them. `path` is that of the section.
pub(crate) trait DriverSection {
    /// Fills in the defaults that depend on other keys.
    fn settle(&mut self, _path: &KeyPath, _report: &ConfigReport) {}

    /// Reports wrong settings. Only called if the registry would use the driver.
    fn check(&self, path: &KeyPath, report: &ConfigReport);

    /// The keys with their values that distinguish the data of this store from that of every other
    /// one at the same service. The bucket and its metadata remember them, and refuse a process
    /// with other ones. Addresses and credentials are not among them, because they may change.
    fn identity(&self) -> Vec<(&'static str, String)>;

    /// The services whose addresses are in the section. None if the addresses follow from other
    /// settings, such as a region.
    fn services(&self, path: &KeyPath) -> Vec<ExternalService>;

    /// The keys that may name files, each with the file if there is one.
    fn files(&self, _path: &KeyPath) -> Vec<(KeyPath, Option<PathBuf>)> {
        Vec::new()
    }
}

/// Declares the drivers of a section, each with its name and the type of its keys.
macro_rules! drivers {
    (
        $(#[$meta:meta])*
        pub enum $name:ident: $section:ident, $kind:literal {
            $( $(#[doc = $text:literal])+ $word:literal => $driver:ident($keys:ty), )+
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub enum $name {
            $( $(#[doc = $text])+ $driver(Box<$keys>), )+
        }

        impl $name {
            /// The names of all drivers.
            pub(crate) const NAMES: &'static [&'static str] = &[$($word),+];

            /// The name that chooses this driver.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self {
                    $( Self::$driver(_) => $word, )+
                }
            }

            /// The keys of the driver.
            pub(crate) fn section(&self) -> &dyn $section {
                match self {
                    $( Self::$driver(keys) => keys.as_ref(), )+
                }
            }

            /// Fills in the defaults that depend on other keys.
            pub(super) fn settle(&mut self, path: &KeyPath, report: &ConfigReport) {
                match self {
                    $( Self::$driver(keys) => keys.settle(path, report), )+
                }
            }
        }

        impl Setting for $name {
            fn read(found: &ConfigValue<'_>) -> Option<Self> {
                let mut section = ConfigSection::open(found)?;
                let name: String = section.take(&["name"], String::new());
                let driver = match name.as_str() {
                    $( $word => Self::$driver(Box::new(<$keys>::take(&mut section, <$keys>::default()))), )+
                    _ => {
                        let supported = Self::NAMES.join(", ");
                        let message = format!(concat!("unsupported ", $kind, " driver {:?}, supported are: {}"), name, supported);
                        found.report.unreadable(&found.path.key("name"), message);
                        return None;
                    }
                };
                section.finish_leniently();
                Some(driver)
            }

            fn show(&self) -> Value {
                let mut shown = Map::from_iter([("name".to_owned(), Value::from(self.name()))]);
                match self {
                    $( Self::$driver(keys) => keys.show_into(&mut shown), )+
                }
                Value::Object(shown)
            }

            fn schema() -> Value {
                let mut all = Map::new();
                $(
                    let mut keys = Map::new();
                    <$keys>::default().describe_into(&mut keys);
                    // Drivers may share keys. The first driver describes them.
                    for (key, schema) in keys {
                        all.entry(key).or_insert(schema);
                    }
                )+
                schema::driver(Self::NAMES, all)
            }

            fn compare(&self, other: &Self, path: &KeyPath, differing: &mut Vec<KeyPath>) {
                match (self, other) {
                    $( (Self::$driver(one), Self::$driver(other)) => one.compare(other, path, differing), )+
                    _ => differing.push(path.key("name")),
                }
            }
        }
    };
}
pub(crate) use drivers;

/// Names choices for people: `a`, `b` or `c`.
pub(crate) fn choices(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    match quoted.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} or {last}", others.join(", ")),
        _ => quoted.concat(),
    }
}

/// Reports the keys that a driver needs and that have no value.
pub(crate) fn require(driver: &str, keys: &[(&str, &str)], path: &KeyPath, report: &ConfigReport) {
    for (key, _) in keys.iter().filter(|(_, value)| value.is_empty()) {
        report.problem(&path.key(key), format!("must be set for the storage driver `{driver}`"));
    }
}

/// The place of a store's content in a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BucketLocation {
    /// The address of the service, if the configuration has one: two services may have buckets with
    /// the same name.
    pub(crate) endpoint: Option<String>,
    /// The bucket as a URL, such as `s3://images`. It distinguishes the bucket from all others of
    /// the service, and from those of other drivers.
    pub(crate) bucket: String,
    /// The prefix of every key, without slashes around it.
    pub(crate) prefix: String,
}

impl fmt::Display for BucketLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket, self.prefix)
    }
}

impl BucketLocation {
    /// Whether one of two places lies inside the other.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let (one, two) = (components(&self.prefix), components(&other.prefix));
        (one.starts_with(&two) || two.starts_with(&one))
            && self.bucket == other.bucket
            && self.endpoint == other.endpoint
    }
}

/// The keys of a driver for content.
pub(crate) trait BucketSection: DriverSection {
    /// The place of the content. Stores with the same place are one store.
    fn location(&self) -> BucketLocation;

    /// The key that only matters to redirected clients, if it is set.
    fn redirect_key(&self) -> Option<&'static str> {
        None
    }
}

/// The keys of a driver for metadata.
pub(crate) trait DatabaseSection: DriverSection {
    /// The tables whose rows belong to one store, so that no other store may use them. None if the
    /// rows of several stores can be in one table.
    fn tables(&self) -> DatabaseTables<'_> {
        DatabaseTables::default()
    }

    /// Whether stores under `subPaths` may use the database.
    fn serves_sub_paths(&self) -> bool {
        true
    }

    /// Whether the database can keep uploads in progress, so that any process continues them.
    fn keeps_uploads(&self) -> bool {
        false
    }

    /// Whether zot accepts the database beside local storage. This registry then ignores it.
    fn may_be_beside_local_storage(&self) -> bool {
        false
    }
}

/// The tables of a store in a database.
#[derive(Debug, Default)]
pub(crate) struct DatabaseTables<'a> {
    /// The settings that lead to the database. One without a value may lead to any.
    pub(crate) at: Vec<Option<&'a str>>,
    /// The names of the tables.
    pub(crate) names: BTreeSet<&'a str>,
}

impl DatabaseTables<'_> {
    /// The tables that two stores share.
    pub(crate) fn shared(&self, other: &Self) -> Vec<&str> {
        let may_be_same = self
            .at
            .iter()
            .zip(&other.at)
            .all(|(one, other)| one.is_none() || other.is_none() || one == other);
        self.names
            .iter()
            .copied()
            .filter(|name| may_be_same && other.names.contains(name))
            .collect()
    }
}

fn components(prefix: &str) -> Vec<&str> {
    prefix.split('/').filter(|component| !component.is_empty()).collect()
}
