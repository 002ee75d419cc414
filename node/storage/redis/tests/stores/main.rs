//! Tests of the stores with real Redis servers.

#![cfg(test)]

mod metadata;
mod sessions;

use zot_services::{Redis, skip::skip};

/// Returns whether Redis can run here. If not, reports that the test is skipped.
fn available(test: &str) -> bool {
    Redis::available()
        .inspect_err(|reason| skip(&format!("zot-redis-stores::{test}"), reason))
        .is_ok()
}
