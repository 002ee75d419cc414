//! The table of checks, and the limits from which a measurement is a finding.

use std::{error::Error, ops::Range, time::Duration};

use tokio::time::timeout;
use zot_cluster::{JobRun, LimitedSpace};
use zot_runtime::telemetry::chain;
use zot_timing::readable;

use crate::records::{FindingSeverity, HealthFinding};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// How long Redis may take to respond.
const PINGED_WITHIN: Duration = Duration::from_secs(2);

/// A kind of finding, with its consequence and the next step.
#[derive(Debug, Clone, Copy)]
pub struct HealthCheck {
    id: &'static str,
    consequence: &'static str,
    next_step: &'static str,
}

macro_rules! checks {
    ($($name:ident $id:literal, $consequence:literal, $next_step:literal;)*) => {
        impl HealthCheck {$(
            #[doc = concat!("The check `", $id, "`.")]
            pub const $name: Self =
                Self { id: $id, consequence: $consequence, next_step: $next_step };
        )*}
    };
}

checks! {
    UNCHECKED "unchecked",
        "it is unknown whether the registry is healthy",
        "correct that, or run `zot doctor` the other way: with `--registry URL`, or with the file on a host of the registry";
    CONFIG "config",
        "an invalid file keeps processes from starting, and a setting with a warning may not do what you expect",
        "correct the file, and check it with `zot verify`";
    RELOAD "reload",
        "the old settings stay in use, also the permissions that the file revokes",
        "correct the file. Check that it is complete before a restart, which applies it as it is";
    RESTART "restart",
        "the process does not run with all settings of its file",
        "restart it";
    DIFFERENT_CONFIG "different-config",
        "a request's result depends on the process that serves it, and with shared storage retention pauses where the rules differ",
        "give all processes the same file";
    VERSION "version",
        "some features need a complete upgrade",
        "finish the upgrade";
    CLOCK "clock",
        "tokens, retention and the order of changes depend on the time",
        "synchronize the clocks with NTP";
    CERTIFICATE "certificate",
        "new connections fail once it has expired",
        "replace its files, which needs no restart";
    DISK "disk",
        "pushes fail when it is full",
        "enlarge the disk, or free space: `zot gc plan` shows what can go";
    DIRECTORY "directory",
        "pushes and other work that needs it fail",
        "give it to the registry's user, and check that its disk is not mounted read-only";
    QUOTA "quota",
        "pushes are refused when it is full",
        "delete images, or raise the quota";
    NODE "node",
        "the cluster has one node less, and with local storage its repositories are unavailable",
        "if it does not come back, read its log, and start or replace it";
    GATEWAY "gateway",
        "it could not be examined, and clients need at least one gateway",
        "unless it was stopped on purpose, read its log, and start it";
    QUORUM "quorum",
        "the members cannot change, and with shared storage a node that has seen no quorum refuses pushes",
        "start nodes until more than half are up and reach each other. The log of one that exits says why";
    STORE "store",
        "requests that need the store fail",
        "restore its disk, bucket or database. If the tables are gone, stop the registry and run `zot rebuild`";
    REDIS "redis",
        "browser logins may fail, uploads cannot move to another node, and each gateway counts rate limits alone",
        "start Redis, or correct its address and password: `zot verify` checks both";
    SECOND_WRITER "second-writer",
        "this registry deletes nothing and writes no image layouts meanwhile",
        "compare the buckets and database servers of both sides before you stop one";
    UNCONFIRMED_WRITER "unconfirmed-writer",
        "garbage collection waits",
        "if this lasts for more than a minute after a start, search the log for `heartbeats`";
    FOREIGN_START "foreign-start",
        "a copy of the registry may have added and deleted images",
        "nothing, if you restored an older backup of the database. Otherwise give the copy its own bucket, and run `zot scrub`";
    LOST_OBJECT "lost-object",
        "whatever deleted it may delete images too",
        "check the bucket's lifecycle rules, and run `zot scrub`";
    ROUTES "routes",
        "pushes to the repositories of the route get 503",
        "give all nodes the same `storage.subPaths`, and restart those that change";
    LOST_PROJECT "lost-project",
        "its repositories are closed, and exempt from retention",
        "restore a backup that has it, or create it again";
    RETENTION_HOLD "retention-hold",
        "nothing is removed from them until the hold ends",
        "run `zot retention plan`. Then correct the policy, or run `zot retention confirm`";
    SILENT_SOURCE "silent-source",
        "retention is paused in its repositories, and its new workloads are unknown",
        "check its reporter. If the source is gone for good, run `zot in-use remove-source NAME`";
    REVOKED_SOURCE "revoked-source",
        "retention may delete its images after the grace period, even if they still run",
        "grant `reportUse` again. If the source is gone for good, run `zot in-use remove-source NAME`";
    MISSING_IMAGE "missing-image",
        "the workloads may fail to start on another machine",
        "restore or push the images again, or deploy others: `zot in-use sources` lists them";
    RULE "rule",
        "it does not protect, keep or grant what its author meant",
        "correct it in the web UI, or with `zot apply`";
    UPSTREAM "upstream",
        "mirrored images go stale, and images that are not cached cannot be pulled",
        "check the upstream and its credentials: `zot sync status` has the details";
    REPLICATION "replication",
        "the sites may have different images",
        "check the site and its credentials: `zot replication status` has the details";
    WEBHOOK "webhook",
        "its events wait, and are dropped when its queue is full",
        "check the receiver with `zot webhook test` or `zot sink test`";
    JOB "job",
        "its work is left undone, and the job is retried",
        "correct the cause. The log has each failure";
    BACKUP "backup",
        "whatever was pushed or changed after the last backup cannot be restored",
        "run `zot backup CONFIG DIRECTORY` regularly";
}

impl HealthCheck {
    /// Returns a problem. The cause is a sentence without a full stop, with names in backticks.
    pub fn problem(self, subject: &str, cause: &str) -> HealthFinding {
        self.finding(true, subject, cause)
    }

    /// Returns a warning.
    pub fn warning(self, subject: &str, cause: &str) -> HealthFinding {
        self.finding(false, subject, cause)
    }

    pub(super) fn finding(self, is_problem: bool, subject: &str, cause: &str) -> HealthFinding {
        HealthFinding {
            check: self.id.to_owned(),
            severity: if is_problem { FindingSeverity::Problem } else { FindingSeverity::Warning },
            subject: subject.to_owned(),
            processes: Vec::new(),
            // Some errors have several lines.
            cause: cause.split_whitespace().collect::<Vec<_>>().join(" "),
            consequence: self.consequence.to_owned(),
            next_step: self.next_step.to_owned(),
        }
    }
}

impl HealthFinding {
    /// Judges the certificate of a setting. A short-lived one is due only in the last quarter of its
    /// life, because its issuer renews it before that.
    pub fn of_certificate(
        setting: &str,
        valid_unix_ms: &Range<u64>,
        now_unix_ms: u64,
    ) -> Option<Self> {
        let due_ms = (valid_unix_ms.end.saturating_sub(valid_unix_ms.start) / 4).min(14 * DAY_MS);
        let has_expired = valid_unix_ms.end <= now_unix_ms;
        let verb = if has_expired { "expired" } else { "expires" };
        let date = readable::date(valid_unix_ms.end);
        let cause = format!("the certificate of `{setting}` {verb} at {date}");
        (valid_unix_ms.end <= now_unix_ms + due_ms)
            .then(|| HealthCheck::CERTIFICATE.finding(has_expired, setting, &cause))
    }

    /// Judges `cluster.redis` by a ping.
    pub async fn of_redis(
        ping: impl Future<Output = Result<(), impl Error + 'static>>,
    ) -> Option<Self> {
        let reason = match timeout(PINGED_WITHIN, ping).await {
            Ok(pinged) => chain(&pinged.err()?).to_string(),
            Err(_) => format!("no response within {} s", PINGED_WITHIN.as_secs()),
        };
        let cause = format!("`cluster.redis` is unavailable: {reason}");
        Some(HealthCheck::REDIS.problem("cluster.redis", &cause))
    }

    /// Judges a disk or a quota. A full quota works as it should, so it is only a warning.
    pub fn of_space(space: &LimitedSpace) -> Option<Self> {
        let percent = u128::from(space.used?) * 100 / u128::from(space.limit.max(1));
        let (check, kind) = if space.is_quota {
            (HealthCheck::QUOTA, "quota")
        } else {
            (HealthCheck::DISK, "disk")
        };
        let cause = format!("the {kind} of `{}` is {percent} % full", space.name);
        (percent >= 90)
            .then(|| check.finding(percent >= 95 && !space.is_quota, &space.name, &cause))
    }

    /// Judges a job. One that has failed for less than an hour may only have met a restart.
    pub fn of_job(run: &JobRun, now_unix_ms: u64) -> Option<Self> {
        let is_lasting = now_unix_ms.saturating_sub(run.failing_since_unix_ms) > HOUR_MS;
        let since = readable::date(run.failing_since_unix_ms);
        let cause =
            format!("the job `{}` has been failing since {since}: {}", run.name, run.result);
        run.has_failed.then(|| HealthCheck::JOB.finding(is_lasting, &run.name, &cause))
    }

    /// Judges the age of the last backup.
    pub fn of_backup(last_unix_ms: Option<u64>, now_unix_ms: u64) -> Option<Self> {
        let cause = match last_unix_ms {
            None => "no backup is recorded".to_owned(),
            Some(last) if now_unix_ms.saturating_sub(last) <= 8 * DAY_MS => return None,
            Some(last) => format!("the last backup is from {}", readable::date(last)),
        };
        Some(HealthCheck::BACKUP.warning("", &cause))
    }
}
