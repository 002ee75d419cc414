//! Runs the contract's suite over a cluster of three nodes.

use std::sync::Arc;

use zot_cluster::{HashKey, MemberStorage};
use zot_contract::{
    CallContext, MemoryRegistry, QuotaKind, QuotaStatus, Registry, RegistryCall, RegistryGate,
    Result,
    suite::{RegistryFixture, SuiteClient, registry_suite},
};
use zot_oci::RepositoryName;

use super::cluster::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_shared_storage_keeps_the_contract() {
    registry_suite(async || {
        let cluster = Cluster::start(MemberStorage::Shared).await;
        RegistryFixture::new(cluster.registry().await).keep(cluster)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_in_the_process_of_a_node_keeps_the_contract() {
    registry_suite(async || {
        let cluster = Cluster::start(MemberStorage::Shared).await;
        RegistryFixture::new(cluster.registry_within(0).await).keep(cluster)
    })
    .await;
}

/// A key that places the repositories between which the suite mounts on one node. With local
/// storage, other mounts are impossible.
fn neighbourly() -> HashKey {
    let keys = (0..=u128::MAX).map(|number| HashKey::new(number.to_le_bytes()));
    let together = |key: &HashKey, one: &str, other: &str| {
        Cluster::owner_of_three(*key, one) == Cluster::owner_of_three(*key, other)
    };
    let mut fitting =
        keys.filter(|key| together(key, "from", "to") && together(key, "from/here", "to/there"));
    fitting.next().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_local_storage_keeps_the_contract() {
    let key = neighbourly();
    registry_suite(async || {
        let cluster = Cluster::with_key(MemberStorage::Local, key).await;
        RegistryFixture::new(cluster.registry().await).keep(cluster)
    })
    .await;
}

#[tokio::test]
async fn what_is_on_another_disk_is_uploaded_rather_than_mounted() {
    let cluster = Cluster::start(MemberStorage::Local).await;
    let view = cluster.view(1, &[]);
    let apart = (0..)
        .map(|number| format!("app-{number}"))
        .find(|name| cluster.owner(&view, name) != cluster.owner(&view, "from"));
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
    let (from, to) =
        (SuiteClient::new(&registry, "from"), SuiteClient::new(&registry, &apart.unwrap()));
    let digest = from.push_blob("abc").await;
    assert!(!to.mount(&digest, "from").await.unwrap());
    assert!(!to.has_blob(&digest).await);
    to.push_blob("abc").await;
    assert!(to.mount(&digest, "from").await.unwrap());
}

/// A node that has counted so many bytes for a project, if it has counted.
#[derive(Debug)]
struct CountingNode(Option<u64>, MemoryRegistry);

impl RegistryGate for CountingNode {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&self.1)
    }

    async fn get_quotas(&self, _: &CallContext, _: &RepositoryName) -> Result<Vec<QuotaStatus>> {
        let (kind, name) = (QuotaKind::Project, "team".to_owned());
        Ok(vec![QuotaStatus {
            kind,
            name,
            limit_bytes: Some(1000),
            used_bytes: self.0,
            manifest_limit_bytes: None,
            manifest_bytes: None,
        }])
    }
}

#[tokio::test]
async fn the_usage_of_a_quota_is_that_of_all_disks() {
    for (storage, counted, expected) in [
        (MemberStorage::Local, [Some(1), Some(20), Some(300)], Some(321)),
        (MemberStorage::Local, [Some(1), None, Some(300)], None),
        (MemberStorage::Shared, [Some(321); 3], Some(321)),
    ] {
        let node =
            |used| Arc::new(CountingNode(used, MemoryRegistry::default())) as Arc<dyn Registry>;
        let key = HashKey::new(*b"loremipsumdolors");
        let cluster = Cluster::of(storage, key, counted.into_iter().map(node).collect()).await;
        let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
        let client = SuiteClient::new(&registry, "team/app");
        let quotas = registry.get_quotas(&client.cx, &client.repository).await.unwrap();
        let found: Vec<_> = quotas.iter().map(|it| (it.limit_bytes, it.used_bytes)).collect();
        assert_eq!(found, [(Some(1000), expected)]);
    }
}
