//! Real servers for tests. Each has its own ports and ends with its test.
//!
//! `tests/install/run` installs them. A test that starts one must be ignored: see [`needs`].
#![expect(
    clippy::expect_used,
    clippy::panic,
    reason = "test support: a failure here is a failed test, and should say where it happened"
)]

mod authority;
mod aws_json;
pub mod azurite;
pub mod docker_registry;
pub mod dynamodb;
mod google_accounts;
pub mod google_storage;
pub mod guardian;
pub mod haproxy;
pub mod http_proxy;
pub mod instance_metadata;
pub mod ldap;
pub mod mock_target;
pub mod nats;
pub mod needs;
pub mod nginx;
pub mod oidc;
pub mod patroni;
pub mod port;
pub mod postgres;
pub mod process;
pub mod processes;
pub mod prometheus;
pub mod proxy;
pub mod random;
pub mod redis;
pub mod request;
pub mod s3;
pub mod secrets_manager;
pub mod sigstore;
pub mod stall;
pub mod token_service;
pub mod wait;
pub mod webhook;
pub mod wrong_clock;

pub use azurite::Azurite;
pub use docker_registry::DockerRegistry;
pub use dynamodb::DynamoDb;
pub use google_storage::GoogleStorage;
pub use haproxy::Haproxy;
pub use http_proxy::{HttpProxy, Mood};
pub use instance_metadata::InstanceMetadata;
pub use ldap::Ldap;
pub use mock_target::{MockTarget, TargetQuirk};
pub use nats::Nats;
pub use nginx::Nginx;
pub use oidc::OpenIdProvider;
pub use patroni::Patroni;
pub use postgres::{PgBouncer, Postgres};
pub use process::Process;
pub use processes::Processes;
pub use prometheus::Prometheus;
pub use proxy::{Fault, Proxy};
pub use random::SeededRandom;
pub use redis::{Redis, RedisCluster, RedisSentinels};
pub use s3::S3;
pub use secrets_manager::SecretsManager;
pub use sigstore::Sigstore;
pub use webhook::Webhook;
