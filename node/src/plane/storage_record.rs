//! A node's record of its cluster's storage, in `stores.json` in the cluster state directory.
//!
//! A node whose configuration points to other storage would acknowledge images that no other node
//! finds. So it refuses to start, before it opens any store. A node without a record, because it is
//! new or was upgraded, asks the leader.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use zot_cluster::{MemberStorage, UsedStores};
use zot_config::{Config, ConfigProblem, KeyPath, cluster::ClusterConfig};

const FILE: &str = "stores.json";

/// The storage of the cluster that this node belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterStorageRecord {
    /// The kind of storage.
    pub(crate) storage: MemberStorage,
    /// The stores that all members share.
    pub(crate) stores: UsedStores,
}

impl ClusterStorageRecord {
    /// Reads what the node of a configuration remembers; `None` if it remembers nothing.
    pub(crate) fn load(config: &Config) -> anyhow::Result<Option<Self>> {
        let Some(path) = config
            .cluster
            .as_ref()
            .and_then(|cluster| lasting_state_directory(config, cluster))
            .map(|path| path.join(FILE))
        else {
            return Ok(None);
        };
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("read `{}`", path.display())),
        };
        serde_json::from_slice(&text)
            .map(Some)
            .with_context(|| format!("read `{}`: remove it if it is damaged", path.display()))
    }

    /// Replaces what the node remembers.
    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        zot_os::replace_file(&directory.join(FILE), &serde_json::to_vec_pretty(self)?)
    }

    /// Returns the setting that keeps this node from the kind of storage of its cluster, if one
    /// does.
    fn misfit(&self, config: &Config) -> Option<ConfigProblem> {
        let problem =
            |path, message: &str| Some(ConfigProblem { path, message: message.to_owned() });
        match (self.storage, super::storage(config)) {
            (MemberStorage::Shared, MemberStorage::Local) => {
                let (section, store) =
                    config.storage.stores().find(|(_, store)| store.database().is_none())?;
                let missing =
                    if store.storage_driver.is_none() { "storageDriver" } else { "cacheDriver" };
                problem(
                    section.key(missing),
                    "is not in use, but this node belongs to a cluster whose nodes share their storage: set it as on the other nodes",
                )
            }
            (MemberStorage::Local, MemberStorage::Shared) => problem(
                KeyPath::of("storage.storageDriver"),
                "is set, but this node belongs to a cluster whose nodes keep images on their own disks: remove it, or stop all nodes and empty their \
                 `cluster.directory` to form another cluster",
            ),
            _ => None,
        }
    }
}

/// Returns the setting that keeps the node of this configuration from the kind of storage of its
/// cluster, if one does.
pub(super) fn misfit(config: &Config) -> anyhow::Result<Option<ConfigProblem>> {
    Ok(ClusterStorageRecord::load(config)?.and_then(|remembered| remembered.misfit(config)))
}

/// The directory with this node's state of the cluster; `None` if the configuration gives it no
/// place that outlives the process.
pub(super) fn lasting_state_directory(config: &Config, cluster: &ClusterConfig) -> Option<PathBuf> {
    let root = &config.storage.default.root_directory;
    let own = || {
        (!root.as_os_str().is_empty())
            .then(|| cluster.own_directory(root, config.http.port).join("_cluster"))
    };
    cluster.directory.clone().or_else(own)
}

/// The directory of this node's part of the cluster's state.
pub(crate) fn state_directory(config: &Config, cluster: &ClusterConfig) -> PathBuf {
    lasting_state_directory(config, cluster).unwrap_or_else(|| "_cluster".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const REMOTE: &str = r#""storageDriver": {"name": "s3", "bucket": "b", "region": "r"},"#;
    const TABLES: &str = r#""cacheDriver": {"name": "dynamodb", "cacheTablename": "t"},"#;

    fn config(directory: &Path, storage: &str) -> Config {
        let text = format!(
            r#"{{"storage": {{{storage} "rootDirectory": "/d"}}, "cluster": {{"nodes": ["a:1"], "hashKey": "0123456789abcdef", "directory": {directory:?}}}}}"#
        );
        Config::parse("c.json".as_ref(), &text).unwrap().config
    }

    #[test]
    fn a_node_refuses_another_kind_of_storage_than_that_of_its_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let (shared, local) =
            (config(directory.path(), &[REMOTE, TABLES].concat()), config(directory.path(), ""));
        let on_disk = config(directory.path(), &format!(r#"{REMOTE} "remoteCache": false,"#));
        let misfit =
            |config: &Config| misfit(config).unwrap().map(|problem| problem.path.to_string());
        assert_eq!([&shared, &local].map(misfit), [None, None]);
        let remembered =
            ClusterStorageRecord { storage: MemberStorage::Shared, stores: UsedStores::default() };
        remembered.save(directory.path()).unwrap();
        assert_eq!(ClusterStorageRecord::load(&shared).unwrap(), Some(remembered));
        let missing = |setting: &str| Some(format!("storage.{setting}"));
        assert_eq!(
            [&shared, &local, &on_disk].map(misfit),
            [None, missing("storageDriver"), missing("cacheDriver")]
        );
        ClusterStorageRecord { storage: MemberStorage::Local, stores: UsedStores::default() }
            .save(directory.path())
            .unwrap();
        assert_eq!([&shared, &local].map(misfit), [missing("storageDriver"), None]);
    }
}
