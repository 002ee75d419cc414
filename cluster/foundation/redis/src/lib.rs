//! A connection to Redis: one server, sentinels or a cluster, with or without TLS.
//!
//! [`RedisConnection::open`] does not use the network. The first command connects, and so does the
//! first one after a failure. Every command has a timeout, and is sent again if the connection
//! breaks, so commands must have the same effect when they run twice.
//!
//! Redis may lose acknowledged writes when a replica takes over or the server restarts empty. Store
//! only data that may be lost or that something else can restore.
//!
//! `key.rs` defines all keys.

mod connection;
mod dialer;
mod error;
mod key;
mod limits;
mod link;
mod login;
mod rate;
mod scan;
mod script;
mod versioned;

pub use connection::RedisConnection;
pub use error::{RedisCommandError, RedisOpenError, Result};
pub use key::{DEFAULT_KEY_PREFIX, RedisKey, RedisKeyGroup};
pub use login::check_login;
pub use script::LuaScript;
pub use versioned::VersionedValue;
