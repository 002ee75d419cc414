//! `http.auth.sessionDriver` and `sessionKeysFile`: the session store and the cookie keys.

use serde_json::{Map, Value};

use crate::key_path::KeyPath;
use crate::redis::RedisConfig;
use crate::report::ConfigReport;
use crate::setting::secret::Secret;
use crate::setting::section::{ConfigSection, SectionKeys, section};
use crate::setting::{ConfigValue, Setting, schema};

/// The lengths that a key for encryption may have, in bytes.
const ENCRYPT_KEY_BYTES: [usize; 3] = [16, 24, 32];

section! {
    /// The keys of a `sessionKeysFile`.
    pub struct SessionKeys {
        /// Key that signs cookies, 32 or 64 characters.
        "hashKey" => hash_key: Option<Secret> = None;
        /// Key that encrypts stored sessions and unfinished logins, 16, 24 or 32 characters.
        /// Without a `hashKey`, it signs cookies too.
        "encryptKey" => encrypt_key: Option<Secret> = None;
    }
}

impl SessionKeys {
    /// The key that signs cookies.
    #[must_use]
    pub fn signing_key(&self) -> Option<&Secret> {
        self.hash_key.as_ref().or(self.encrypt_key.as_ref())
    }

    pub(super) fn check(&self, report: &ConfigReport) {
        if self.signing_key().is_none_or(Secret::is_empty) {
            report.problem(&KeyPath::root(), "must contain `hashKey`, of 32 or 64 characters");
        }
        if self
            .encrypt_key
            .as_ref()
            .is_some_and(|key| !ENCRYPT_KEY_BYTES.contains(&key.reveal().len()))
        {
            report.problem(&KeyPath::of("encryptKey"), "must have 16, 24 or 32 characters");
        }
    }
}

/// The place of sessions, which follows from several sections.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionPlace {
    /// In files of this process.
    Files,
    /// In Redis.
    Redis(Box<RedisConfig>),
    /// In records that all gateways of a cluster read and change through the nodes.
    Records,
}

/// The session store.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionDriver {
    /// Files next to the content, on local storage.
    Local,
    /// Redis, for all processes of a cluster.
    Redis(Box<RedisConfig>),
}

impl Setting for SessionDriver {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let mut section = ConfigSection::open(found)?;
        let name: String = section.take(&["name"], String::new());
        let refuse = |message: String| {
            found
                .report
                .unreadable(&found.path.key("name"), format!("invalid server config: {message}"));
            None
        };
        let driver = match name.as_str() {
            "local" => Self::Local,
            "redis" => {
                Self::Redis(Box::new(RedisConfig::take(&mut section, RedisConfig::default())))
            }
            "" => return refuse("must provide session driver name!".to_owned()),
            other => return refuse(format!("session store driver {other} is not allowed!")),
        };
        section.finish_leniently();
        Some(driver)
    }

    fn show(&self) -> Value {
        let mut shown = Map::new();
        match self {
            Self::Local => {
                shown.insert("name".to_owned(), Value::from("local"));
            }
            Self::Redis(redis) => {
                shown.insert("name".to_owned(), Value::from("redis"));
                redis.show_into(&mut shown);
            }
        }
        Value::Object(shown)
    }

    fn schema() -> Value {
        let mut keys = Map::new();
        RedisConfig::default().describe_into(&mut keys);
        schema::driver(&["local", "redis"], keys)
    }
}
