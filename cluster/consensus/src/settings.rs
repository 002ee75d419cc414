//! The openraft settings. Its own elections are disabled: see `election.rs`.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::{
    error::BoxError,
    options::{ConsensusOptions, ConsensusTimings},
};

/// Log entries that stay although a snapshot contains them, for followers that are slightly behind.
const KEPT_ENTRIES: u64 = 200;

/// The most entries in one message.
const MESSAGE_ENTRIES_MAX: u64 = 64;

/// Returns openraft's settings, or an error if the timings contradict each other.
pub(crate) fn config(options: &ConsensusOptions) -> Result<Config, BoxError> {
    let ConsensusTimings { heartbeat, leadership, operation, .. } = &options.timings;
    let millis = |duration: Duration| u64::try_from(duration.as_millis());
    let config = Config {
        cluster_name: "zot".to_owned(),
        heartbeat_interval: millis(*heartbeat)?,
        // How long a vote may take.
        election_timeout_min: millis(*leadership / 2)?,
        // How long after a heartbeat a follower rejects other candidates.
        election_timeout_max: millis(*leadership)?,
        install_snapshot_timeout: millis(*operation)?,
        max_payload_entries: MESSAGE_ENTRIES_MAX,
        replication_lag_threshold: options.snapshot_entries + KEPT_ENTRIES,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_entries),
        max_in_snapshot_log_to_keep: KEPT_ENTRIES,
        enable_elect: false,
        ..Config::default()
    };
    Ok(config.validate()?)
}
