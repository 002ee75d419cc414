//! Identifies the registry that makes a backup, and chooses the backups that belong to a registry.
//!
//! A copy of a registry has the same names and the same store identifier as the original. So the
//! origin also covers what copying changes: the addresses of the services, or the directory's
//! inode. A registry that moves gets a new origin too. That only keeps its older backups longer.

use std::{fs, io, os::unix::fs::MetadataExt as _};

use zot_admin::RegistryOrigin;
use zot_backup::{BackupName, BackupOwner, BackupRecord, group_by_owner};
use zot_config::{Config, KeyPath, ServerProgram};
use zot_contract::BoxError;
use zot_oci::Digest;
use zot_store_guard::StoreIdentity;
use zot_timing::since_epoch;

use crate::stores::bucket_driver;

/// The hexadecimal digits of an origin.
const ORIGIN_DIGITS: usize = 12;

/// Backups with their names, the oldest first.
type Backups = Vec<(BackupName, BackupRecord)>;

/// Identifies the registry of a configuration by its default store, so that adding `subPaths`
/// changes nothing.
pub async fn registry_origin(config: &Config) -> Result<RegistryOrigin, BoxError> {
    let store = &config.storage.default;
    let mut facts = Vec::new();
    if let Some(driver) = &store.storage_driver {
        let bucket = bucket_driver(driver).open().await?;
        facts.extend(StoreIdentity::of_bucket(bucket.as_ref()).await?.map(|found| found.id));
        facts.extend(store.places().into_iter().map(|(key, value)| format!("{key}={value}")));
        for section in ["storage.storageDriver", "storage.cacheDriver"] {
            facts.extend(addresses(config, &KeyPath::of(section)));
        }
    } else {
        match fs::metadata(&store.root_directory) {
            Ok(root) => {
                let born = root.created().map(since_epoch);
                facts.push(format!("{} {}", root.ino(), born.unwrap_or_default().as_nanos()));
            }
            // Opening the store fails with a better message.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(format!("{}: {error}", store.root_directory.display()).into());
            }
        }
        // A snapshot of the disk keeps inodes. Containers usually have no such file.
        facts.extend(fs::read_to_string("/etc/machine-id").ok().map(|id| id.trim().to_owned()));
    }
    let mut origin = Digest::sha256(facts.join("\n").as_bytes()).hex();
    origin.truncate(ORIGIN_DIGITS);
    let places: Vec<_> = config.storage.stores().map(|(_, store)| store.location()).collect();
    Ok(RegistryOrigin { source: places.join(", "), origin })
}

/// Returns the sorted `host:port` of the services that a section of a configuration names.
pub(super) fn addresses(config: &Config, section: &KeyPath) -> Vec<String> {
    let services = config.services(ServerProgram::AllInOne).into_iter();
    let within = services.filter(|service| service.path.is_within(section));
    let mut addresses: Vec<String> = within.map(|service| service.address).collect();
    addresses.sort_unstable();
    addresses
}

/// Returns the backups from which a registry restores by default: its own. A new registry has
/// none, and gets those of the only registry with the same source, or of the only registry at all.
///
/// # Errors
/// If that is ambiguous, describes the last backup of each registry.
pub(super) fn default_backups(
    registry: Option<&RegistryOrigin>,
    backups: Backups,
) -> Result<Backups, String> {
    let mut groups = group_by_owner(backups);
    if let Some(RegistryOrigin { source, origin }) = registry {
        if let Some(own) = groups.remove(&BackupOwner::Origin(origin.clone())) {
            return Ok(own);
        }
        let is_alike = |group: &Backups| group.iter().any(|(_, backup)| backup.source == *source);
        if groups.values().any(is_alike) {
            groups.retain(|_, group| is_alike(group));
        }
    }
    if groups.len() <= 1 {
        return Ok(groups.into_values().next().unwrap_or_default());
    }
    let last = groups.values().filter_map(|group| group.last());
    Err(last.map(|(name, backup)| describe(name, backup)).collect::<Vec<_>>().join("; "))
}

/// Names a backup with its registry.
pub(super) fn describe(name: &BackupName, backup: &BackupRecord) -> String {
    match &backup.origin {
        Some(origin) => format!("{name} of {} (origin {origin})", backup.source),
        None => format!("{name} of {}", backup.source),
    }
}
