//! Values with a revision. A write succeeds only if the stored revision is the one that the writer
//! has read.

use std::time::Duration;

use bytes::Bytes;
use redis::Cmd;

use crate::{
    connection::{RedisConnection, milliseconds},
    error::Result,
    key::RedisKey,
};

/// Writes if the stored revision is the expected one; empty stands for no value. A writer that got
/// no response repeats the same `call`, and learns the result of the first attempt. The server's
/// clock sets the time of writing.
const WRITE: &str = "
local held = redis.call('HMGET', KEYS[1], 'revision', 'call')
if held[2] == ARGV[4] then return 1 end
if (held[1] or '') ~= ARGV[1] then return 0 end
local now = redis.call('TIME')
redis.call('HSET', KEYS[1], 'revision', ARGV[2], 'value', ARGV[3], 'call', ARGV[4], 'written', now[1] .. string.format('%06d', now[2]))
redis.call('PEXPIRE', KEYS[1], ARGV[5])
return 1
";

/// Returns the age of a value in microseconds by the server's clock, or nothing if there is no
/// value.
const AGE: &str = "
local written = redis.call('HGET', KEYS[1], 'written')
if not written then return false end
local now = redis.call('TIME')
return string.format('%.0f', math.max(0, now[1] * 1000000 + now[2] - written))
";

/// A value with its revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedValue {
    /// The revision.
    pub revision: u64,
    /// The value.
    pub value: Bytes,
}

impl RedisConnection {
    /// Returns the value of a key, if there is one.
    pub async fn get_versioned(&self, key: &RedisKey) -> Result<Option<VersionedValue>> {
        let mut command = redis::cmd("HMGET");
        command.arg(key.as_str()).arg("revision").arg("value");
        let (revision, value): (Option<u64>, Option<Bytes>) =
            self.command("read a value", &command).await?;
        Ok(revision.zip(value).map(|(revision, value)| VersionedValue { revision, value }))
    }

    /// Stores a value until `expiry` has passed, if the stored revision is `previous`; `None`
    /// stands for no value. Returns whether it was stored.
    pub async fn compare_and_set(
        &self,
        key: &RedisKey,
        new: &VersionedValue,
        previous: Option<u64>,
        expiry: Duration,
    ) -> Result<bool> {
        let mut command = script(WRITE, key);
        command
            .arg(previous.map(|revision| revision.to_string()).unwrap_or_default())
            .arg(new.revision)
            .arg(&new.value[..]);
        command.arg(uuid::Uuid::new_v4().as_bytes()).arg(milliseconds(expiry));
        self.command("write a value", &command).await
    }

    /// Returns how long ago the value of a key was written, if there is one.
    pub async fn age(&self, key: &RedisKey) -> Result<Option<Duration>> {
        let age: Option<u64> = self.command("read the age of a value", &script(AGE, key)).await?;
        Ok(age.map(Duration::from_micros))
    }
}

/// Creates the command that runs a script. It has the whole text, because a server that just took
/// over has no scripts stored.
pub(crate) fn script(text: &str, key: &RedisKey) -> Cmd {
    let mut command = redis::cmd("EVAL");
    command.arg(text).arg(1).arg(key.as_str());
    command
}
