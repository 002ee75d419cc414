//! Tests of the tables with real servers: the contract, and failures of servers.

#![cfg(test)]

mod connections;
mod contract;
mod faults;
mod sessions;
mod tables;

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use tokio::sync::OnceCell;
use zot_config::{Secret, postgresql::PostgresConfig};
use zot_ports::metadata::{CommitOutcome, MetadataStore, RowCondition, RowKey, Transaction};
use zot_postgresql::{PostgresMetadata, PostgresOptions};
use zot_services::Postgres;

/// The server that most tests share.
static SERVER: OnceCell<Postgres> = OnceCell::const_new();

async fn server() -> &'static Postgres {
    SERVER.get_or_init(Postgres::start).await
}

/// Returns a configuration with a schema for one test.
fn schema(url: &str) -> PostgresConfig {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    PostgresConfig { schema: Some(format!("test{number}")), ..config(url) }
}

fn config(url: &str) -> PostgresConfig {
    PostgresConfig { url: Some(Secret::new(url)), ..PostgresConfig::default() }
}

/// Returns options with long timeouts, for machines under load.
fn patient() -> PostgresOptions {
    PostgresOptions {
        connect_timeout: Duration::from_secs(30),
        attempt_timeout: Duration::from_secs(30),
        call_timeout: Duration::from_secs(60),
    }
}

async fn open(config: &PostgresConfig) -> PostgresMetadata {
    PostgresMetadata::open(config, patient()).await.unwrap()
}

fn tag(tag: &str) -> RowKey {
    RowKey::Tag("app".parse().unwrap(), tag.parse().unwrap())
}

async fn put(
    store: &dyn MetadataStore,
    key: RowKey,
    expect: RowCondition,
    value: &'static str,
) -> zot_ports::Result<CommitOutcome> {
    let mut transaction = Transaction::new();
    transaction.put(key, expect, value);
    store.commit(transaction).await
}

/// Returns an error with all its causes.
fn error_chain(error: &dyn std::error::Error) -> String {
    let source = error.source().map(|source| format!(": {}", error_chain(source)));
    format!("{error}{}", source.unwrap_or_default())
}
