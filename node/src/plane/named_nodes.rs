//! Checks for `verify` whether the nodes in a configuration still lead to their cluster.

use std::sync::Arc;

use zot_config::{Config, cluster::ClusterConfig};
use zot_macros::boxed;
use zot_process::ConfigFindings;
use zot_rpc::{LostNodes, NodeDialer, fetch_views};
use zot_runtime::tls::TlsSource;

use super::address::NodeEndpoint;

/// Warns if few of the configured nodes belong to the cluster. Asks them and the node of this file,
/// unless `offline` forbids it.
#[boxed]
pub async fn check_nodes(config: &Config, offline: bool) -> ConfigFindings {
    let Some(cluster) = config.cluster.as_ref().filter(|_| !offline) else {
        return ConfigFindings::default();
    };
    // Other checks report files that cannot be read.
    let Ok(dialer) = dialer(cluster) else { return ConfigFindings::default() };
    let named = cluster.node_addresses();
    // The node of this file may run, and knows the others when none of the named ones is left.
    let own = NodeEndpoint::find(config, cluster).ok().map(|place| place.advertised);
    let asked: Vec<String> = named.iter().cloned().chain(own).collect();
    let Some(view) =
        fetch_views(&dialer, &asked).await.into_values().max_by_key(|view| view.number)
    else {
        return ConfigFindings::default();
    };
    match LostNodes::find(&dialer, &named, &view).await {
        Some(LostNodes { lost, members }) => cluster.warn_of_lost(&lost, &members).into(),
        None => ConfigFindings::default(),
    }
}

/// Makes connections to the nodes of a configuration, outside of a running node.
pub(crate) fn dialer(cluster: &ClusterConfig) -> anyhow::Result<NodeDialer> {
    let (keys, source) = (
        zot_process::claim_keys(cluster)?,
        zot_process::plane_tls_files(cluster).map(TlsSource::load).transpose()?,
    );
    Ok(source
        .map_or_else(NodeDialer::plain, |source| NodeDialer::secured(Arc::new(source)))
        .proving(keys))
}
