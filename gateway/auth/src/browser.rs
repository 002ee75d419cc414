//! Builds the session store and the single sign-on providers.

use std::sync::Arc;

use zot_config::{
    Config, ConfigProblem, KeyPath, Secret,
    http::auth::{SessionDriver, SessionKeys, SessionPlace},
    redis::RedisConfig,
};
use zot_redis::{RedisConnection, RedisKeyGroup};
use zot_runtime::telemetry::chain;

use crate::{
    accounts::{HtpasswdAccounts, UserRecordStore},
    auth_dependencies::AuthDependencies,
    auth_open_error::AuthOpenError,
    openid::ProviderLogins,
    sessions::{
        BrowserSessions, DirectoryStore, MemoryStore, RecordGroup, RecordStore, RedisStore,
        SealedStore, SessionStore, StoreError,
    },
};

/// The directory of sessions, below the root directory of the default store.
const SESSIONS_DIRECTORY: &str = "_zot/sessions";

/// The parts for logins in a browser.
#[derive(Default)]
pub(crate) struct BrowserAuthentication {
    pub(crate) sessions: Option<Arc<BrowserSessions>>,
    pub(crate) logins: Option<ProviderLogins>,
}

/// The Redis settings of sessions and of the cluster, each with its section.
pub(crate) fn redis_sections(config: &Config) -> impl Iterator<Item = (KeyPath, &RedisConfig)> {
    let own = match &config.http.auth.session_driver {
        Some(SessionDriver::Redis(redis)) => Some(("http.auth.sessionDriver", redis.as_ref())),
        _ => None,
    };
    let shared = config.cluster.as_ref().and_then(|cluster| cluster.redis.as_ref());
    let sections = own.into_iter().chain(shared.map(|redis| ("cluster.redis", redis)));
    sections.map(|(path, redis)| (KeyPath::of(path), redis))
}

/// Problems with the Redis settings of sessions and of the cluster.
pub(crate) fn check(config: &Config) -> Vec<ConfigProblem> {
    let unusable = |(path, redis)| {
        let error = RedisConnection::open(redis).err()?;
        Some(ConfigProblem { path, message: chain(&error).to_string() })
    };
    redis_sections(config).filter_map(unusable).collect()
}

impl BrowserAuthentication {
    /// Opens the parts that `config` defines. Without users who log in with a name, there are none.
    pub(crate) fn open(
        config: &Config,
        surroundings: &AuthDependencies,
        accounts: &Arc<UserRecordStore>,
        htpasswd: Option<Arc<HtpasswdAccounts>>,
    ) -> Result<Self, AuthOpenError> {
        let (http, auth) = (&config.http, &config.http.auth);
        if !http.has_sessions() {
            return Ok(Self::default());
        }
        let stores = stores(config, surroundings, accounts)?;
        let keys = auth.session_keys().map_err(AuthOpenError::SessionKeys)?;
        let [sessions, logins] = match keys.as_ref().and_then(|keys| keys.encrypt_key.as_ref()) {
            Some(secret) => {
                sealed(stores, secret).map_err(|error| AuthOpenError::Sessions(error.into()))?
            }
            None => stores,
        };
        let secure = http.tls.is_some() || auth.secure_session.unwrap_or(false);
        let sessions = BrowserSessions::new(
            sessions,
            keys.as_ref().and_then(SessionKeys::signing_key),
            secure,
        );
        let sessions =
            Arc::new(sessions.revocable_in(Arc::clone(accounts)).with_htpasswd(htpasswd));
        let open = |openid| ProviderLogins::open(http, openid, logins, Arc::clone(&sessions));
        let logins = auth.openid.as_ref().map(open).transpose()?;
        Ok(Self { sessions: Some(sessions), logins })
    }
}

/// The same stores, encrypted with a secret.
fn sealed(
    stores: [Arc<dyn SessionStore>; 2],
    secret: &Secret,
) -> Result<[Arc<dyn SessionStore>; 2], StoreError> {
    let [sessions, logins] = stores.map(|store| SealedStore::new(store, secret));
    Ok([Arc::new(sessions?), Arc::new(logins?)])
}

/// The session stores and of unfinished logins.
fn stores(
    config: &Config,
    surroundings: &AuthDependencies,
    accounts: &Arc<UserRecordStore>,
) -> Result<[Arc<dyn SessionStore>; 2], AuthOpenError> {
    Ok(match config.http.auth.session_place(config.cluster.as_ref()) {
        SessionPlace::Records => {
            [RecordGroup::Sessions, RecordGroup::Logins].map(|group| -> Arc<dyn SessionStore> {
                Arc::new(RecordStore::new(Arc::clone(accounts), group))
            })
        }
        SessionPlace::Files => {
            let directory = config.storage.default.root_directory.join(SESSIONS_DIRECTORY);
            let sessions = DirectoryStore::open(directory, &surroundings.tasks)
                .map_err(|error| AuthOpenError::Sessions(error.into()))?;
            [Arc::new(sessions), Arc::<MemoryStore>::clone(&surroundings.logins)]
        }
        SessionPlace::Redis(redis) => {
            let connection = RedisConnection::open(&redis)
                .map_err(|error| AuthOpenError::Sessions(error.into()))?;
            let sessions = RedisStore::new(connection.clone(), RedisKeyGroup::Sessions);
            [Arc::new(sessions), Arc::new(RedisStore::new(connection, RedisKeyGroup::Logins))]
        }
    })
}
