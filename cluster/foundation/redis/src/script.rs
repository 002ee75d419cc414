//! Lua scripts over several keys. The server runs each atomically.

use bytes::Bytes;
use redis::{Cmd, ErrorKind, ServerErrorKind};

use crate::{
    connection::RedisConnection,
    error::{RedisCommandError, Result},
    key::RedisKey,
};

/// A script in Lua.
#[derive(Clone, Debug)]
pub struct LuaScript {
    text: String,
    hash: String,
}

impl LuaScript {
    /// Prepares a script. It must return a list of texts, or `false`.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        let text = text.into();
        let hash = redis::Script::new(&text).get_hash().to_owned();
        Self { text, hash }
    }
}

impl RedisConnection {
    /// Runs a script, and returns its list; `None` stands for `false`. All keys must be in the same
    /// slot of a cluster.
    ///
    /// If the connection breaks, the script runs again, so a second run must have no further
    /// effect.
    pub async fn run(
        &self,
        act: &'static str,
        script: &LuaScript,
        keys: &[RedisKey],
        arguments: &[Bytes],
    ) -> Result<Option<Vec<Option<Bytes>>>> {
        match self.command(act, &call("EVALSHA", &script.hash, keys, arguments)).await {
            // The server has restarted, or has just taken over. It keeps the text from now on.
            Err(RedisCommandError::Refused { source, .. })
                if source.kind() == ErrorKind::Server(ServerErrorKind::NoScript) =>
            {
                self.command(act, &call("EVAL", &script.text, keys, arguments)).await
            }
            answer => answer,
        }
    }
}

fn call(command: &str, script: &str, keys: &[RedisKey], arguments: &[Bytes]) -> Cmd {
    let mut call = redis::cmd(command);
    call.arg(script).arg(keys.len());
    for key in keys {
        call.arg(key.as_str());
    }
    for argument in arguments {
        call.arg(&argument[..]);
    }
    call
}
