//! The local directories that a process uses, and the space on their disks.

use std::{collections::BTreeSet, path::PathBuf};

use zot_config::{Config, ConfigWarning, KeyPath};
use zot_process::ConfigFindings;

use crate::{plane::state_directory, stores};

/// Returns the local directories in which a node keeps images. Every process shows those of its
/// logs itself.
pub(crate) fn directories(config: &Config) -> BTreeSet<PathBuf> {
    let mut found: BTreeSet<PathBuf> = config
        .storage
        .stores()
        .filter_map(|(_, store)| stores::own_directory(config, store))
        .collect();
    found.extend(config.storage.all.blob_cache.as_ref().map(|cache| cache.directory.clone()));
    found.extend(config.cluster.as_ref().map(|cluster| state_directory(config, cluster)));
    let sync = config.extensions.sync.as_ref().filter(|sync| sync.enable);
    found.extend(sync.and_then(|sync| sync.download_dir.clone()));
    found.extend(config.extensions.enabled_replication().and_then(|it| it.download_dir.clone()));
    found
}

/// Finds a cache that is larger than its disk.
pub(crate) fn check(config: &Config) -> ConfigFindings {
    let too_large = config.storage.all.blob_cache.as_ref().and_then(stores::too_large);
    let warnings = too_large
        .map(|message| ConfigWarning { path: KeyPath::of("storage.blobCache.size"), message });
    ConfigFindings { warnings: Vec::from_iter(warnings), ..ConfigFindings::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> Config {
        Config::parse("c.json".as_ref(), text).unwrap().config
    }

    #[test]
    fn every_local_directory_is_known() {
        let found = directories(&config(
            r#"{"storage": {"rootDirectory": "/root", "storageDriver": {"name": "s3", "bucket": "b", "region": "r"},
                    "cacheDriver": {"name": "dynamodb", "region": "r", "cacheTablename": "t"},
                    "blobCache": {"directory": "/cache"}, "subPaths": {"/a": {"rootDirectory": "/local"}}},
                "cluster": {"nodes": ["a:1"], "hashKey": "0123456789abcdef", "redis": {"url": "redis://r"}, "directory": "/state"},
                "extensions": {"sync": {"enable": true, "downloadDir": "/downloads", "registries": []}}}"#,
        ));
        assert_eq!(found, ["/cache", "/downloads", "/local", "/state"].map(PathBuf::from).into());
    }

    #[test]
    fn a_cache_larger_than_its_disk_is_warned_of() {
        let cache = |size| {
            let directory = std::env::temp_dir();
            check(&config(&format!(
                r#"{{"storage": {{"rootDirectory": "/d", "blobCache": {{"directory": {directory:?}, "size": "{size}"}}}}}}"#
            )))
        };
        assert!(cache("64MiB").warnings.is_empty());
        let found = cache("1000000TiB").warnings;
        assert!(
            found.len() == 1
                && found[0]
                    .to_string()
                    .starts_with("storage.blobCache.size: is 1048576000000 MiB, but the disk"),
            "{found:?}"
        );
    }
}
