//! Combines the status reports of several nodes into one of the cluster.

use std::collections::BTreeMap;

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use zot_cluster::MemberStorage;

use crate::{
    operations::AdminOperation,
    records::{CopiedRepository, PeerStatus, ReplicationLine, RepositoryStatus},
};

/// Combines the items of all nodes.
pub type ResultMerger = fn(Vec<Value>, MemberStorage) -> serde_json::Result<Vec<Value>>;

impl AdminOperation {
    /// Returns what combines the results of several nodes, unless they only add up.
    pub fn merger(&self) -> Option<ResultMerger> {
        match self {
            Self::ListCopies => Some(|items, _| typed(items, merge_sync)),
            Self::ShowReplication => {
                Some(|items, storage| typed(items, |lines| merge_replication(lines, storage)))
            }
            _ => None,
        }
    }
}

/// Returns the repository that an item of a result names, if it names one.
pub fn repository_of(item: &Value) -> Option<&str> {
    item["repository"].as_str().or(item["imageName"].as_str())
}

fn typed<T: Serialize + DeserializeOwned>(
    items: Vec<Value>,
    merge: impl FnOnce(Vec<T>) -> Vec<T>,
) -> serde_json::Result<Vec<Value>> {
    merge(serde_json::from_value(items.into())?).iter().map(serde_json::to_value).collect()
}

fn merge_sync(entries: Vec<CopiedRepository>) -> Vec<CopiedRepository> {
    let mut upstreams = BTreeMap::<String, Vec<CopiedRepository>>::new();
    for entry in entries {
        upstreams.entry(entry.upstream.clone()).or_default().push(entry);
    }
    upstreams.into_values().flat_map(merge_upstream).collect()
}

fn merge_upstream(mut entries: Vec<CopiedRepository>) -> Vec<CopiedRepository> {
    let waiting = entries.iter_mut().flat_map(|entry| entry.waiting.drain(..)).collect();
    let deleted = entries.iter_mut().flat_map(|entry| entry.deleted_upstream.drain(..)).collect();
    let requests_left = entries.iter().filter_map(|entry| entry.requests_left).min();
    // A node without a scheduled repository only names the upstream.
    let is_scheduled = |entry: &CopiedRepository| entry.next_unix_ms.is_some();
    if entries.iter().any(is_scheduled) {
        entries.retain(is_scheduled);
    }
    // Of several entries for one repository, a failure goes first, and then the last sync.
    entries.sort_by_key(|entry| {
        (entry.repository.clone(), entry.failure.is_none(), std::cmp::Reverse(entry.copied_unix_ms))
    });
    entries.dedup_by(|one, other| one.repository == other.repository);
    for entry in &mut entries {
        entry.requests_left = entry.requests_left.and(requests_left);
    }
    if let Some(first) = entries.first_mut() {
        first.waiting = waiting;
        first.deleted_upstream = deleted;
    }
    entries
}

fn merge_replication(lines: Vec<ReplicationLine>, storage: MemberStorage) -> Vec<ReplicationLine> {
    let mut sites: Vec<PeerStatus> = Vec::new();
    let mut repositories = BTreeMap::<(String, String), RepositoryStatus>::new();
    for line in lines {
        match line {
            ReplicationLine::Site(site) => {
                match sites.iter_mut().find(|known| known.name == site.name) {
                    Some(known) => merge_site(known, site, storage),
                    None => sites.push(site),
                }
            }
            ReplicationLine::Repository { site, status } => {
                let known = repositories.entry((site, status.name.clone())).or_default();
                *known = merge_repository(known, status);
            }
        }
    }
    let mut merged = Vec::new();
    for site in sites {
        let name = site.name.clone();
        merged.push(ReplicationLine::Site(site));
        for (_, status) in repositories.iter().filter(|((site, _), _)| *site == name) {
            merged.push(ReplicationLine::Repository { site: name.clone(), status: status.clone() });
        }
    }
    merged
}

fn merge_site(known: &mut PeerStatus, other: PeerStatus, storage: MemberStorage) {
    match storage {
        // All nodes count the same queue and the same repositories.
        MemberStorage::Shared => {
            known.waiting = known.waiting.max(other.waiting);
            known.matching_repositories =
                known.matching_repositories.max(other.matching_repositories);
        }
        // Each node counts the other site's repositories too, so the numbers do not add up.
        MemberStorage::Local => {
            known.waiting += other.waiting;
            known.matching_repositories = None;
        }
    }
    known.waiting_since_unix_ms = earlier(known.waiting_since_unix_ms, other.waiting_since_unix_ms);
    known.compared_unix_ms = known.compared_unix_ms.min(other.compared_unix_ms);
    known.conflicts += other.conflicts;
    known.failure = known.failure.take().or(other.failure);
    known.warning = known.warning.take().and(other.warning);
    known.last_conflict = known.last_conflict.take().or(other.last_conflict);
    known.clock_ahead_ms = known.clock_ahead_ms.or(other.clock_ahead_ms);
}

fn merge_repository(known: &RepositoryStatus, other: RepositoryStatus) -> RepositoryStatus {
    RepositoryStatus {
        name: other.name,
        waiting: known.waiting.max(other.waiting),
        waiting_since_unix_ms: earlier(known.waiting_since_unix_ms, other.waiting_since_unix_ms),
        sent_unix_ms: known.sent_unix_ms.max(other.sent_unix_ms),
        received_unix_ms: known.received_unix_ms.max(other.received_unix_ms),
        failure: other.failure.or_else(|| known.failure.clone()),
    }
}

fn earlier(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}
