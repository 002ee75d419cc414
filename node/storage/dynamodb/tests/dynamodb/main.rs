//! Tests of the tables with Amazon's local DynamoDB: the contract, and failed calls.

#![cfg(test)]

mod contract;
mod faults;
mod model;
mod proxy;
mod rows;
mod tables;

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::OnceCell;
use zot_config::storage::DynamoDb as Config;
use zot_dynamodb::{AccessKeys, DynamoMetadata, DynamoOptions};
use zot_ports::metadata::{CommitOutcome, MetadataStore, RowCondition, RowKey, Transaction};
use zot_services::{DynamoDb, wait::PATIENCE};

/// The server that most tests share.
static SERVER: OnceCell<DynamoDb> = OnceCell::const_new();

async fn server() -> &'static DynamoDb {
    SERVER.get_or_init(DynamoDb::start_in_memory).await
}

/// Returns a configuration with a separate table for each kind of row, for one test.
fn tables(endpoint: &str) -> Config {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let name = |table: &str| Some(format!("test{number}.{table}"));
    Config {
        endpoint: Some(endpoint.to_owned()),
        region: Some("us-east-1".to_owned()),
        cache_table: name("blobs"),
        repository_table: name("repositories"),
        manifest_table: name("manifests"),
        repository_blobs_table: name("links"),
        user_table: name("users"),
        version_table: name("version"),
        ..Config::default()
    }
}

/// Returns a configuration with one table for everything, which is created faster.
fn one_table(endpoint: &str) -> Config {
    let Config { cache_table: name, .. } = tables(endpoint);
    let of = |name: &Option<String>| name.clone();
    Config {
        repository_table: of(&name),
        manifest_table: of(&name),
        repository_blobs_table: of(&name),
        user_table: of(&name),
        version_table: of(&name),
        cache_table: name,
        ..tables(endpoint)
    }
}

/// Returns options with long timeouts, so that only calls without any response are retried, even on
/// a slow machine. The timeout of a call includes its wait behind the calls of other clients.
fn options() -> DynamoOptions {
    DynamoOptions {
        keys: Some(AccessKeys::new("id", "secret")),
        connect_timeout: PATIENCE,
        attempt_timeout: PATIENCE,
        call_timeout: 2 * PATIENCE,
        ..DynamoOptions::default()
    }
}

async fn open(config: &Config) -> DynamoMetadata {
    DynamoMetadata::open(config, options()).await.unwrap()
}

fn tag(repository: &str, tag: &str) -> RowKey {
    RowKey::Tag(repository.parse().unwrap(), tag.parse().unwrap())
}

async fn put(
    store: &dyn MetadataStore,
    key: RowKey,
    expect: RowCondition,
    value: impl Into<bytes::Bytes>,
) -> zot_ports::Result<CommitOutcome> {
    let mut transaction = Transaction::new();
    transaction.put(key, expect, value);
    store.commit(transaction).await
}

async fn version(store: &dyn MetadataStore, key: &RowKey) -> u64 {
    store.get(key).await.unwrap().unwrap().version
}

/// Returns an error with all its causes.
fn error_chain(error: &dyn std::error::Error) -> String {
    let source = error.source().map(|source| format!(": {}", error_chain(source)));
    format!("{error}{}", source.unwrap_or_default())
}
