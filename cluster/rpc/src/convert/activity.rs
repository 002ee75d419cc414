//! A node's background work, on the wire.

use zot_cluster::{
    AppliedPolicy, AuditedChange, BackgroundActivity, CacheTraffic, HeldBackTag, JobRun,
    LimitedSpace, RemovalForecast, ReplicationActivity, RepositoryRemovals, UpstreamActivity,
};
use zot_proto::v1;

/// A type that converts to its message and back without failure.
pub(crate) trait WireForm {
    type Message;

    fn into_message(self) -> Self::Message;

    fn from_message(message: Self::Message) -> Self;
}

impl<T: WireForm> WireForm for Vec<T> {
    type Message = Vec<T::Message>;

    fn into_message(self) -> Self::Message {
        self.into_iter().map(T::into_message).collect()
    }

    fn from_message(messages: Self::Message) -> Self {
        messages.into_iter().map(T::from_message).collect()
    }
}

impl<T: WireForm> WireForm for Option<T> {
    type Message = Option<T::Message>;

    fn into_message(self) -> Self::Message {
        self.map(T::into_message)
    }

    fn from_message(message: Self::Message) -> Self {
        message.map(T::from_message)
    }
}

impl WireForm for RemovalForecast {
    type Message = v1::Forecast;

    fn into_message(self) -> v1::Forecast {
        let Self { made_unix_ms, is_whole, is_dry_run, all, largest, next_run_unix_ms, policies } =
            self;
        let (all, largest) = (Some(all.into_message()), largest.into_message());
        let policies = policies.into_message();
        v1::Forecast {
            made_unix_ms,
            is_whole,
            is_dry_run,
            all,
            largest,
            next_run_unix_ms,
            policies,
        }
    }

    fn from_message(message: v1::Forecast) -> Self {
        Self {
            made_unix_ms: message.made_unix_ms,
            is_whole: message.is_whole,
            is_dry_run: message.is_dry_run,
            all: message.all.map(WireForm::from_message).unwrap_or_default(),
            largest: WireForm::from_message(message.largest),
            next_run_unix_ms: message.next_run_unix_ms,
            policies: WireForm::from_message(message.policies),
        }
    }
}

/// Implements [`WireForm`] for types whose fields have the same names on the wire. The fields after
/// a semicolon are messages themselves.
macro_rules! same_fields {
    ($($type:ident is $wire:ident { $($field:ident),* $(; $($nested:ident),*)? })*) => {$(
        impl WireForm for $type {
            type Message = v1::$wire;

            fn into_message(self) -> v1::$wire {
                let Self { $($field,)* $($($nested,)*)? } = self;
                v1::$wire { $($field,)* $($($nested: $nested.into_message(),)*)? }
            }

            fn from_message(message: v1::$wire) -> Self {
                let v1::$wire { $($field,)* $($($nested,)*)? } = message;
                Self { $($field,)* $($($nested: WireForm::from_message($nested),)*)? }
            }
        }
    )*};
}

same_fields! {
    AppliedPolicy is AppliedPolicy { repositories, rules, matching, kept, removed }
    AuditedChange is AuditedChange { time, request, user, action, object, status }
    BackgroundActivity is NodeActivity { is_held_back_cut, deleted_upstream; jobs, forecast, upstreams, held_back, traffic, spaces, changes, replication }
    CacheTraffic is CacheTraffic { name, upstream_requests, upstream_bytes, served_requests, served_bytes }
    HeldBackTag is HeldBackTag { repository, tag, digest, until_unix_ms, is_frozen }
    JobRun is JobRun { name, is_running, ended_unix_ms, took_ms, result, has_failed, failing_since_unix_ms, next_unix_ms }
    LimitedSpace is LimitedSpace { name, is_quota, used, limit }
    ReplicationActivity is ReplicationActivity { name, direction, waiting, waiting_since_unix_ms, compared_unix_ms, conflicts, last_conflict, failure }
    RepositoryRemovals is Removals { repository, tags, content, bytes, named, held_until_unix_ms }
    UpstreamActivity is UpstreamActivity { name, repositories, running, failed, failure, bytes, next_unix_ms, requests_left }
}
