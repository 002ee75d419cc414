//! Checks whether a node can use the stores of a configuration, without changing anything there.

use std::{error::Error as StdError, sync::Arc, time::Duration};

use futures::FutureExt as _;
use tokio::time::timeout;
use zot_config::{
    Config, ConfigProblem, ConfigWarning, ExternalService, KeyPath, ServerProgram,
    storage::{CacheDriver, StoreConfig},
};
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_ports::{drivers::OpenBucketError, sessions::MemorySessions};
use zot_process::{ConfigFindings, ReachableServices};
use zot_projects::{StoredProjects, stored_projects};
use zot_runtime::telemetry::chain;
use zot_storage::{Engine, Error, LocalEngine};

use super::{
    distribution::check_distribution_root,
    drivers::{database_driver, open_bucket},
    identity::{StoreIdentityRecords, WrongStore, expect_lost},
    marker_store::MarkerStore,
    private_marks::check_private_marks,
};
use crate::errors::UnenforcedProjects;

/// The longest wait for a bucket and its metadata. Amazon's services may be unreachable here.
const BUCKET_WITHIN: Duration = Duration::from_secs(10);

/// The warning about a database without metadata, beside a bucket that had some.
const EMPTIED: &str = "points to an empty database, but this bucket's metadata was in a database: correct the address if it still is. If it is lost, the next start rebuilds it from the image layouts in the bucket";

/// Checks the bucket and the database of every store, and the Redis of upload sessions. Services whose addresses are in the file are
/// asked only if they respond.
#[boxed]
pub async fn check_stores(config: &Config, answering: &ReachableServices) -> ConfigFindings {
    let mut findings = ConfigFindings::default();
    let services = config.services(ServerProgram::Node);
    for (section, store) in config.storage.stores() {
        let reach = |key: &str| ServiceReach::of(&section.key(key), &services, answering);
        let (bucket, database) = (reach("storageDriver"), reach("cacheDriver"));
        // The check of the bucket finds a DynamoDB without an address in the file that fails. Other
        // databases without an address are at a Unix socket.
        let is_at_socket = database == ServiceReach::IsElsewhere
            && !matches!(store.database(), Some(CacheDriver::DynamoDb(_)));
        let checked = if database == ServiceReach::Answers || is_at_socket {
            check_database(section.key("cacheDriver"), store).await
        } else {
            ConfigFindings::default()
        };
        let is_usable = checked.problems.is_empty();
        findings = findings.and(checked);
        if is_usable
            && store.storage_driver.is_some()
            && bucket.may_be_checked()
            && (store.database().is_none() || database.may_be_checked())
        {
            findings = findings.and(check_bucket(config, &section, store).await);
        } else if store.storage_driver.is_none() {
            findings.warnings.extend(check_distribution_root(&section, store, None).await);
        }
    }
    let default = &config.storage.default;
    if default.storage_driver.is_none() {
        let stored =
            (!LocalEngine::has_metadata(&default.root_directory)).then_some(StoredProjects::Never);
        // Other checks report a directory that cannot be read.
        let checked = check_projects(config, &MarkerStore::on_disk(default), stored).await;
        findings = findings.and(checked.unwrap_or_default());
    }
    let section = KeyPath::of("cluster.redis");
    if let Some(redis) = config.cluster.as_ref().and_then(|cluster| cluster.redis.as_ref())
        && answering.may_connect(&section)
    {
        findings.problems.extend(zot_redis::check_login(section, redis).await);
    }
    findings
}

/// Whether the service of a driver may be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServiceReach {
    /// Its address is in the file, and it responds.
    Answers,
    /// Its address is in the file, and it does not respond.
    IsSilent,
    /// Its address follows from other settings, such as a region.
    IsElsewhere,
    /// The user does not want services to be asked.
    IsOffline,
}

impl ServiceReach {
    fn of(section: &KeyPath, services: &[ExternalService], answering: &ReachableServices) -> Self {
        let mut addresses =
            services.iter().map(|service| &service.path).filter(|path| path.is_within(section));
        match addresses.next() {
            _ if !answering.may_be_elsewhere() => Self::IsOffline,
            Some(path) if answering.is_at(path) && addresses.all(|path| answering.is_at(path)) => {
                Self::Answers
            }
            Some(_) => Self::IsSilent,
            None => Self::IsElsewhere,
        }
    }

    fn may_be_checked(self) -> bool {
        matches!(self, Self::Answers | Self::IsElsewhere)
    }
}

/// Checks whether a bucket exists, and whether it belongs to the metadata of its section and to the
/// cluster of this node.
async fn check_bucket(config: &Config, section: &KeyPath, store: &StoreConfig) -> ConfigFindings {
    let found = async {
        let bucket = open_bucket(store).await?;
        let records = StoreIdentityRecords::read(config, store, &*bucket).await?;
        let is_emptied = records.agree(config, store)?.is_some() && !records.has_rows;
        if is_emptied {
            expect_lost(config, store).await?;
        }
        records.expect_images(config, store, &*bucket).await?;
        records.expect_no_second_writer(&bucket).await?;
        let mut findings = ConfigFindings::default();
        if is_emptied && store.database().is_some() {
            let (path, message) = (section.key("cacheDriver"), EMPTIED.to_owned());
            findings.warnings.push(ConfigWarning { path, message });
        }
        if let Some(metadata) = &records.database {
            findings.problems.extend(check_private_marks(config, &**metadata).await?);
        }
        findings.warnings.extend(check_distribution_root(section, store, Some(&*bucket)).await);
        if *store != config.storage.default {
            return Ok(findings);
        }
        let stored = match records.database {
            Some(rows) => {
                let sessions = Arc::<MemorySessions>::default();
                let engine = Engine::new(rows, bucket.clone(), sessions, store.dedupe);
                Some(stored_projects(Arc::new(engine)).await?)
            }
            None => (!records.has_rows).then_some(StoredProjects::Never),
        };
        Ok(findings.and(check_projects(config, &MarkerStore::Bucket(bucket), stored).await?))
    };
    let late = |_| {
        Err(format!(
            "the bucket or its metadata store does not respond within {} seconds",
            BUCKET_WITHIN.as_secs()
        )
        .into())
    };
    let found: Result<ConfigFindings, BoxError> =
        timeout(BUCKET_WITHIN, found.boxed()).await.unwrap_or_else(late);
    let error = match found {
        Ok(findings) => return findings,
        Err(error) => error,
    };
    let path = section.key("storageDriver");
    if let Some(wrong) = error.downcast_ref::<WrongStore>() {
        return vec![wrong.problem(section)].into();
    }
    match error.downcast_ref::<OpenBucketError>().and_then(|error| error.wrong_key) {
        Some(key) => vec![ConfigProblem { path: path.key(key), message: error.to_string() }].into(),
        None => warned(path, &*error),
    }
}

/// Checks that the projects of the default store would be enforced. Without `stored`, they are in a
/// file that only the registry opens, and the marker does not say whether any is left.
async fn check_projects(
    config: &Config,
    markers: &MarkerStore,
    stored: Option<StoredProjects>,
) -> Result<ConfigFindings, BoxError> {
    let path = KeyPath::of("projects");
    let Some(stored) = stored else {
        if config.projects.expects_none() && markers.has_had_projects().await? {
            let message = format!("unless all were deleted, {}", UnenforcedProjects::Off);
            return Ok(ConfigWarning { path, message }.into());
        }
        return Ok(ConfigFindings::default());
    };
    let unenforced = markers.unenforced(&config.projects, stored).await?;
    Ok(Vec::from_iter(unenforced.map(|why| ConfigProblem { path, message: why.to_string() }))
        .into())
}

async fn check_database(path: KeyPath, store: &StoreConfig) -> ConfigFindings {
    let Some(database) = database_driver(store) else { return ConfigFindings::default() };
    match database.check().await {
        Ok(None) => ConfigFindings::default(),
        Ok(Some(risk)) => ConfigWarning { path, message: risk }.into(),
        Err(error @ Error::Unavailable { .. }) => warned(path, &error),
        Err(error) => vec![ConfigProblem { path, message: chain(&error).to_string() }].into(),
    }
}

/// A warning about a service. It or its credentials may differ when the registry starts.
fn warned(path: KeyPath, error: &(dyn StdError + 'static)) -> ConfigFindings {
    ConfigWarning { path, message: chain(error).to_string() }.into()
}
