//! A node's background work, on the wire.

use zot_cluster::{
    AppliedPolicy, AuditedChange, BackgroundActivity, HeldBackTag, JobRun, LimitedSpace,
    RemovalForecast, ReplicationActivity, RepositoryRemovals, UpstreamActivity,
};

use crate::v1;

impl From<BackgroundActivity> for v1::NodeActivity {
    fn from(activity: BackgroundActivity) -> Self {
        let BackgroundActivity {
            jobs,
            forecast,
            upstreams,
            held_back,
            is_held_back_cut,
            spaces,
            changes,
            replication,
        } = activity;
        Self {
            jobs: jobs.into_iter().map(Into::into).collect(),
            forecast: forecast.map(Into::into),
            upstreams: upstreams.into_iter().map(Into::into).collect(),
            held_back: held_back.into_iter().map(Into::into).collect(),
            is_held_back_cut,
            spaces: spaces.into_iter().map(Into::into).collect(),
            changes: changes.into_iter().map(Into::into).collect(),
            replication: replication.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::NodeActivity> for BackgroundActivity {
    fn from(wire: v1::NodeActivity) -> Self {
        let v1::NodeActivity {
            jobs,
            forecast,
            upstreams,
            held_back,
            is_held_back_cut,
            spaces,
            changes,
            replication,
        } = wire;
        Self {
            jobs: jobs.into_iter().map(Into::into).collect(),
            forecast: forecast.map(Into::into),
            upstreams: upstreams.into_iter().map(Into::into).collect(),
            held_back: held_back.into_iter().map(Into::into).collect(),
            is_held_back_cut,
            spaces: spaces.into_iter().map(Into::into).collect(),
            changes: changes.into_iter().map(Into::into).collect(),
            replication: replication.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<RemovalForecast> for v1::Forecast {
    fn from(forecast: RemovalForecast) -> Self {
        let RemovalForecast {
            made_unix_ms,
            is_whole,
            is_dry_run,
            all,
            largest,
            next_run_unix_ms,
            policies,
        } = forecast;
        Self {
            made_unix_ms,
            is_whole,
            is_dry_run,
            all: Some(all.into()),
            largest: largest.into_iter().map(Into::into).collect(),
            next_run_unix_ms,
            policies: policies.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::Forecast> for RemovalForecast {
    fn from(wire: v1::Forecast) -> Self {
        let v1::Forecast {
            made_unix_ms,
            is_whole,
            is_dry_run,
            all,
            largest,
            next_run_unix_ms,
            policies,
        } = wire;
        let all = all.map(Into::into).unwrap_or_default();
        Self {
            made_unix_ms,
            is_whole,
            is_dry_run,
            all,
            largest: largest.into_iter().map(Into::into).collect(),
            next_run_unix_ms,
            policies: policies.into_iter().map(Into::into).collect(),
        }
    }
}

/// Implements both directions for types whose fields are the same on the wire.
macro_rules! same_fields {
    ($($type:ident is $wire:ident { $($field:ident),* })*) => {
        $(
            impl From<$type> for v1::$wire {
                fn from($type { $($field),* }: $type) -> Self {
                    Self { $($field),* }
                }
            }

            impl From<v1::$wire> for $type {
                fn from(v1::$wire { $($field),* }: v1::$wire) -> Self {
                    Self { $($field),* }
                }
            }
        )*
    };
}

same_fields! {
    AppliedPolicy is AppliedPolicy { repositories, rules, matching, kept, removed }
    AuditedChange is AuditedChange { time, request, user, action, object, status }
    HeldBackTag is HeldBackTag { repository, tag, digest, until_unix_ms }
    JobRun is JobRun { name, is_running, ended_unix_ms, took_ms, result, has_failed, failing_since_unix_ms, next_unix_ms }
    LimitedSpace is LimitedSpace { name, is_quota, used, limit }
    ReplicationActivity is ReplicationActivity { name, direction, waiting, waiting_since_unix_ms, compared_unix_ms, conflicts, last_conflict, failure }
    RepositoryRemovals is Removals { repository, tags, content, bytes, named, held_until_unix_ms }
    UpstreamActivity is UpstreamActivity { name, repositories, running, failed, failure, bytes, next_unix_ms, requests_left }
}
