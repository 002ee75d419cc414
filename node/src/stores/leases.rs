//! Starts the metadata cache of a store, which holds and revokes its read leases.

use std::sync::Arc;

use zot_config::Config;
use zot_contract::BoxError;
use zot_ports::metadata::MetadataStore;
use zot_storage::{
    format::FormatCheck,
    metadata_cache::{MetadataCache, MetadataCacheOptions},
};

use super::writers::StoreUser;
use crate::plane::{PlaneRevoker, dialer};

/// Wraps the database of a store. Outside a cluster, nothing shows whether processes of an older
/// release use it, so only the operator can turn leases on.
pub(super) fn start_cache(
    config: &Config,
    user: StoreUser,
    database: Arc<dyn MetadataStore>,
    format_check: Option<FormatCheck>,
) -> Arc<MetadataCache> {
    let settings = &config.storage.all.metadata_cache;
    let holds_leases = settings.leases.unwrap_or(config.cluster.is_some());
    let options = MetadataCacheOptions {
        holds_leases: holds_leases && user == StoreUser::Server,
        bytes_max: settings.bytes_max(),
        stale_for: settings.stale_for,
        stale_tags: settings.stale_tags,
        format_check,
    };
    let cache = MetadataCache::start(database, options);
    // A command that cannot read the cluster's secret waits for leases to expire. A node replaces
    // this with connections that follow its certificates and secrets.
    if let Ok(Some(revoker)) = configured_revoker(config) {
        cache.revoke_with(Arc::new(revoker));
    }
    cache
}

fn configured_revoker(config: &Config) -> Result<Option<PlaneRevoker>, BoxError> {
    let Some(cluster) = &config.cluster else { return Ok(None) };
    Ok(Some(PlaneRevoker::new(dialer(cluster)?, zot_process::claim_keys(cluster)?)))
}
