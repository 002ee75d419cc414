//! The processes that store images, and what they do in the background.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use zot_cluster::{
    AuditedChange, BackgroundActivity, CacheTraffic, ClusterState, HeldBackTag, JobRun,
    LimitedSpace, Member, MemberState, MemberStorage, NodeId, RemovalForecast, ReplicationActivity,
    RepositoryPlacement, UpstreamActivity,
};
use zot_oci::RepositoryName;

/// The processes that store images.
#[derive(Debug, Default)]
pub struct StorageOverview {
    /// The state of the cluster, if there is one.
    pub status: Option<ClusterState>,
    /// The share of all repositories that each member has, in 1/1000.
    pub shares: BTreeMap<NodeId, u64>,
    /// The processes.
    pub processes: Vec<StorageProcess>,
    /// The owners of repositories, if there is a cluster.
    pub placement: Option<Arc<RepositoryPlacement>>,
    /// The repositories that only a lost member has.
    pub lost: BTreeMap<NodeId, Vec<RepositoryName>>,
}

/// A process that stores images.
#[derive(Debug)]
pub struct StorageProcess {
    /// The member of the cluster, if there is one.
    pub node: Option<NodeId>,
    /// Its work in the background, or the reason why that is unknown.
    pub activity: Result<BackgroundActivity, String>,
}

impl From<BackgroundActivity> for StorageOverview {
    /// Describes a registry in one process.
    fn from(activity: BackgroundActivity) -> Self {
        Self {
            processes: vec![StorageProcess { node: None, activity: Ok(activity) }],
            ..Self::default()
        }
    }
}

impl StorageOverview {
    /// Whether a member is lost that alone has some repositories.
    pub fn has_losses(&self) -> bool {
        self.placement.as_ref().is_some_and(|placement| {
            let view = placement.view();
            let is_down = |member: &Member| member.state == MemberState::Down;
            view.storage == MemberStorage::Local && view.members.iter().any(is_down)
        })
    }

    /// Notes which of these repositories only a lost member has.
    pub fn note_lost(&mut self, names: Vec<RepositoryName>) {
        let Some(placement) = self.placement.as_ref().filter(|_| self.has_losses()) else { return };
        for name in names {
            if let Some(owner) = placement.owner(&name)
                && owner.state == MemberState::Down
            {
                self.lost.entry(owner.id).or_default().push(name);
            }
        }
    }

    /// The space on disks and in quotas, each with the name of its member. A quota of shared storage
    /// is listed once, and has no member.
    pub(crate) fn spaces(&self) -> Vec<(String, LimitedSpace)> {
        let is_local = self
            .placement
            .as_ref()
            .is_some_and(|placement| placement.view().storage == MemberStorage::Local);
        let (mut shared, mut spaces) = (BTreeSet::new(), Vec::new());
        for (node, activity) in self.activities() {
            for space in &activity.spaces {
                if is_local || !space.is_quota {
                    spaces.push((self.name_of(node), space.clone()));
                } else if shared.insert(&space.name) {
                    spaces.push((String::new(), space.clone()));
                }
            }
        }
        spaces.sort_by_key(|(_, space)| space.is_quota);
        spaces
    }

    fn activities(&self) -> impl Iterator<Item = (Option<NodeId>, &BackgroundActivity)> {
        self.processes
            .iter()
            .filter_map(|process| Some((process.node, process.activity.as_ref().ok()?)))
    }

    pub(crate) fn name_of(&self, node: Option<NodeId>) -> String {
        node.zip(self.status.as_ref())
            .map(|(node, status)| status.view.name_of(node))
            .unwrap_or_default()
    }

    /// The last run of each job anywhere, sorted by name. A failure goes before a success on
    /// another node.
    pub(crate) fn jobs(&self) -> Vec<(Option<NodeId>, JobRun)> {
        let mut jobs: BTreeMap<&str, (Option<NodeId>, JobRun)> = BTreeMap::new();
        let weight = |run: &JobRun| (run.has_failed, run.ended_unix_ms);
        // A process that started again has forgotten its runs, but the cluster has not.
        let kept = self.status.iter().flat_map(|status| &status.jobs).map(|job| {
            let result = job.last_result.clone().unwrap_or_default();
            let ended_unix_ms = job.last_run_unix_ms.unwrap_or_default();
            (
                job.holder,
                JobRun {
                    name: job.name.clone(),
                    ended_unix_ms,
                    has_failed: result == "failed",
                    result,
                    ..JobRun::default()
                },
            )
        });
        let kept: Vec<_> = kept.collect();
        let reported = self
            .activities()
            .flat_map(|(node, activity)| activity.jobs.iter().map(move |run| (node, run)));
        for (node, run) in reported.chain(kept.iter().map(|(node, run)| (*node, run))) {
            let known = jobs.entry(&run.name).or_insert_with(|| (node, run.clone()));
            if weight(run) > weight(&known.1) {
                *known = (node, run.clone());
            }
        }
        jobs.into_values().collect()
    }

    pub(crate) fn forecast(&self) -> Option<RemovalForecast> {
        let mut forecasts = self.activities().filter_map(|(_, activity)| activity.forecast.clone());
        let mut all = forecasts.next()?;
        forecasts.for_each(|forecast| all.join(forecast));
        all.is_whole &= self.processes.iter().all(|process| process.activity.is_ok());
        Some(all)
    }

    /// Recent entries in the audit logs of gateways. Several nodes may know the same one.
    pub fn changes(&self) -> Vec<AuditedChange> {
        self.activities().flat_map(|(_, activity)| activity.changes.iter().cloned()).collect()
    }

    /// The upstream images in cooldown, by name, and whether there may be more.
    pub(crate) fn held_back(&self) -> (Vec<&HeldBackTag>, bool) {
        let mut held: Vec<&HeldBackTag> =
            self.activities().flat_map(|(_, activity)| &activity.held_back).collect();
        held.sort_by_key(|&held| (&held.repository, &held.tag));
        held.dedup_by_key(|held| (held.repository.clone(), held.tag.clone()));
        (held, self.activities().any(|(_, activity)| activity.is_held_back_cut))
    }

    /// The cached tags that their upstream no longer has, by name.
    pub(crate) fn deleted_upstream(&self) -> Vec<&String> {
        let mut tags: Vec<&String> =
            self.activities().flat_map(|(_, activity)| &activity.deleted_upstream).collect();
        tags.sort();
        tags.dedup();
        tags
    }

    /// The traffic of each upstream, on all nodes together.
    pub(crate) fn traffic(&self) -> Vec<CacheTraffic> {
        let mut sums: BTreeMap<&str, CacheTraffic> = BTreeMap::new();
        for traffic in self.activities().flat_map(|(_, activity)| &activity.traffic) {
            let sum = sums.entry(&traffic.name).or_default();
            sum.name.clone_from(&traffic.name);
            sum.upstream_requests += traffic.upstream_requests;
            sum.upstream_bytes += traffic.upstream_bytes;
            sum.served_requests += traffic.served_requests;
            sum.served_bytes += traffic.served_bytes;
        }
        sums.into_values().collect()
    }

    /// The sync status of each upstream. Every node syncs its own repositories.
    pub(crate) fn upstreams(&self) -> Vec<UpstreamActivity> {
        let mut upstreams: BTreeMap<&str, UpstreamActivity> = BTreeMap::new();
        for upstream in self.activities().flat_map(|(_, activity)| &activity.upstreams) {
            let sum = upstreams.entry(&upstream.name).or_insert_with(|| UpstreamActivity {
                name: upstream.name.clone(),
                ..Default::default()
            });
            // Each node knows all repositories, and copies those that it owns.
            sum.repositories = sum.repositories.max(upstream.repositories);
            sum.running += upstream.running;
            sum.failed += upstream.failed;
            sum.bytes += upstream.bytes;
            sum.next_unix_ms = sum.next_unix_ms.into_iter().chain(upstream.next_unix_ms).min();
            sum.requests_left = sum.requests_left.into_iter().chain(upstream.requests_left).min();
            if sum.failure.is_empty() {
                sum.failure.clone_from(&upstream.failure);
            }
        }
        upstreams.into_values().collect()
    }

    /// The sites and targets of replication. Each process replicates its own repositories.
    pub(crate) fn replication(&self) -> Vec<ReplicationActivity> {
        let mut sites: BTreeMap<&str, ReplicationActivity> = BTreeMap::new();
        for site in self.activities().flat_map(|(_, activity)| &activity.replication) {
            let Some(sum) = sites.get_mut(site.name.as_str()) else {
                sites.insert(&site.name, site.clone());
                continue;
            };
            let since = [sum.waiting_since_unix_ms, site.waiting_since_unix_ms];
            sum.waiting_since_unix_ms = since.into_iter().filter(|it| *it > 0).min().unwrap_or(0);
            sum.waiting += site.waiting;
            sum.conflicts += site.conflicts;
            sum.compared_unix_ms = sum.compared_unix_ms.min(site.compared_unix_ms);
            for (text, other) in
                [(&mut sum.failure, &site.failure), (&mut sum.last_conflict, &site.last_conflict)]
            {
                if text.is_empty() {
                    text.clone_from(other);
                }
            }
        }
        sites.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use zot_cluster::{ClusterView, JobStatus};

    use super::*;

    fn run(name: &str, ended_unix_ms: u64, has_failed: bool) -> JobRun {
        JobRun { name: name.to_owned(), ended_unix_ms, has_failed, ..JobRun::default() }
    }

    #[test]
    fn a_failure_anywhere_is_shown_before_a_later_success_and_what_a_process_forgot_comes_from_the_cluster()
     {
        let member = |id| Member {
            id: NodeId(id),
            name: format!("n{id}"),
            address: String::new(),
            state: MemberState::Up,
        };
        let view = ClusterView {
            cluster: None,
            number: 1,
            storage: MemberStorage::Shared,
            members: vec![member(1), member(2)],
        };
        let kept = JobStatus {
            name: "trim".to_owned(),
            holder: Some(NodeId(2)),
            epoch: 1,
            last_run_unix_ms: Some(7),
            last_result: None,
        };
        let status = Some(ClusterState {
            node: NodeId(1),
            leader: None,
            term: 1,
            view,
            jobs: vec![kept],
            version: None,
        });
        let process = |id, jobs| StorageProcess {
            node: Some(NodeId(id)),
            activity: Ok(BackgroundActivity { jobs, ..BackgroundActivity::default() }),
        };
        let processes = vec![
            process(1, vec![run("scrub", 9, false), run("sweep", 3, false)]),
            process(2, vec![run("scrub", 1, true), run("sweep", 4, false)]),
        ];
        let overview = StorageOverview { status, processes, ..StorageOverview::default() };
        let shown: Vec<_> = overview
            .jobs()
            .into_iter()
            .map(|(node, run)| (run.name, overview.name_of(node), run.ended_unix_ms))
            .collect();
        let expected = [("scrub", "n2", 1), ("sweep", "n2", 4), ("trim", "n2", 7)];
        assert_eq!(
            shown,
            expected.map(|(name, node, ended)| (name.to_owned(), node.to_owned(), ended))
        );
    }
}
