//! Metadata and upload sessions in Redis, for all processes of a cluster.
//!
//! `scripts.rs` reads and writes rows.

mod driver;
mod failure;
mod loss_detector;
mod metadata;
mod script_queue;
mod scripts;
mod sessions;
mod settings;

pub use driver::RedisDriver;
pub use metadata::RedisMetadata;
pub use sessions::RedisSessions;
