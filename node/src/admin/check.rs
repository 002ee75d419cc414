//! Checks whether a node can be started on this host with a configuration.

use zot_config::{Config, ConfigProblem, KeyPath};
use zot_process::ConfigFindings;
use zot_runtime::telemetry::chain;

use crate::{events, plane, stores::disks};

/// The problems and warnings of a configuration, for a node on this host.
pub fn check(config: &Config) -> ConfigFindings {
    plane::check(config)
        .and(disks::check(config))
        .and(events::check(config))
        .and(upstreams(config))
        .and(zot_replication::check(config).into())
}

/// The registries of `extensions.sync` that would keep a node from starting.
fn upstreams(config: &Config) -> ConfigFindings {
    let unusable =
        config.extensions.sync.iter().filter(|sync| sync.enable).flat_map(zot_sync::unusable);
    let problem = |(index, error): (usize, zot_sync::InvalidUpstreamRegistry)| {
        let path = KeyPath::of("extensions.sync.registries").index(index);
        ConfigProblem { path, message: chain(&error).to_string() }
    };
    unusable.map(problem).collect::<Vec<_>>().into()
}
