//! Opens the metadata of a remote store once it is certain that it belongs to its bucket, and that
//! both belong to this node's cluster.

use std::sync::Arc;

use futures::FutureExt as _;
use zot_cluster::{UsedStore, UsedStores};
use zot_config::{Config, ConfigProblem, KeyPath, storage::StoreConfig};
use zot_contract::BoxError;
use zot_ports::{drivers::ImageBucket, metadata::MetadataStore, writers::WriterConflict};
use zot_runtime::telemetry::chain;
use zot_store_guard::{
    HeartbeatStores, StoreIdentity, StoreMisfit, StorePlaces, WriterGuard, has_rows, missing_images,
};

use super::{
    bucket_lease::{self, BucketLease},
    drivers::database_driver,
    locked_directory::{self, LockedDirectory},
    metadata,
    opened::OpenedStore,
    peers,
    writers::{self, StoreUser},
};
use crate::plane::ClusterStorageRecord;

/// The file with the record of a store whose metadata is on the local disk, beside the metadata.
const FILE: &str = "store.json";

/// The parts of a remote store do not belong together, or another store belongs to this node's
/// cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WrongStore {
    /// The bucket and the metadata of a section do not belong together.
    #[error("{}.{}: {misfit}", section, misfit.setting())]
    Misfit {
        /// The section.
        section: KeyPath,
        /// Why not.
        misfit: StoreMisfit,
    },
    /// The database of a section is empty, and a node of the cluster has images in its own.
    #[error(
        "{0}.cacheDriver: points to an empty database, but the node at {1} has the metadata of this bucket: use the address that it uses"
    )]
    Emptied(KeyPath, String),
    /// This node's cluster uses another store.
    #[error(
        "{0}. Give all nodes of the cluster the same `storage`, or empty their `cluster.directory` to form another cluster"
    )]
    OfCluster(String),
    /// Another registry runs on one part of the store.
    #[error(transparent)]
    SecondWriter(WriterConflict),
}

impl WrongStore {
    /// Returns the error as a problem of a section in the configuration.
    pub(super) fn problem(&self, section: &KeyPath) -> ConfigProblem {
        match self {
            Self::Misfit { section, misfit } => {
                ConfigProblem { path: section.key(misfit.setting()), message: misfit.to_string() }
            }
            Self::Emptied(..) | Self::OfCluster(_) | Self::SecondWriter(_) => {
                ConfigProblem { path: section.clone(), message: self.to_string() }
            }
        }
    }
}

/// The records that a bucket and its metadata have.
pub(super) struct StoreIdentityRecords {
    pub(super) in_bucket: Option<StoreIdentity>,
    pub(super) in_metadata: Option<StoreIdentity>,
    /// Whether there are metadata, with a record or without.
    pub(super) has_rows: bool,
    /// The metadata, if they are in a database.
    pub(super) database: Option<Arc<dyn MetadataStore>>,
}

impl StoreIdentityRecords {
    /// Reads both records. Changes nothing.
    pub(super) async fn read(
        config: &Config,
        store: &StoreConfig,
        bucket: &dyn ImageBucket,
    ) -> Result<Self, BoxError> {
        let in_bucket = StoreIdentity::of_bucket(bucket).await?;
        let Some(database) = database_driver(store) else {
            let directory = locked_directory::directory(config, store);
            let in_metadata = StoreIdentity::load(&directory.join(FILE))?;
            let has_rows = locked_directory::metadata_in(&directory).try_exists()?;
            return Ok(Self { in_bucket, in_metadata, has_rows, database: None });
        };
        Ok(match database.open_existing().await? {
            Some(metadata) => Self {
                in_bucket,
                in_metadata: StoreIdentity::of_metadata(&*metadata).await?,
                has_rows: has_rows(&*metadata).await?,
                database: Some(metadata),
            },
            None => Self { in_bucket, in_metadata: None, has_rows: false, database: None },
        })
    }

    /// Fails if a database lists images and the bucket has none of them. Only needed where a record
    /// is missing.
    pub(super) async fn expect_images(
        &self,
        config: &Config,
        store: &StoreConfig,
        bucket: &dyn ImageBucket,
    ) -> Result<(), BoxError> {
        match &self.database {
            Some(metadata) if self.in_bucket.is_none() || self.in_metadata.is_none() => {
                expect_images(config, store, bucket, &**metadata).await
            }
            _ => Ok(()),
        }
    }

    /// Fails if another registry runs on the bucket or on the database, but not on both.
    pub(super) async fn expect_no_second_writer(
        &self,
        bucket: &Arc<dyn ImageBucket>,
    ) -> Result<(), BoxError> {
        let stores = HeartbeatStores { bucket: bucket.clone(), metadata: self.database.clone() };
        match stores.find_conflict().await? {
            // A start waits for that command, so nothing is wrong with the configuration.
            None | Some(WriterConflict::Exclusive(_)) => Ok(()),
            Some(conflict) => Err(WrongStore::SecondWriter(conflict).into()),
        }
    }

    /// Returns the identifier of the store, or `None` if it is new.
    pub(super) fn agree(
        &self,
        config: &Config,
        store: &StoreConfig,
    ) -> Result<Option<String>, WrongStore> {
        let (section, places) = (section(config, store), store.places());
        let found =
            StoreIdentity::find(&places, self.in_bucket.as_ref(), self.in_metadata.as_ref());
        let id = found.map_err(|misfit| WrongStore::Misfit { section: section.clone(), misfit })?;
        expect_of_cluster(config, &section, id.as_deref(), places)?;
        Ok(id)
    }

    fn are_both(&self, identity: &StoreIdentity) -> bool {
        [&self.in_bucket, &self.in_metadata]
            .into_iter()
            .all(|record| record.as_ref() == Some(identity))
    }
}

/// The metadata of a store that belong to its bucket.
pub(super) struct BucketMetadata {
    pub(super) metadata: Arc<dyn MetadataStore>,
    pub(super) identity: StoreIdentity,
    /// The lease on the bucket, if the metadata is on the disk of this process.
    pub(super) holder: Option<Arc<BucketLease>>,
    /// The guard against a second writer, if they are in a database.
    pub(super) writer_guard: Option<Arc<WriterGuard>>,
}

/// Opens the metadata of a store, and gives its parts a record if they have none.
pub(super) async fn open(
    config: &Config,
    store: &StoreConfig,
    disk: Option<&LockedDirectory>,
    bucket: &Arc<dyn ImageBucket>,
    user: StoreUser,
) -> Result<BucketMetadata, BoxError> {
    let records = StoreIdentityRecords::read(config, store, &**bucket).await?;
    let id = records.agree(config, store)?;
    if id.is_some() && !records.has_rows {
        expect_lost(config, store).await?;
    }
    let holder = bucket_lease::hold(store, disk, bucket).await?;
    let metadata = metadata::open(store, disk).await?;
    let mut identity = StoreIdentity::new(id, store.places());
    let is_recorded = records.are_both(&identity);
    if !is_recorded {
        // One of the two is from a release without records, or was emptied.
        expect_images(config, store, &**bucket, &*metadata).await?;
    }
    let writer_guard = writers::start_guard(config, store, user, bucket, &metadata).await?;
    if !is_recorded {
        let recording = record(config, store, disk, &records, &**bucket, &*metadata);
        identity = writers::leave_on_error(writer_guard.as_deref(), recording.await).await?;
    }
    Ok(BucketMetadata { metadata, identity, holder, writer_guard })
}

/// Gives the parts of a store the record that they lack. Returns the one that they have afterwards.
async fn record(
    config: &Config,
    store: &StoreConfig,
    disk: Option<&LockedDirectory>,
    records: &StoreIdentityRecords,
    bucket: &dyn ImageBucket,
    metadata: &dyn MetadataStore,
) -> Result<StoreIdentity, BoxError> {
    let identity = StoreIdentity::new(records.agree(config, store)?, store.places());
    let noted = match store.database() {
        Some(_) => identity.note(metadata).await?,
        None => identity,
    };
    // Another process may have written the row first.
    let id = StoreIdentity::find(&store.places(), records.in_bucket.as_ref(), Some(&noted));
    id.map_err(|misfit| WrongStore::Misfit { section: section(config, store), misfit })?;
    if records.in_bucket.as_ref() != Some(&noted) {
        noted.note_in_bucket(bucket).await?;
    }
    if store.database().is_none() {
        noted.save(&LockedDirectory::wanted(disk)?.path().join(FILE))?;
    }
    Ok(noted)
}

/// Fails if another node has metadata where this one finds none: then it is not lost, but
/// elsewhere.
pub(super) async fn expect_lost(config: &Config, store: &StoreConfig) -> Result<(), BoxError> {
    match peers::with_images(config).boxed().await? {
        Some(node) => Err(WrongStore::Emptied(section(config, store), node).into()),
        None => Ok(()),
    }
}

/// Fails if the metadata lists images and the bucket has none of them.
pub(super) async fn expect_images(
    config: &Config,
    store: &StoreConfig,
    bucket: &dyn ImageBucket,
    metadata: &dyn MetadataStore,
) -> Result<(), BoxError> {
    match missing_images(metadata, &*bucket.image_layouts()).await? {
        Some(misfit) => Err(WrongStore::Misfit { section: section(config, store), misfit }.into()),
        None => Ok(()),
    }
}

/// Fails if a rebuild would replace the metadata of another bucket. Other tables than before are
/// fine, because the bucket has everything.
pub(super) async fn expect_rebuildable(
    config: &Config,
    store: &StoreConfig,
    bucket: &dyn ImageBucket,
) -> Result<(), BoxError> {
    match StoreIdentityRecords::read(config, store, bucket).await?.agree(config, store) {
        Err(WrongStore::Misfit { misfit, .. }) if misfit.is_of_metadata() => Ok(()),
        agreed => Ok(agreed.map(drop)?),
    }
}

/// Says that a bucket and its metadata belong together from now on, whatever their records said. No
/// process may use them.
pub(super) async fn pair(
    config: &Config,
    store: &StoreConfig,
    disk: Option<&LockedDirectory>,
    bucket: &dyn ImageBucket,
    metadata: &dyn MetadataStore,
) -> Result<StoreIdentity, BoxError> {
    let records = StoreIdentityRecords::read(config, store, bucket).await?;
    let known = ClusterStorageRecord::load(config)?;
    let known = known
        .as_ref()
        .and_then(|known| known.stores.0.get(section(config, store).as_str()))
        .map(|store| &store.id);
    let ids: Vec<String> = [records.in_bucket, records.in_metadata]
        .into_iter()
        .flatten()
        .map(|record| record.id)
        .collect();
    // The nodes of a cluster know their store by this identifier.
    let id = ids.iter().find(|id| known == Some(*id)).or(ids.first()).cloned();
    let identity = StoreIdentity::new(id, store.places());
    match store.database() {
        Some(_) => identity.replace(metadata).await?,
        None => identity.save(&LockedDirectory::wanted(disk)?.path().join(FILE))?,
    }
    identity.note_in_bucket(bucket).await?;
    Ok(identity)
}

/// The shared stores of a configuration, as other members of the cluster know them.
pub(crate) fn used(config: &Config, opened: &[OpenedStore]) -> UsedStores {
    let identity = |store: &StoreConfig| {
        opened.iter().find(|open| open.is_of(store)).and_then(|open| open.identity.as_ref())
    };
    let shared = config.storage.stores().filter(|(_, store)| store.database().is_some());
    let used = shared.filter_map(|(section, store)| {
        let StoreIdentity { id, places, .. } = identity(store)?.clone();
        Some((section.as_str().to_owned(), UsedStore { id, places }))
    });
    UsedStores(used.collect())
}

/// Fails if this node belongs to a cluster that keeps a store elsewhere. An absent `id` stands for
/// a new store.
fn expect_of_cluster(
    config: &Config,
    section: &KeyPath,
    id: Option<&str>,
    places: StorePlaces,
) -> Result<(), WrongStore> {
    let remembered = ClusterStorageRecord::load(config)
        .map_err(|error| WrongStore::OfCluster(chain(&*error).to_string()))?;
    let Some(known) =
        remembered.as_ref().and_then(|remembered| remembered.stores.0.get(section.as_str()))
    else {
        return Ok(());
    };
    if id == Some(&known.id) {
        return Ok(());
    }
    let ours = UsedStore { id: id.unwrap_or_default().to_owned(), places };
    Err(WrongStore::OfCluster(ours.difference(known, section.as_str(), "the others")))
}

/// The section of a store in the configuration.
fn section(config: &Config, store: &StoreConfig) -> KeyPath {
    config
        .storage
        .stores()
        .find(|(_, other)| *other == store)
        .map_or_else(|| KeyPath::of("storage"), |(section, _)| section)
}
