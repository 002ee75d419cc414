//! Metrics for garbage collection, repository sizes, and this node's view of the cluster.

use std::{collections::BTreeMap, time::Duration};

use zot_cluster::{NodeId, RepositoryPlacement};
use zot_consensus::{ClusterParticipation, Consensus};
use zot_maintenance::GarbageCollectionResult;
use zot_metrics::{AVERAGE, Counters, Gauges, Histograms};
use zot_oci::RepositoryName;

static RUNS: Counters<1> = Counters::new(
    "zot_gc_runs_total",
    "Garbage collection runs, by whether they failed.",
    ["error"],
);
static SECONDS: Histograms<0> =
    Histograms::new("zot_gc_duration_seconds", "Duration of garbage collection runs.", [], AVERAGE);
static DELETED: Counters<1> = Counters::new(
    "zot_gc_deleted_total",
    "Items that garbage collection removed, by type: tag, manifest, blob, upload.",
    ["type"],
);
static FREED: Counters<0> =
    Counters::new("zot_gc_freed_bytes_total", "Bytes that garbage collection freed.", []);

static HELD: Gauges<1> = Gauges::new(
    "zot_retention_held_repositories",
    "Repositories in which retention is on hold because the policy may have a mistake, by store.",
    ["store"],
);

static SIZES: Gauges<1> = Gauges::new(
    "zot_repo_storage_bytes",
    "Size of a repository's blobs on the local disk. Shared blobs count in each repository.",
    ["repo"],
);

static VIEW: Gauges<0> = Gauges::new(
    "zot_cluster_view",
    "Number of the latest membership view that this node knows.",
    [],
);
static MEMBERS: Gauges<1> = Gauges::new(
    "zot_cluster_members",
    "Nodes of the cluster, by state: joining, up, draining, down.",
    ["state"],
);
static SHARE: Gauges<0> = Gauges::new(
    "zot_cluster_share_ratio",
    "Share of all repositories that this node owns, from 0 to 1.",
    [],
);
static LEADS: Gauges<0> = Gauges::new("zot_cluster_is_leader", "1 if this node is the leader.", []);
static HAS_LEADER: Gauges<0> = Gauges::new(
    "zot_cluster_has_leader",
    "1 if this node knows a leader. Without one, membership and job leases cannot change.",
    [],
);

/// Counts a run of garbage collection.
pub(crate) fn collected(took: Duration, removed: Option<(usize, GarbageCollectionResult)>) {
    RUNS.add([if removed.is_none() { "true" } else { "false" }], 1);
    SECONDS.observe([], took);
    let (tags, GarbageCollectionResult { manifests, blobs, bytes }) = removed.unwrap_or_default();
    for (kind, count) in [("tag", tags), ("manifest", manifests), ("blob", blobs)] {
        DELETED.add([kind], count as u64);
    }
    FREED.add([], bytes);
}

/// Sets the number of repositories whose run of retention is held, by the place of their store.
pub(crate) fn held(store: &str, repositories: usize) {
    HELD.set([store], repositories as f64);
}

/// Counts uploads that no client continued.
pub(crate) fn ended_uploads(count: usize) {
    DELETED.add(["upload"], count as u64);
}

/// Sets the sizes of the largest repositories, of which at most `most` get a series of their own.
/// They come sorted.
pub(crate) fn sizes(sizes: &[(RepositoryName, u64)], most: usize) {
    let (largest, others) = sizes.split_at(most.min(sizes.len()));
    // Removed repositories must not stay.
    SIZES.clear();
    largest.iter().for_each(|(name, size)| SIZES.set([name.as_str()], *size as f64));
    if !others.is_empty() {
        SIZES.set(["(others)"], others.iter().map(|(_, size)| *size as f64).sum());
    }
}

/// Sets what a new view of the cluster says.
pub(crate) fn placed(placement: &RepositoryPlacement, node: NodeId) {
    let view = placement.view();
    let mut members: BTreeMap<String, f64> =
        ["joining", "up", "draining", "down"].map(|state| (state.to_owned(), 0.0)).into();
    view.members
        .iter()
        .for_each(|member| *members.entry(member.state.to_string()).or_default() += 1.0);
    members.iter().for_each(|(state, count)| MEMBERS.set([state], *count));
    VIEW.set([], view.number as f64);
    SHARE.set([], placement.shares().get(&node).map_or(0.0, |share| *share as f64 / 1000.0));
}

/// Reads who leads the cluster before each response. A node that was removed needs no leader, and
/// does not say whether it has one.
pub(crate) fn follow_leader(consensus: Consensus) {
    zot_metrics::before_each_scrape(move || {
        let is_removed = *consensus.standing().borrow() == ClusterParticipation::Removed;
        let leader = consensus.known_leader().filter(|_| !is_removed);
        LEADS.set([], f64::from(leader == Some(consensus.id())));
        if is_removed {
            HAS_LEADER.clear();
        } else {
            HAS_LEADER.set([], f64::from(leader.is_some()));
        }
    });
}
