//! Reaches the nodes in a configuration for commands. For `verify`, checks whether they still lead to
//! their cluster, and would serve this gateway.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use zot_admin::HealthDiagnosis;
use zot_cluster::{ClaimSealer, GrantedRights, HashKey};
use zot_config::{Config, ConfigProblem, KeyPath, cluster::ClusterConfig};
use zot_contract::{Catalog as _, PageRequest, Registry, RegistryError};
use zot_macros::boxed;
use zot_process::{ConfigFindings, claim_keys, plane_tls_files};
use zot_projects::WITHOUT_PROJECTS;
use zot_rpc::{LostNodes, NodeDialer, RemoteRegistry};
use zot_runtime::{tasks::BackgroundTasks, tls::TlsSource};

use crate::{
    administration::survey_nodes,
    cluster_registry::{ClusterOptions, ClusterRegistry},
    gateway_server::memory,
    internal_context::internal_for,
};

/// How long a command waits for a node, and how often it checks whether one has responded.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long `verify` waits for a node to refuse a gateway without projects.
const REFUSED_WITHIN: Duration = Duration::from_secs(2);
/// How long `doctor` waits for Redis, which may be down.
const RECALLED_WITHIN: Duration = Duration::from_millis(750);

/// Warns if few of the configured nodes belong to the cluster, and fails if they have projects that
/// the file has off. Asks the nodes, and Redis if none of them responds, unless `offline` forbids it.
#[boxed]
pub async fn check_nodes(config: &Config, offline: bool) -> ConfigFindings {
    let Some(cluster) = config.cluster.as_ref().filter(|_| !offline) else {
        return ConfigFindings::default();
    };
    let is_refused =
        async { config.projects.expects_none() && have_projects(cluster).await.unwrap_or(false) };
    let (lost, is_refused) = tokio::join!(lost_nodes(cluster), is_refused);
    let mut findings: ConfigFindings = match lost {
        Ok(Some(LostNodes { lost, members })) => cluster.warn_of_lost(&lost, &members).into(),
        // Other checks report files that cannot be read.
        Ok(None) | Err(_) => ConfigFindings::default(),
    };
    if is_refused {
        let message = "is off, but the cluster has projects, so its nodes refuse this gateway their repositories and the catalog: copy the `projects` section of the nodes";
        let path = KeyPath::of("projects.enable");
        findings.problems.push(ConfigProblem { path, message: message.to_owned() });
    }
    findings
}

/// Whether a node refuses the catalog to a gateway that does not apply the projects.
#[boxed]
async fn have_projects(cluster: &ClusterConfig) -> anyhow::Result<bool> {
    let sealer = ClaimSealer::new(claim_keys(cluster)?).knowing_projects(false);
    let (dialer, cx) = (&dialer(cluster)?, &internal_for(Some(&sealer), || GrantedRights::Catalog));
    let asked = cluster.node_addresses().into_iter().map(|address| async move {
        let Ok(node) = RemoteRegistry::dial(dialer, &address) else { return false };
        let page = PageRequest::first(1);
        let listed = timeout(REFUSED_WITHIN, node.list_repositories(cx, &page)).await;
        matches!(listed, Ok(Err(RegistryError::Unavailable { what: WITHOUT_PROJECTS, .. })))
    });
    Ok(join_all(asked).await.contains(&true))
}

async fn lost_nodes(cluster: &ClusterConfig) -> anyhow::Result<Option<LostNodes>> {
    let keys = claim_keys(cluster)?;
    let memory = memory(cluster, keys.clone()).context("read cluster.redis")?;
    Ok(ClusterRegistry::lost_nodes(
        &dialer(cluster)?.proving(keys),
        &cluster.node_addresses(),
        memory.as_deref(),
    )
    .await)
}

/// Returns the addresses of members that gateways with the same configuration have found last. For
/// commands that find no configured node.
#[boxed]
pub(crate) async fn remembered_nodes(cluster: &ClusterConfig) -> anyhow::Result<Vec<String>> {
    let Some(memory) = memory(cluster, claim_keys(cluster)?).context("read cluster.redis")? else {
        return Ok(Vec::new());
    };
    let view = memory.recall().await;
    Ok(view.into_iter().flat_map(|view| view.members).map(|member| member.address).collect())
}

/// Returns the registry of a cluster, as gateways with the same configuration see it. For commands.
///
/// # Errors
/// No node responds within some seconds, or the configuration names files that cannot be read.
#[boxed]
pub async fn reach_cluster(
    cluster: &ClusterConfig,
    tasks: &BackgroundTasks,
) -> anyhow::Result<Arc<dyn Registry>> {
    let keys = claim_keys(cluster)?;
    let options = ClusterOptions {
        seeds: cluster.node_addresses(),
        hash_key: HashKey::new(cluster.hash_key_bytes().context("read cluster.hashKey")?),
        dialer: dialer(cluster)?.proving(keys.clone()),
        own: None,
        shares_uploads: cluster.redis.is_some(),
        memory: memory(cluster, keys).context("read cluster.redis")?,
        correction: cluster.correction(),
    };
    let registry = ClusterRegistry::start(options, tasks);
    let begun = Instant::now();
    while let Some(lacks) = registry.lacks() {
        anyhow::ensure!(
            begun.elapsed() < RESPONSE_TIMEOUT,
            "{lacks}: {}",
            cluster.node_addresses().join(", ")
        );
        sleep(POLL_INTERVAL).await;
    }
    let registry: Arc<dyn Registry> = Arc::new(registry);
    Ok(registry)
}

/// Diagnoses the cluster of a configuration, without any gateway.
///
/// # Errors
/// The configuration names files that cannot be read.
#[boxed]
pub async fn diagnose_cluster(cluster: &ClusterConfig) -> anyhow::Result<HealthDiagnosis> {
    let dialer = dialer(cluster)?.proving(claim_keys(cluster)?);
    let mut addresses = cluster.node_addresses();
    // All configured nodes may have been replaced since the file was written.
    if let Ok(Ok(remembered)) = timeout(RECALLED_WITHIN, remembered_nodes(cluster)).await {
        addresses.extend(remembered);
    }
    let responses = survey_nodes(&dialer, addresses).await;
    Ok(HealthDiagnosis::of_cluster(&responses, None))
}

/// Makes connections to the nodes of a configuration, without proofs.
fn dialer(cluster: &ClusterConfig) -> anyhow::Result<NodeDialer> {
    let source = plane_tls_files(cluster).map(TlsSource::load).transpose()?;
    Ok(source.map_or_else(NodeDialer::plain, |source| NodeDialer::secured(source.into())))
}
