//! The location of backups: a directory or a bucket.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde_json::{Value, json};
use zot_config::{Config, KeyPath, storage::StorageDriver};
use zot_contract::BoxError;
use zot_local::BackupDirectory;
use zot_oci::RepositoryName;
use zot_ports::{
    backups::{BackupFiles, has_backups},
    drivers::BackupAccess,
};
use zot_storage::Error;

use super::origin::addresses;
use crate::stores::bucket_driver;

/// The place of backups: a directory, or a JSON file that names a bucket as `storage.storageDriver`
/// does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupLocation(PathBuf);

impl BackupLocation {
    /// The place that an argument of a command names. Other processes find it too.
    pub fn new(path: &Path) -> std::io::Result<Self> {
        std::path::absolute(path).map(Self)
    }

    /// Its absolute path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The bucket and the address of its service, if the place is a bucket.
    fn bucket(&self) -> Result<Option<(StorageDriver, Vec<String>)>, BoxError> {
        if !self.0.is_file() {
            return Ok(None);
        }
        let failed = |error: BoxError| {
            format!("`{}` names no bucket for backups: {error}", self.0.display())
        };
        let text = fs::read_to_string(&self.0).map_err(|error| failed(error.into()))?;
        let driver: Value = serde_json::from_str(&text).map_err(|error| failed(error.into()))?;
        // The keys have the rules of a store, whose other keys do not matter here.
        let section = json!({"storage": {"rootDirectory": "/", "remoteCache": false, "storageDriver": driver}}).to_string();
        let config = Config::parse(&self.0.with_extension("json"), &section)?.config;
        let service = addresses(&config, &KeyPath::of("storage.storageDriver"));
        match config.storage.default.storage_driver {
            Some(driver) => Ok(Some((driver, service))),
            None => Err(failed(
                "it needs the keys of `storageDriver`, such as `name` and `bucket`".into(),
            )
            .into()),
        }
    }

    /// Opens the place to read backups.
    pub(super) async fn open(&self) -> Result<Arc<dyn BackupFiles>, BoxError> {
        let Some((bucket, _)) = self.bucket()? else {
            return Ok(Arc::new(BackupDirectory::open(&self.0).await?));
        };
        let files = bucket_driver(&bucket).open_backups(BackupAccess::Read).await?;
        if has_backups(&*files).await? {
            Ok(files)
        } else {
            Err(format!("{} has no backups", bucket.location()).into())
        }
    }

    /// Opens the place to write a backup of the stores of a configuration.
    pub(super) async fn open_to_write(
        &self,
        config: &Config,
    ) -> Result<Arc<dyn BackupFiles>, BoxError> {
        if let Some((bucket, service)) = self.bucket()? {
            check_buckets(config, &bucket, &service)?;
            return Ok(bucket_driver(&bucket).open_backups(BackupAccess::Write).await?);
        }
        self.check_stores(config)?;
        match BackupDirectory::open_to_write(&self.0).await {
            Err(Error::InUse { .. }) => {
                Err(format!("another backup is being written to `{}`", self.0.display()).into())
            }
            opened => Ok(Arc::new(opened?)),
        }
    }

    /// Refuses a directory inside a store, which would be lost with it.
    fn check_stores(&self, config: &Config) -> Result<(), BoxError> {
        let Ok(place) = fs::canonicalize(&self.0) else { return Ok(()) };
        for (_, store) in config.storage.stores() {
            let root = fs::canonicalize(&store.root_directory)
                .unwrap_or_else(|_| store.root_directory.clone());
            if !root.as_os_str().is_empty() && place.starts_with(&root) {
                let (place, root) = (place.display(), root.display());
                return Err(format!("`{place}` is inside the registry's own directory `{root}`: name a directory on another disk").into());
            }
        }
        Ok(())
    }
}

/// Refuses a prefix that is the name of a repository in one of the stores. Backups are an image
/// layout, so the registry would serve them as that repository, and collect their files as garbage.
fn check_buckets(
    config: &Config,
    bucket: &StorageDriver,
    service: &[String],
) -> Result<(), BoxError> {
    let place = bucket.location();
    for (path, store) in config.storage.stores() {
        let Some(root) = store.storage_driver.as_ref().map(repository_root) else { continue };
        let below = place.strip_prefix(&format!("{root}/"));
        if below.is_some_and(|name| name.parse::<RepositoryName>().is_ok())
            && addresses(config, &path.key("storageDriver")) == service
        {
            return Err(format!("{place} is inside the registry's own storage {root}: name another bucket, or a `rootdirectory` outside of it").into());
        }
    }
    Ok(())
}

/// Returns the URL below which a store has its repositories. The S3 driver repeats `rootdirectory`
/// in its keys, as zot does. Backups do not.
fn repository_root(driver: &StorageDriver) -> String {
    let repeated = match driver {
        StorageDriver::S3(config) => config.root_directory.trim_matches('/'),
        _ => "",
    };
    format!("{}/{repeated}", driver.location()).trim_end_matches('/').to_owned()
}
