//! The names of all keys.
//!
//! ```text
//! <prefix>:uploads:{<id>}            one upload in progress
//! <prefix>:uploads:<store>:{<id>}    the same, where a process has several stores
//! <prefix>:rate:<limit>:{<client>}   when the next request of a client is due
//! <prefix>:sessions:{<id>}           one browser session
//! <prefix>:logins:{<id>}             one single sign-on login in progress
//! <prefix>:rows:{<store>}            the metadata of a store
//! <prefix>:order:{<store>}           the sort order of this metadata
//! <prefix>:commits:<id>:{<store>}    the outcome of a change to this metadata
//! <prefix>:members:{<nodes>}         the last known members of the cluster that was found by the nodes of a configuration
//! ```
//!
//! The part in braces decides which slot of a cluster a key is in.

use std::fmt;

/// The prefix of keys unless the settings change it.
pub const DEFAULT_KEY_PREFIX: &str = zot_config::redis::RedisConfig::KEY_PREFIX;

/// A group of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedisKeyGroup<'a> {
    /// Uploads in progress, by their id.
    Uploads {
        /// The name of the store with the uploads; empty if there is only one.
        store: &'a str,
    },
    /// The rates of clients' requests, by address.
    Rate {
        /// The name of the rate limit.
        limit: &'a str,
    },
    /// Sessions of browsers.
    Sessions,
    /// Logins in browsers that have not finished.
    Logins,
    /// Metadata, by store.
    Rows,
    /// The order of metadata, by store.
    Order,
    /// The outcome of a change to metadata, by store.
    Commits {
        /// The id of the change.
        id: &'a str,
    },
    /// The last known members of a cluster, by the nodes that a configuration names.
    Members,
}

/// The name of a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RedisKey(String);

impl RedisKey {
    pub(crate) fn new(prefix: &str, room: RedisKeyGroup<'_>, id: impl fmt::Display) -> Self {
        Self(format!("{}{{{id}}}", start(prefix, room)))
    }

    /// Returns the id in a key of this room, or `None` for other keys.
    pub(crate) fn id<'a>(prefix: &str, room: RedisKeyGroup<'_>, key: &'a str) -> Option<&'a str> {
        key.strip_prefix(&start(prefix, room))?.strip_prefix('{')?.strip_suffix('}')
    }

    /// Returns the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Returns the pattern that matches the keys of a room. It may match a few others.
pub(crate) fn pattern(prefix: &str, room: RedisKeyGroup<'_>) -> String {
    let mut pattern = String::new();
    for character in start(prefix, room).chars() {
        if matches!(character, '*' | '?' | '[' | ']' | '\\') {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern + "*"
}

fn start(prefix: &str, room: RedisKeyGroup<'_>) -> String {
    match room {
        RedisKeyGroup::Uploads { store: "" } => format!("{prefix}:uploads:"),
        RedisKeyGroup::Uploads { store } => format!("{prefix}:uploads:{store}:"),
        RedisKeyGroup::Rate { limit } => format!("{prefix}:rate:{limit}:"),
        RedisKeyGroup::Sessions => format!("{prefix}:sessions:"),
        RedisKeyGroup::Logins => format!("{prefix}:logins:"),
        RedisKeyGroup::Rows => format!("{prefix}:rows:"),
        RedisKeyGroup::Order => format!("{prefix}:order:"),
        RedisKeyGroup::Commits { id } => format!("{prefix}:commits:{id}:"),
        RedisKeyGroup::Members => format!("{prefix}:members:"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONLY: RedisKeyGroup<'_> = RedisKeyGroup::Uploads { store: "" };

    #[test]
    fn a_key_says_its_room_and_id() {
        let key = RedisKey::new("zot", ONLY, 7);
        assert_eq!(key.as_str(), "zot:uploads:{7}");
        assert_eq!(RedisKey::id("zot", ONLY, key.as_str()), Some("7"));
        for other in ["zot:uploads:7", "zot2:uploads:{7}", "zot:uploads:{7", ""] {
            assert_eq!(RedisKey::id("zot", ONLY, other), None, "{other}");
        }
    }

    #[test]
    fn stores_have_rooms_of_their_own() {
        let (one, other) = (
            RedisKeyGroup::Uploads { store: "s3://bucket/one" },
            RedisKeyGroup::Uploads { store: "s3://bucket/other" },
        );
        let key = RedisKey::new("zot", one, 7);
        assert_eq!(key.as_str(), "zot:uploads:s3://bucket/one:{7}");
        assert_eq!(
            [one, other, ONLY].map(|room| RedisKey::id("zot", room, key.as_str())),
            [Some("7"), None, None]
        );
    }

    #[test]
    fn sessions_and_logins_are_kept_apart() {
        let keys = [RedisKeyGroup::Sessions, RedisKeyGroup::Logins]
            .map(|room| RedisKey::new("zotsession", room, "ab").as_str().to_owned());
        assert_eq!(keys, ["zotsession:sessions:{ab}", "zotsession:logins:{ab}"]);
    }

    #[test]
    fn the_metadata_of_a_store_are_in_one_slot() {
        let keys = [RedisKeyGroup::Rows, RedisKeyGroup::Order, RedisKeyGroup::Commits { id: "7" }]
            .map(|room| RedisKey::new("zot", room, "s3://b/zot").as_str().to_owned());
        assert_eq!(
            keys,
            ["zot:rows:{s3://b/zot}", "zot:order:{s3://b/zot}", "zot:commits:7:{s3://b/zot}"]
        );
    }

    #[test]
    fn a_prefix_is_matched_as_it_is() {
        assert_eq!(pattern("a*[b]?\\", ONLY), "a\\*\\[b\\]\\?\\\\:uploads:*");
    }
}
