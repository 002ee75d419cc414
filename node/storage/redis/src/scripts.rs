//! The Lua scripts that read and change metadata. Redis runs each atomically.
//!
//! `KEYS[1]` is a hash with the rows, and `KEYS[2]` a sorted set of their keys. Both have one more
//! element, whose name is empty. In the hash, it holds the id of the metadata, which is `ARGV[1]`.
//! If either is missing, Redis has lost rows, and every script but [`FIND`] and [`PEEK`] returns
//! `false`: a lost row would count as absent, and cleanup would remove its content.

use std::sync::LazyLock;

use zot_redis::LuaScript;

/// Begins scripts that need all rows.
const NEEDS_ALL: &str = "
if redis.call('HGET', KEYS[1], '') ~= ARGV[1] or not redis.call('ZSCORE', KEYS[2], '') then return false end
";

/// Begins scripts that only read. After a failover, an open connection may lead to a replica, whose
/// rows may be old. A replica refuses to remove the field `-`, which no row has. Reads ignore other
/// errors, such as that of a full disk.
const NEEDS_PRIMARY: &str = "
local removed = redis.pcall('HDEL', KEYS[1], '-')
if type(removed) == 'table' and string.find(removed.err, 'READONLY') then return removed end
";

/// Returns the id of the metadata. If there are none, they begin with the id `ARGV[1]`. If only
/// their order is lost, restores it.
pub(crate) static FIND: LazyLock<LuaScript> = LazyLock::new(|| {
    LuaScript::new(
        "
if not redis.call('HGET', KEYS[1], '') then
  redis.call('DEL', KEYS[2])
  redis.call('HSET', KEYS[1], '', ARGV[1])
end
if not redis.call('ZSCORE', KEYS[2], '') then
  for _, key in ipairs(redis.call('HKEYS', KEYS[1])) do redis.call('ZADD', KEYS[2], 0, key) end
end
return {redis.call('HGET', KEYS[1], '')}
",
    )
});

/// Returns the id of the metadata, if there are any and Redis still has their order. Changes
/// nothing.
pub(crate) static PEEK: LazyLock<LuaScript> = LazyLock::new(|| {
    LuaScript::new("return {redis.call('ZSCORE', KEYS[2], '') and redis.call('HGET', KEYS[1], '')}")
});

/// Returns the rows of all further arguments.
pub(crate) static READ: LazyLock<LuaScript> =
    LazyLock::new(|| reads("return redis.call('HMGET', KEYS[1], unpack(ARGV, 2))"));

/// Returns the first `ARGV[4]` keys from `ARGV[2]` to `ARGV[3]`, each followed by its row.
pub(crate) static LIST: LazyLock<LuaScript> = LazyLock::new(|| {
    reads(
        "
local found = {}
for _, key in ipairs(redis.call('ZRANGEBYLEX', KEYS[2], ARGV[2], ARGV[3], 'LIMIT', 0, ARGV[4])) do
  found[#found + 1] = key
  found[#found + 1] = redis.call('HGET', KEYS[1], key)
end
return found
",
    )
});

/// Changes rows if all conditions hold. Each change has three arguments: the key, the condition,
/// and the new row, which is empty if the row goes. A condition is `*` for any row, `+` for one
/// that exists, `-` for none, or the eight bytes with which the row begins.
///
/// The outcome stays at `KEYS[3]` for longer than any command is tried again. So a script that runs
/// a second time, because its response was lost, changes nothing and returns the same. Nothing can
/// fail after the first write: Redis refuses a script for lack of memory only before that.
pub(crate) static CHANGE: LazyLock<LuaScript> = LazyLock::new(|| {
    needs_all(
        "
local outcome = redis.call('GET', KEYS[3])
if outcome then return {outcome} end
local function holds(condition, row)
  if condition == '+' then return row end
  if condition == '-' then return not row end
  return row and string.sub(row, 1, 8) == condition
end
outcome = 'changed'
for at = 2, #ARGV, 3 do
  if ARGV[at + 1] ~= '*' and not holds(ARGV[at + 1], redis.call('HGET', KEYS[1], ARGV[at])) then outcome = 'conflict' end
end
if outcome == 'changed' then
  for at = 2, #ARGV, 3 do
    if ARGV[at + 2] == '' then
      redis.call('HDEL', KEYS[1], ARGV[at])
      redis.call('ZREM', KEYS[2], ARGV[at])
    else
      redis.call('HSET', KEYS[1], ARGV[at], ARGV[at + 2])
      redis.call('ZADD', KEYS[2], 0, ARGV[at])
    end
  end
end
redis.call('SET', KEYS[3], outcome, 'PX', 300000)
return {outcome}
",
    )
});

/// Returns the id that the server chose at its start, and the one that it got as a primary; an
/// empty text if it does not report them. The script runs where the rows are, also in a cluster.
pub(crate) static SERVER: LazyLock<LuaScript> = LazyLock::new(|| {
    LuaScript::new(
        "
local found = ''
for _, wanted in ipairs({{'server', 'run_id'}, {'replication', 'master_replid'}}) do
  local told = redis.pcall('INFO', wanted[1])
  if type(told) == 'table' then return {''} end
  found = found .. ' ' .. (string.match(told, wanted[2] .. ':(%w+)') or '')
end
return {found}
",
    )
});

fn needs_all(text: &str) -> LuaScript {
    LuaScript::new(format!("{NEEDS_ALL}{text}"))
}

fn reads(text: &str) -> LuaScript {
    LuaScript::new(format!("{NEEDS_PRIMARY}{NEEDS_ALL}{text}"))
}
