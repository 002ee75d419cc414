//! Reports the background work of this process to administrators.

use std::{path::Path, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::{Instant, timeout, timeout_at};
use zot_cluster::{
    BackgroundActivity, CacheTraffic, HELD_BACK_MAX, HeldBackTag, JobRun, LimitedSpace,
    UpstreamActivity,
};
use zot_macros::boxed;
use zot_metrics::DiskSpace;
use zot_oci::RepositoryName;
use zot_runtime::{schedule::JobRuns, tasks::spawn_blocking, telemetry::chain};
use zot_storage::QuotaUsage;
use zot_sync::{RegistryCopier, TrafficTotals};
use zot_timing::{milliseconds, unix_ms};

use crate::{StorageNode, retention::latest_forecast};

/// How long the web UI waits for the list of images that wait.
const LISTED_WITHIN: Duration = Duration::from_secs(1);
/// How long a store may take to respond to a probe.
const PROBED_WITHIN: Duration = Duration::from_secs(2);

impl StorageNode {
    /// Returns what this process does in the background.
    #[boxed]
    pub async fn activity(self: Arc<Self>) -> BackgroundActivity {
        let jobs =
            self.journal().runs().into_iter().map(|(name, runs)| job_run(name, runs)).collect();
        let upstreams =
            self.pull_through().copies().iter().map(|copying| upstream(copying)).collect();
        let traffic = self.pull_through().traffic().into_iter().map(traffic).collect();
        let (forecast, spaces, (held_back, is_held_back_cut), deleted_upstream) = tokio::join!(
            latest_forecast(&self),
            self.limited_spaces(),
            self.held_back(),
            self.deleted_upstream()
        );
        let changes = Vec::new();
        let replication = match self.replicator() {
            Some(replicator) => replicator.status().await.into_iter().map(Into::into).collect(),
            None => Vec::new(),
        };
        BackgroundActivity {
            jobs,
            upstreams,
            held_back,
            is_held_back_cut,
            deleted_upstream,
            traffic,
            forecast,
            spaces,
            changes,
            replication,
        }
    }

    /// Reads from each store, and returns the failures.
    pub(crate) async fn probe_stores(self: Arc<Self>) -> Vec<String> {
        let mut probes = Vec::new();
        for store in self.stores() {
            probes.push(async move {
                let failure = match timeout(PROBED_WITHIN, store.engine.content.probe()).await {
                    Ok(probed) => chain(&probed.err()?).to_string(),
                    Err(_) => format!("no response within {} s", PROBED_WITHIN.as_secs()),
                };
                Some(format!("{}: {failure}", store.location()))
            });
        }
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Returns the new upstream images that wait, and whether there may be more.
    async fn held_back(&self) -> (Vec<HeldBackTag>, bool) {
        let mut held = Vec::new();
        let mut is_cut = false;
        let owns = |name: &RepositoryName| self.owns(name);
        let end = Instant::now() + LISTED_WITHIN;
        for copying in self.pull_through().copies() {
            if !copying.has_cooldown() {
                continue;
            }
            match timeout_at(end, copying.held_tags(&owns)).await {
                Ok(Ok(tags)) => held.extend(tags),
                Ok(Err(_)) | Err(_) => is_cut = true,
            }
        }
        is_cut |= held.len() > HELD_BACK_MAX;
        let shown = held.into_iter().take(HELD_BACK_MAX).map(|held| HeldBackTag {
            repository: held.repository.to_string(),
            tag: held.tag.to_string(),
            digest: held.digest.to_string(),
            until_unix_ms: held.until_unix_ms,
            is_frozen: held.is_frozen,
        });
        (shown.collect(), is_cut)
    }

    /// Returns cached tags that clients got although their upstream no longer has them.
    async fn deleted_upstream(&self) -> Vec<String> {
        let owns = |name: &RepositoryName| self.owns(name);
        let end = Instant::now() + LISTED_WITHIN;
        let mut tags = Vec::new();
        for copying in self.pull_through().copies() {
            let listed = copying.deleted_upstream(&owns, HELD_BACK_MAX - tags.len());
            tags.extend(timeout_at(end, listed).await.unwrap_or_default());
        }
        tags
    }

    /// Returns the space on the disks of this process, and in quotas.
    pub(super) async fn limited_spaces(&self) -> Vec<LimitedSpace> {
        let disks = self.disks().to_vec();
        let measured = spawn_blocking(move || {
            disks.iter().filter_map(|directory| disk(directory)).collect::<Vec<_>>()
        });
        let mut spaces = measured.await.unwrap_or_default();
        for store in self.stores() {
            let quotas = store.engine.quotas.quota_usage().await;
            spaces.extend(quotas.into_iter().map(|QuotaUsage { quota: name, limit, used }| {
                LimitedSpace { name, is_quota: true, used, limit }
            }));
        }
        spaces
    }
}

/// Measures the disk of a directory, if that is possible.
fn disk(directory: &Path) -> Option<LimitedSpace> {
    let DiskSpace { free, size } = DiskSpace::of(directory).ok()?;
    Some(LimitedSpace {
        name: directory.display().to_string(),
        is_quota: false,
        used: Some(size.saturating_sub(free)),
        limit: size,
    })
}

pub(super) fn job_run(name: &str, runs: JobRuns) -> JobRun {
    let run = JobRun {
        name: name.to_owned(),
        is_running: runs.is_running,
        failing_since_unix_ms: runs.failing_since.map(unix_ms).unwrap_or_default(),
        next_unix_ms: runs.next.map(unix_ms).unwrap_or_default(),
        ..JobRun::default()
    };
    let Some(last) = runs.last else { return run };
    let has_failed = last.result.is_err();
    let result = last.result.unwrap_or_else(|failure| failure);
    JobRun {
        ended_unix_ms: unix_ms(last.at),
        took_ms: milliseconds(last.took),
        result,
        has_failed,
        ..run
    }
}

fn traffic(totals: TrafficTotals) -> CacheTraffic {
    let TrafficTotals { name, upstream_requests, upstream_bytes, served_requests, served_bytes } =
        totals;
    CacheTraffic { name, upstream_requests, upstream_bytes, served_requests, served_bytes }
}

pub(super) fn upstream(copying: &RegistryCopier) -> UpstreamActivity {
    let states = copying.states();
    let count = |is_counted: fn(&zot_sync::CopyState) -> bool| {
        states.iter().filter(|state| is_counted(state)).count() as u64
    };
    UpstreamActivity {
        name: copying.upstream().to_owned(),
        repositories: count(|state| state.repository.is_some()),
        running: count(|state| state.is_running),
        failed: count(|state| state.failure.is_some()),
        failure: states.iter().find_map(|state| state.failure.clone()).unwrap_or_default(),
        bytes: states.iter().map(|state| state.bytes).sum(),
        next_unix_ms: states.iter().map(|state| unix_ms(state.next_at)).min(),
        requests_left: copying.allowance().map(|allowance| allowance.left),
    }
}
