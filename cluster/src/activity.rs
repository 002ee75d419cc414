//! The background work of a process, as administrators see it. Times are milliseconds since the
//! Unix epoch.

use std::collections::BTreeSet;

/// The work of a process in the background.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackgroundActivity {
    /// The jobs that ran since the process started, sorted by name.
    pub jobs: Vec<JobRun>,
    /// The content that is going to be removed; nothing while it is not known yet, and if the
    /// process removes nothing.
    pub forecast: Option<RemovalForecast>,
    /// The registries from which images are copied.
    pub upstreams: Vec<UpstreamActivity>,
    /// The new upstream images that wait, at most [`HELD_BACK_MAX`].
    pub held_back: Vec<HeldBackTag>,
    /// Whether more may wait.
    pub is_held_back_cut: bool,
    /// The cached tags that their upstream no longer has, at most [`HELD_BACK_MAX`].
    pub deleted_upstream: Vec<String>,
    /// The traffic from each upstream, and to the clients of its repositories.
    pub traffic: Vec<CacheTraffic>,
    /// The space on disks and in quotas.
    pub spaces: Vec<LimitedSpace>,
    /// The last changes in the audit logs of gateways, the last one first.
    pub changes: Vec<AuditedChange>,
    /// The sites and targets of replication.
    pub replication: Vec<ReplicationActivity>,
}

/// The replication with another site or a target, for the repositories of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicationActivity {
    /// The name of the site or target.
    pub name: String,
    /// `both`, `send` or `receive` for a site, and `target` for a target.
    pub direction: String,
    /// The changes that it has not taken yet.
    pub waiting: u64,
    /// When the first of them was made; zero if there is none.
    pub waiting_since_unix_ms: u64,
    /// When all repositories were last compared; zero if that has not happened since the start.
    pub compared_unix_ms: u64,
    /// Its changes since the start that replaced changes which it had not seen.
    pub conflicts: u64,
    /// The last of them in words; empty if there was none.
    pub last_conflict: String,
    /// The reason for a current failure; empty if nothing fails.
    pub failure: String,
}

/// A change, or a denied request, as the audit log of a gateway has it. Changes sort by time.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuditedChange {
    /// When it was logged, as the log has it.
    pub time: String,
    /// The identifier of the request.
    pub request: String,
    /// The user.
    pub user: String,
    /// The method of the request.
    pub action: String,
    /// Its path.
    pub object: String,
    /// The status of the response.
    pub status: u32,
}

/// Space that can become full: the disk of a directory, or the quota of some repositories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LimitedSpace {
    /// The directory, or the patterns of the repositories' names.
    pub name: String,
    /// Whether it is a quota, which all processes share, and not a disk.
    pub is_quota: bool,
    /// The bytes that are used; nothing as long as they have not been counted.
    pub used: Option<u64>,
    /// The most bytes.
    pub limit: u64,
}

/// The last run of a job.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobRun {
    /// The name of the job.
    pub name: String,
    /// Whether it runs now.
    pub is_running: bool,
    /// When the last run ended; zero if none has.
    pub ended_unix_ms: u64,
    /// How long it took, in milliseconds.
    pub took_ms: u64,
    /// A few words about the work, or the reason for the failure.
    pub result: String,
    /// Whether it failed.
    pub has_failed: bool,
    /// When the first of the failed runs ended; zero if the last one did not fail.
    pub failing_since_unix_ms: u64,
    /// When the next run begins; zero if that is not known.
    pub next_unix_ms: u64,
}

/// The content that garbage collection and retention are going to remove.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemovalForecast {
    /// When it was made.
    pub made_unix_ms: u64,
    /// Whether all repositories were examined. That can take too long.
    pub is_whole: bool,
    /// Whether nothing is removed, because `retention.dryRun` is set.
    pub is_dry_run: bool,
    /// The sum over all repositories, without a name.
    pub all: RepositoryRemovals,
    /// The repositories that lose most, the first one more than the others.
    pub largest: Vec<RepositoryRemovals>,
    /// When the next run begins; zero if that is not known.
    pub next_run_unix_ms: u64,
    /// The policies of `storage.retention`, in the order of the configuration.
    pub policies: Vec<AppliedPolicy>,
}

/// A policy of `storage.retention`, with its effect on the repositories that it is for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppliedPolicy {
    /// The patterns of their names.
    pub repositories: String,
    /// Its rules in words.
    pub rules: Vec<String>,
    /// The number of these repositories.
    pub matching: u64,
    /// Their tags that stay, as far as rules limit them.
    pub kept: u64,
    /// Their tags that go.
    pub removed: u64,
}

/// The content that a repository is going to lose.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepositoryRemovals {
    /// The repository.
    pub repository: String,
    /// Tags that no policy of `retention` keeps.
    pub tags: u64,
    /// Manifests and blobs that are no longer needed.
    pub content: u64,
    /// The bytes that become free.
    pub bytes: u64,
    /// The first of these tags.
    pub named: Vec<String>,
    /// The end of the time for which the tags stay all the same, because the rules may have a
    /// mistake; zero if they go with the next run.
    pub held_until_unix_ms: u64,
}

/// The copies of an upstream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UpstreamActivity {
    /// The registry.
    pub name: String,
    /// Repositories that are mirrored by scheduled sync.
    pub repositories: u64,
    /// Those that are being copied now.
    pub running: u64,
    /// Those whose last copy failed.
    pub failed: u64,
    /// Why one of them failed; empty if none did.
    pub failure: String,
    /// Bytes that were copied since the process started.
    pub bytes: u64,
    /// When the next copy begins; nothing without a schedule.
    pub next_unix_ms: Option<u64>,
    /// The requests that the registry still allows, if it says so.
    pub requests_left: Option<u64>,
}

/// A tag whose new image at an upstream waits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeldBackTag {
    /// The repository here.
    pub repository: String,
    /// The tag.
    pub tag: String,
    /// The new image.
    pub digest: String,
    /// When clients get it; nothing if time alone does not end the wait.
    pub until_unix_ms: Option<u64>,
    /// Whether the tag moves more often than its cooldown, so that no new image gets old enough.
    pub is_frozen: bool,
}

/// The traffic of an upstream's repositories since the process started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CacheTraffic {
    /// The upstream, or a pattern of hosts.
    pub name: String,
    /// Requests to the upstream.
    pub upstream_requests: u64,
    /// Bytes of manifests and blobs from the upstream.
    pub upstream_bytes: u64,
    /// Client requests that were served.
    pub served_requests: u64,
    /// Bytes of manifests and blobs to clients.
    pub served_bytes: u64,
}

/// The most images that wait which a node reports.
pub const HELD_BACK_MAX: usize = 50;

/// The most repositories in [`RemovalForecast::largest`].
pub const LARGEST_MAX: usize = 10;

/// The most changes that are reported and shown.
pub const CHANGES_MAX: usize = 20;

impl AuditedChange {
    /// Returns the last of these changes, the last one first. Several reports may have the same.
    pub fn last_of(changes: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let all: BTreeSet<Self> = changes.into_iter().collect();
        all.into_iter().rev().take(CHANGES_MAX).collect()
    }
}

impl RemovalForecast {
    /// Adds what a repository is going to lose.
    pub fn add(&mut self, removals: RepositoryRemovals) {
        if removals.tags + removals.content > 0 {
            self.all.absorb(&removals);
            self.rank(removals);
        }
    }

    /// Adds what another process is going to remove from its repositories.
    pub fn join(&mut self, other: Self) {
        self.all.absorb(&other.all);
        other.largest.into_iter().for_each(|removals| self.rank(removals));
        self.is_whole &= other.is_whole;
        self.is_dry_run &= other.is_dry_run;
        self.made_unix_ms = self.made_unix_ms.min(other.made_unix_ms);
        let runs = [self.next_run_unix_ms, other.next_run_unix_ms];
        self.next_run_unix_ms = runs.into_iter().filter(|run| *run > 0).min().unwrap_or_default();
        other.policies.into_iter().for_each(|policy| self.apply(policy));
    }

    /// Adds the effect of a policy. All processes have the same policies.
    pub fn apply(&mut self, policy: AppliedPolicy) {
        let is_same = |known: &&mut AppliedPolicy| {
            (&known.repositories, &known.rules) == (&policy.repositories, &policy.rules)
        };
        match self.policies.iter_mut().find(is_same) {
            Some(known) => {
                known.matching += policy.matching;
                known.kept += policy.kept;
                known.removed += policy.removed;
            }
            None => self.policies.push(policy),
        }
    }

    /// Puts a repository among the largest ones, if it belongs there.
    fn rank(&mut self, removals: RepositoryRemovals) {
        let place = self.largest.partition_point(|other| other.weight() >= removals.weight());
        self.largest.insert(place, removals);
        self.largest.truncate(LARGEST_MAX);
    }
}

impl RepositoryRemovals {
    fn weight(&self) -> (u64, u64) {
        (self.bytes, self.tags + self.content)
    }

    fn absorb(&mut self, other: &Self) {
        self.tags += other.tags;
        self.content += other.content;
        self.bytes += other.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecasts_of_several_processes_are_one_with_the_largest_repositories_of_all() {
        let forecast = |numbers: std::ops::Range<u64>| {
            let mut forecast = RemovalForecast { is_whole: true, ..RemovalForecast::default() };
            for bytes in numbers {
                forecast.add(RepositoryRemovals {
                    repository: format!("r{bytes}"),
                    content: bytes,
                    bytes,
                    ..RepositoryRemovals::default()
                });
                forecast.apply(AppliedPolicy { removed: bytes, ..AppliedPolicy::default() });
            }
            forecast
        };
        let mut all = forecast(0..8);
        all.join(forecast(8..16));
        assert_eq!((all.all.content, all.all.bytes), (120, 120));
        assert_eq!((all.policies.len(), all.policies[0].removed), (1, 120));
        let names: Vec<&str> =
            all.largest.iter().map(|removals| removals.repository.as_str()).collect();
        assert_eq!(names, ["r15", "r14", "r13", "r12", "r11", "r10", "r9", "r8", "r7", "r6"]);
        all.join(RemovalForecast::default());
        assert!(!all.is_whole, "one process did not look at everything");
    }

    #[test]
    fn the_last_changes_of_overlapping_reports_are_in_order() {
        let change = |second: usize| AuditedChange {
            time: format!("2026-12-23T05:15:{second:02}.000000000Z"),
            ..AuditedChange::default()
        };
        let reported = (0..30).chain(20..40).map(change);
        let expected: Vec<AuditedChange> = (20..40).rev().map(change).collect();
        assert_eq!(AuditedChange::last_of(reported), expected);
    }
}
