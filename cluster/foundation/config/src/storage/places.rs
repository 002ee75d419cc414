//! The locations of stores. Refuses different remote stores that share objects in a bucket or rows
//! in a table.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{CacheDriver, StorageConfig, StoreConfig, driver_section::BucketLocation};
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::show;

impl StoreConfig {
    /// The place of the store. Two sections with the same place use one store.
    #[must_use]
    pub fn location(&self) -> String {
        self.storage_driver.as_ref().map_or_else(
            || self.root_directory.display().to_string(),
            super::StorageDriver::location,
        )
    }

    /// The settings that say where the images and the metadata of a remote store are, by their keys
    /// in its section. Addresses of services may change, so they are not among these settings.
    #[must_use]
    pub fn places(&self) -> BTreeMap<String, String> {
        let mut places = BTreeMap::new();
        let mut put = |section: &str, name: &str, keys: Vec<(&'static str, String)>| {
            places.insert(format!("{section}.name"), name.to_owned());
            places.extend(keys.into_iter().map(|(key, value)| (format!("{section}.{key}"), value)));
        };
        if let Some(driver) = &self.storage_driver {
            put("storageDriver", driver.name(), driver.section().identity());
        }
        let database = self.database();
        put(
            "cacheDriver",
            database.map_or("", CacheDriver::name),
            database.map(|database| database.section().identity()).unwrap_or_default(),
        );
        places
    }
}

/// Reports every store that conflicts with an earlier one. Stores with the same settings are one
/// store.
pub(super) fn check(storage: &StorageConfig, report: &ConfigReport) {
    let stores: Vec<(KeyPath, &StoreConfig)> = storage.stores().collect();
    for (index, (path, store)) in stores.iter().enumerate() {
        let mut others = stores[..index].iter().filter(|(_, earlier)| earlier != store);
        let conflict = others.find_map(|(at, earlier)| {
            shared_bytes(at, earlier, store).or_else(|| shared_rows(at, earlier, store))
        });
        if let Some((key, message)) = conflict {
            report.problem(&path.key(key), message);
        }
    }
}

/// A key of the later store, and its problem.
type Conflict = (&'static str, String);

fn shared_bytes(at: &KeyPath, earlier: &StoreConfig, store: &StoreConfig) -> Option<Conflict> {
    let (one, other) = (bucket(earlier)?, bucket(store)?);
    let (one_place, other_place) = (one.to_string(), other.to_string());
    if one_place == other_place {
        let differ = differing(earlier, store);
        let message = format!(
            "{other_place} is used by `{at}` too, with other settings ({differ}): change `rootdirectory`, or use the same settings"
        );
        return Some(("storageDriver", message));
    }
    one.overlaps(&other).then(|| {
        let message =
            format!("{other_place} and {one_place} of `{at}` overlap: change `rootdirectory`");
        ("storageDriver", message)
    })
}

fn shared_rows(at: &KeyPath, earlier: &StoreConfig, store: &StoreConfig) -> Option<Conflict> {
    let (one, other) = (earlier.database()?, store.database()?);
    if one.name() != other.name() {
        return None;
    }
    let (one, other) = (one.section().tables(), other.section().tables());
    let shared = one.shared(&other);
    (!shared.is_empty()).then(|| {
        let shared = shared.join(", ");
        let message =
            format!("`{at}` uses the tables {shared} too: give each store tables of its own");
        ("cacheDriver", message)
    })
}

fn bucket(store: &StoreConfig) -> Option<BucketLocation> {
    store.storage_driver.as_ref().map(|driver| driver.section().location())
}

/// The keys whose values differ. Secrets are not compared.
fn differing(one: &StoreConfig, other: &StoreConfig) -> String {
    let (one, other) = (show(one), show(other));
    let (Value::Object(one), Value::Object(other)) = (&one, &other) else { return String::new() };
    let keys = one.keys().chain(other.keys().filter(|key| !one.contains_key(*key)));
    let differ: Vec<&str> =
        keys.filter(|key| one.get(*key) != other.get(*key)).map(String::as_str).collect();
    if differ.is_empty() { "secrets".to_owned() } else { differ.join(", ") }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    /// Buckets and databases have records with these settings, also those of earlier releases.
    #[test]
    fn stores_are_known_by_the_same_settings_as_ever() {
        let places = |database: &str| {
            let text = format!(
                r#"{{"storage": {{"rootDirectory": "/d", "storageDriver": {{"name": "s3", "bucket": "b", "rootdirectory": "a/"}}, {database}}}}}"#
            );
            let config = Config::parse("c.json".as_ref(), &text).unwrap().config;
            let places = config.storage.default.places();
            places.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
        };
        let images = "storageDriver.bucket=b storageDriver.name=s3 storageDriver.rootdirectory=/a";
        assert_eq!(places(r#""remoteCache": false"#), format!("cacheDriver.name= {images}"));
        assert_eq!(
            places(r#""cacheDriver": {"name": "redis", "url": "redis://h/3"}"#),
            format!("cacheDriver.db=3 cacheDriver.keyprefix=zot cacheDriver.name=redis {images}")
        );
        let tables = "cacheDriver.cacheTablename=t cacheDriver.imageMetaTablename=t-manifests cacheDriver.name=dynamodb";
        let others =
            "cacheDriver.repoMetaTablename=t-repositories cacheDriver.versionTablename=t-version";
        let driver = |more: &str| {
            places(&format!(
                r#""cacheDriver": {{"name": "dynamodb", "cacheTablename": "t"{more}}}"#
            ))
        };
        assert_eq!(
            driver(r#", "region": "r", "endpoint": "http://h""#),
            format!("{tables} {others} {images}")
        );
        let region = "cacheDriver.region=r";
        assert_eq!(driver(r#", "region": "r""#), format!("{tables} {region} {others} {images}"));
    }
}
