//! Configuration files: the settings that result from valid ones, and the messages about others.

#![cfg(test)]

mod access_control;
mod azure;
mod cluster;
mod distribution;
mod environment;
mod examples;
mod hostile;
mod immutable_tags;
mod overload;
mod passwords;
mod pull_rules;
mod reading;
mod rule_faults;
mod rules;
mod schema;
mod sessions;
mod shared_sections;
mod stores;
mod users;
mod webhooks;
mod without_effect;
mod zot_keys;

use std::path::Path;

use zot_config::{Config, ConfigError, LoadedConfig};

/// Loads JSON that must be valid.
fn good(text: &str) -> LoadedConfig {
    Config::parse(Path::new("config.json"), text)
        .unwrap_or_else(|error| panic!("{error}\nin {text}"))
}

/// The problems of JSON, one a line.
fn problems(text: &str) -> Vec<String> {
    match Config::parse(Path::new("config.json"), text) {
        Ok(_) => Vec::new(),
        Err(error @ ConfigError::Invalid { .. }) => {
            error.problems().iter().map(ToString::to_string).collect()
        }
        Err(other) => panic!("{other}\nin {text}"),
    }
}

/// A configuration with `http` holding `section`.
fn http(section: &str) -> String {
    format!(r#"{{"storage": {{"rootDirectory": "/tmp/zot", "gc": false}}, "http": {section}}}"#)
}

/// A configuration with `storage` holding `section` beside a root directory.
fn storage(section: &str) -> String {
    format!(r#"{{"storage": {{"rootDirectory": "/tmp/zot", "gc": false, {section}}}}}"#)
}

/// A configuration with `extensions` holding `section`.
fn extensions(section: &str) -> String {
    format!(
        r#"{{"storage": {{"rootDirectory": "/tmp/zot", "gc": false}}, "extensions": {section}}}"#
    )
}
