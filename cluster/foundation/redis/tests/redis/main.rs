//! Tests of the connection with real servers: every Redis topology, and failures.

#![cfg(test)]

mod faults;
mod forms;

use std::time::Duration;

use zot_config::{Secret, redis::RedisConfig as Settings};
use zot_redis::{RedisConnection, RedisKeyGroup};

const UPLOADS: RedisKeyGroup<'_> = RedisKeyGroup::Uploads { store: "" };

/// Returns settings whose timeouts outlast the pauses of a busy machine. A URL may set others.
fn patient() -> Settings {
    let long = Some(Duration::from_secs(30));
    Settings { dial_timeout: long, read_timeout: long, ..Settings::default() }
}

fn settings(url: &str) -> Settings {
    Settings { url: Some(Secret::new(url)), ..patient() }
}

fn open(url: &str) -> RedisConnection {
    RedisConnection::open(&settings(url)).unwrap()
}
