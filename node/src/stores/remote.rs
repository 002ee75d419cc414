//! Opens a store in services that several nodes share: bytes in a bucket, rows in a database,
//! upload sessions in Redis or the database. What the configuration names no service for is on the local disk, and
//! then only this process can use the store.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use zot_blob_cache::CachedBlobs;
use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_maintenance::UnreferencedBytes;
use zot_ports::{
    blobs::BlobStore,
    drivers::{ImageBucket, Progress},
    metadata::MetadataStore,
    sessions::UploadSessionStore,
};
use zot_redis_stores::RedisSessions;
use zot_storage::{
    RebuildResult, RepositoryOwner, SharedStores,
    format::{FormatCheck, lower_format},
    project_offline,
};
use zot_store_guard::has_rows;

use super::{
    bucket_lease::{self, BucketLease},
    configured,
    distribution::open_adoption,
    drivers::{database_driver, open_bucket},
    identity::{self, BucketMetadata},
    identity_object::IdentityObject,
    leases,
    locked_directory::{LockedDirectory, needs_disk},
    marker_store::MarkerStore,
    metadata,
    opened::{OpenedStore, adopted},
    orphaned_bytes::OrphanedBytes,
    rebuild_step::{RebuildProgress, RebuildStep},
    services::SharedStoreServices,
    writers::{self, StoreUser},
};
use crate::{RepositoryOwnership, retention::GarbageSettings};

pub(super) async fn open(
    config: &Config,
    store: &StoreConfig,
    services: &SharedStoreServices,
    ownership: Option<&RepositoryOwnership>,
    user: StoreUser,
    progress: Progress<'_>,
) -> Result<OpenedStore, BoxError> {
    let disk = disk(config, store)?;
    let bucket = open_bucket(store).await?;
    let sessions = sessions(config, store, services, disk.as_ref())?;
    let remote: Arc<dyn BlobStore> = bucket.clone();
    let blobs = match &services.cache {
        Some(cache) => Arc::new(CachedBlobs::new(remote, cache.clone(), store.location())),
        None => remote,
    };
    let owned = ownership.cloned();
    let owner = RepositoryOwner::new(move |repository| {
        owned.as_ref().is_none_or(|ownership| ownership.owns(repository))
    });
    let readers = ownership.filter(|_| config.cluster.is_some()).cloned();
    let format_check =
        readers.map(|members| Arc::new(move |format| members.check_format(format)) as FormatCheck);
    let BucketMetadata { metadata, identity, holder, writer_guard } =
        identity::open(config, store, disk.as_ref(), &bucket, user).boxed().await?;
    let identity_object = IdentityObject {
        identity: identity.clone(),
        bucket: bucket.clone(),
        metadata: Arc::clone(&metadata),
        holder: holder.clone(),
        writer_guard: writer_guard.clone(),
        is_rewritten: Arc::default(),
    };
    let layouts = writer_guard.iter().fold(bucket.image_layouts(), |all, it| it.guard_layouts(all));
    let shared_rules = writers::share_rules(config, store, user, writer_guard.clone()).await;
    let cache = store
        .database()
        .map(|_| leases::start_cache(config, user, Arc::clone(&metadata), format_check.clone()));
    let format_check = format_check.filter(|_| store.database().is_some());
    let shared = SharedStores {
        metadata: cache.clone().map_or(metadata, |cache| cache as Arc<dyn MetadataStore>),
        blobs,
        sessions: sessions.clone(),
        layouts,
        dedupe: store.dedupe,
        owner: store.database().map(|_| owner),
        format_check: format_check.clone(),
    };
    let (engine, found) =
        writers::leave_on_error(writer_guard.as_deref(), shared.open(progress).await).await?;
    let engine = engine.with_writer_guard(writer_guard.clone()).with_metadata_cache(cache);
    writers::allow_rescue(&engine, &*bucket, writer_guard.as_ref());
    let place = store.location();
    adopted(&place, found);
    // A member of a cluster that does not know the uploads of the others cannot tell their bytes
    // from orphans.
    let knows_all = config.cluster.is_none() || store.shares_uploads(config.cluster.as_ref());
    let orphans = knows_all.then(|| OrphanedBytes {
        bucket: bucket.clone(),
        sessions,
        unreferenced: UnreferencedBytes::default(),
    });
    let (engine, retention) = configured(engine, config, store)?;
    let garbage = GarbageSettings::of(store, shared_rules.clone())?;
    let adoption = open_adoption(store, Some(&*bucket), &engine, format_check).boxed().await;
    Ok(OpenedStore {
        adoption: writers::leave_on_error(writer_guard.as_deref(), adoption).await?,
        adopts: store.adopt_distribution,
        engine,
        retention,
        place,
        identity: Some(identity),
        identity_object: Some(identity_object),
        holder,
        writer_guard,
        shared_rules,
        garbage,
        orphans,
        markers: MarkerStore::Bucket(bucket),
        guard: Some(Box::new(disk)),
    })
}

/// Rebuilds the metadata. First the image layouts are updated with the rows; then all rows but
/// those of users are deleted; opening the store reads the layouts again.
pub(super) async fn rebuild(
    config: &Config,
    store: &StoreConfig,
    services: &SharedStoreServices,
    progress: RebuildProgress<'_>,
) -> Result<RebuildResult, BoxError> {
    let bucket = open_bucket(store).await?;
    let rebuilding = replace_rows(config, store, services, &bucket, progress).boxed();
    writers::exclusively(config, store, &bucket, rebuilding).await
}

async fn replace_rows(
    config: &Config,
    store: &StoreConfig,
    services: &SharedStoreServices,
    bucket: &Arc<dyn ImageBucket>,
    progress: RebuildProgress<'_>,
) -> Result<RebuildResult, BoxError> {
    let disk = disk(config, store)?;
    identity::expect_rebuildable(config, store, &**bucket).boxed().await?;
    let holder = bucket_lease::hold(store, disk.as_ref(), bucket).await?;
    let owner = store.database().map(|_| RepositoryOwner::new(|_| true));
    // The layouts may list images that the database has lost. Without `owner`, they are taken over
    // like those of another tool.
    let may_lose_rows = database_driver(store).is_some_and(|database| database.may_lose_rows());
    let showing = owner.clone().filter(|_| !may_lose_rows);
    progress(RebuildStep::CompleteLayouts, 0, 0);
    let (blobs, layouts) = (bucket.clone(), bucket.image_layouts());
    project_offline(metadata::open(store, disk.as_ref()), blobs, layouts, showing).await?;
    metadata::empty(store, disk.as_ref(), &RebuildStep::DeleteRows.of(progress)).await?;
    let metadata = metadata::open(store, disk.as_ref()).await?;
    identity::pair(config, store, disk.as_ref(), &**bucket, &*metadata).boxed().await?;
    let shared = SharedStores {
        metadata,
        blobs: bucket.clone(),
        sessions: sessions(config, store, services, disk.as_ref())?,
        layouts: bucket.image_layouts(),
        dedupe: store.dedupe,
        owner,
        format_check: None,
    };
    let (engine, found) = shared.open(&RebuildStep::ReadLayouts.of(progress)).await?;
    engine.close(Duration::MAX).await?;
    release(holder).await;
    Ok(found.unwrap_or_default())
}

/// Says that the bucket and the metadata of a store belong together from now on: one of them was
/// moved, copied or restored. Returns whether the next start has to read the metadata from the
/// image layouts.
pub(super) async fn pair(config: &Config, store: &StoreConfig) -> Result<bool, BoxError> {
    let bucket = open_bucket(store).await?;
    writers::exclusively(config, store, &bucket, replace_identity(config, store, &bucket).boxed())
        .await
}

async fn replace_identity(
    config: &Config,
    store: &StoreConfig,
    bucket: &Arc<dyn ImageBucket>,
) -> Result<bool, BoxError> {
    let disk = disk(config, store)?;
    let holder = bucket_lease::hold(store, disk.as_ref(), bucket).await?;
    if let Some(database) = database_driver(store) {
        database.accept_names().await?;
    }
    let metadata = metadata::open(store, disk.as_ref()).await?;
    let paired = async {
        identity::expect_images(config, store, &**bucket, &*metadata).await?;
        identity::pair(config, store, disk.as_ref(), &**bucket, &*metadata).await?;
        Ok(!has_rows(&*metadata).await?)
    };
    let paired = paired.boxed().await;
    metadata.close().await?;
    release(holder).await;
    paired
}

/// Lowers the format of a store while no process uses it. Returns the format, if it has metadata.
pub(super) async fn downgrade(
    config: &Config,
    store: &StoreConfig,
) -> Result<Option<u32>, BoxError> {
    let Some(database) = database_driver(store) else { return Ok(None) };
    let Some(metadata) = database.open_existing().await? else { return Ok(None) };
    let bucket = open_bucket(store).await?;
    let records = zot_image_use::records_with_new_actions(&*metadata).await?.join(", ");
    if !records.is_empty() {
        return Err(format!("earlier releases cannot read {records}: start the registry, and change the description of each, which stores it in a compatible form").into());
    }
    let lowering = async { Ok(lower_format(&*metadata).await?) };
    writers::exclusively(config, store, &bucket, lowering.boxed()).await
}

async fn release(holder: Option<Arc<BucketLease>>) {
    if let Some(holder) = holder {
        holder.release().await;
    }
}

/// Opens the local disk, if the store needs it.
fn disk(config: &Config, store: &StoreConfig) -> Result<Option<LockedDirectory>, BoxError> {
    needs_disk(config, store).then(|| LockedDirectory::take(config, store)).transpose()
}

fn sessions(
    config: &Config,
    store: &StoreConfig,
    services: &SharedStoreServices,
    disk: Option<&LockedDirectory>,
) -> Result<Arc<dyn UploadSessionStore>, BoxError> {
    let expiry = config.storage.all.upload_expiry;
    if let Some(redis) = &services.redis {
        return Ok(Arc::new(RedisSessions::new(redis.clone(), expiry).of_store(store.location())));
    }
    // Also without a cluster: several processes may serve this store behind a load balancer, as
    // with zot.
    if let Some(database) = database_driver(store)
        && let Some(sessions) = database.upload_sessions(expiry)?
    {
        return Ok(sessions);
    }
    Ok(Arc::new(LockedDirectory::wanted(disk)?.sessions()?))
}
