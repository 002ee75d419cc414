//! The connection to Redis and its basic commands. It connects for the first command, and again
//! after an interruption.

use std::{
    collections::HashMap,
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use redis::{Cmd, FromRedisValue, RedisError, aio::ConnectionLike};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use zot_config::redis::RedisConfig;
use zot_metrics::MeasuredStore;
use zot_timing::jitter;

use crate::{
    dialer::RedisDialer,
    error::{RedisCommandError, RedisOpenError, Result, breaks},
    key::{DEFAULT_KEY_PREFIX, RedisKey, RedisKeyGroup},
    limits::RedisLimits,
    link::OpenRedisConnection,
};

/// Reads and removes a value in one step. `GETDEL` does the same, but older servers that are still
/// in use lack it.
const TAKE: &str = "
local held = redis.call('GET', KEYS[1])
if held then redis.call('DEL', KEYS[1]) end
return held
";

/// A connection to Redis. Clones share it.
#[derive(Clone, Debug)]
pub struct RedisConnection(Arc<SharedRedisConnection>);

#[derive(Debug)]
struct SharedRedisConnection {
    dialer: RedisDialer,
    limits: RedisLimits,
    prefix: String,
    state: Mutex<ConnectionState>,
    /// Held by the task that connects.
    connecting: tokio::sync::Mutex<()>,
    /// The number of links so far.
    links: AtomicU64,
}

/// The link, or the reason why there is none.
#[derive(Default)]
struct ConnectionState {
    link: Option<OpenRedisConnection>,
    /// Counts the links, so that a late failure of an old link does not drop the current one.
    generation: u64,
    /// The number of failed attempts to connect in a row.
    failures: u32,
    /// The end of the pause after a failed attempt, and its error, which callers get until then.
    resting: Option<(Instant, RedisCommandError)>,
}

impl fmt::Debug for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionState")
            .field("linked", &self.link.is_some())
            .field("failures", &self.failures)
            .finish_non_exhaustive()
    }
}

impl RedisConnection {
    /// Prepares a connection. The first command connects.
    ///
    /// # Errors
    /// Fails if the settings cannot work with any server.
    pub fn open(settings: &RedisConfig) -> std::result::Result<Self, RedisOpenError> {
        let faults = |problems: Vec<zot_config::ConfigProblem>| {
            RedisOpenError::Settings(
                problems.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            )
        };
        let reach = settings.reach().map_err(faults)?;
        let limits = RedisLimits::of(&reach.settings);
        let prefix =
            reach.settings.key_prefix.clone().unwrap_or_else(|| DEFAULT_KEY_PREFIX.to_owned());
        Ok(Self(Arc::new(SharedRedisConnection {
            dialer: RedisDialer::new(&reach, &limits)?,
            limits,
            prefix,
            state: Mutex::default(),
            connecting: tokio::sync::Mutex::default(),
            links: AtomicU64::new(0),
        })))
    }

    /// Returns the key of `id` in a room.
    #[must_use]
    pub fn key(&self, room: RedisKeyGroup<'_>, id: impl fmt::Display) -> RedisKey {
        RedisKey::new(&self.0.prefix, room, id)
    }

    /// Returns the key of the last known members of a cluster. Processes whose configurations name
    /// the same nodes, in any order, have the same key.
    #[must_use]
    pub fn key_of_members(&self, nodes: &[String]) -> RedisKey {
        let mut nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
        nodes.sort_unstable();
        self.key(RedisKeyGroup::Members, nodes.join(","))
    }

    /// Returns the prefix of all keys.
    pub(crate) fn prefix(&self) -> &str {
        &self.0.prefix
    }

    /// Returns how often it has connected. After a new connection, another server may respond, or
    /// the same one after a restart. A connection to a cluster changes its servers without being
    /// counted.
    #[must_use]
    pub fn links(&self) -> u64 {
        self.0.links.load(Ordering::Acquire)
    }

    /// Returns whether a server responds now.
    pub async fn is_reachable(&self) -> bool {
        self.ping().await.is_ok()
    }

    /// Fails unless a server accepts the login and responds.
    pub async fn ping(&self) -> Result<()> {
        self.command("ping the server", &redis::cmd("PING")).await.map(|_: redis::Value| ())
    }

    /// Returns a setting of the server, or of any server of a cluster; `None` if the server does
    /// not report it, as with many managed services.
    pub async fn setting(&self, name: &str) -> Result<Option<String>> {
        let mut command = redis::cmd("CONFIG");
        command.arg("GET").arg(name);
        match self.command::<HashMap<String, String>>("read a setting", &command).await {
            Ok(mut settings) => Ok(settings.remove(name)),
            Err(RedisCommandError::Refused { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the value of a key, if there is one.
    pub async fn get(&self, key: &RedisKey) -> Result<Option<Bytes>> {
        self.command("read a value", redis::cmd("GET").arg(key.as_str())).await
    }

    /// Stores a value until `expiry` has passed. Replaces an older value.
    pub async fn set(&self, key: &RedisKey, value: &[u8], expiry: Duration) -> Result<()> {
        let mut command = redis::cmd("SET");
        command.arg(key.as_str()).arg(value).arg("PX").arg(milliseconds(expiry));
        self.command("write a value", &command).await
    }

    /// Removes a key if it exists.
    pub async fn delete(&self, key: &RedisKey) -> Result<()> {
        self.command("remove a value", redis::cmd("DEL").arg(key.as_str())).await
    }

    /// Removes a key and returns its value. If several callers do so at once, only one gets the
    /// value.
    ///
    /// # Errors
    /// Fails like every command. After an error, the value may be gone, because the first attempt
    /// may have removed it.
    pub async fn take(&self, key: &RedisKey) -> Result<Option<Bytes>> {
        self.command("take a value", redis::cmd("EVAL").arg(TAKE).arg(1).arg(key.as_str())).await
    }

    /// Sends a command that may run twice, and parses its response.
    pub(crate) async fn command<T: FromRedisValue>(
        &self,
        act: &'static str,
        command: &Cmd,
    ) -> Result<T> {
        let command = Arc::new(command.clone());
        let ask = |mut link: OpenRedisConnection| {
            let command = command.clone();
            async move { link.req_packed_command(&command).await }
        };
        let value = self.on_link(act, ask).await?;
        redis::from_redis_value(value).map_err(|error| RedisCommandError::of(act, error.into()))
    }

    /// Runs an action that may happen twice. If the link breaks, runs it again on a new one.
    pub(crate) async fn on_link<T, F>(
        &self,
        act: &'static str,
        ask: impl Fn(OpenRedisConnection) -> F,
    ) -> Result<T>
    where
        F: Future<Output = redis::RedisResult<T>>,
    {
        let attempts = async {
            let mut attempt = 1;
            loop {
                let call = MeasuredStore::Redis.call(act);
                let (link, generation) = match self.0.link(act).await {
                    Ok(linked) => linked,
                    Err(error) => {
                        call.ended(true);
                        return Err(error);
                    }
                };
                let answered = timeout(self.0.limits.answer, ask(link)).await;
                call.ended(!matches!(answered, Ok(Ok(_))));
                let (error, broken) = match answered {
                    Ok(Ok(answer)) => return Ok(answer),
                    Ok(Err(error)) => (RedisCommandError::of(act, error.clone()), breaks(&error)),
                    Err(_) => (RedisCommandError::TimedOut { act }, true),
                };
                if broken {
                    self.0.forget(generation);
                }
                // A caller that has waited for a whole timeout gets the error.
                if !broken
                    || attempt == self.0.limits.attempts
                    || matches!(error, RedisCommandError::TimedOut { .. })
                {
                    return Err(error);
                }
                attempt += 1;
                MeasuredStore::Redis.retries();
            }
        };
        timeout(self.0.limits.command(), attempts)
            .await
            .unwrap_or(Err(RedisCommandError::TimedOut { act }))
    }
}

impl SharedRedisConnection {
    /// Returns the link, and connects if there is none. While one caller connects, the others wait.
    /// After a failure, all callers get its error until the pause is over.
    ///
    /// A task connects, so that a caller whose future is not polled holds up no other.
    async fn link(self: &Arc<Self>, act: &'static str) -> Result<(OpenRedisConnection, u64)> {
        if let Some(known) = self.known_link(act) {
            return known;
        }
        let connecting = AbortOnDropHandle::new(tokio::spawn(Arc::clone(self).connect(act)));
        connecting
            .await
            .map_err(|error| RedisCommandError::of(act, io::Error::other(error).into()))?
    }

    /// Returns the link, or the last error during the pause after it.
    fn known_link(&self, act: &'static str) -> Option<Result<(OpenRedisConnection, u64)>> {
        let state = self.state.lock();
        if let Some(link) = &state.link {
            return Some(Ok((link.clone(), state.generation)));
        }
        let (until, error) = state.resting.as_ref()?;
        (Instant::now() < *until).then(|| Err(error.during(act)))
    }

    async fn connect(self: Arc<Self>, act: &'static str) -> Result<(OpenRedisConnection, u64)> {
        let _connecting = self.connecting.lock().await;
        if let Some(known) = self.known_link(act) {
            return known;
        }
        let dialed = self.dial(act).await;
        let mut state = self.state.lock();
        match dialed {
            Ok(link) => {
                *state = ConnectionState {
                    link: Some(link.clone()),
                    generation: state.generation + 1,
                    ..ConnectionState::default()
                };
                self.links.store(state.generation, Ordering::Release);
                Ok((link, state.generation))
            }
            Err(error) => {
                let rest = jitter(self.limits.backoff.pause(state.failures));
                state.failures = state.failures.saturating_add(1);
                state.resting = Some((Instant::now() + rest, error.clone()));
                Err(error)
            }
        }
    }

    async fn dial(&self, act: &'static str) -> Result<OpenRedisConnection> {
        match timeout(self.limits.dial, self.dialer.dial()).await {
            Ok(linked) => linked.map_err(|source: RedisError| RedisCommandError::Unreachable {
                act,
                source: Arc::new(source),
            }),
            Err(_) => Err(RedisCommandError::TimedOut { act }),
        }
    }

    /// Drops a broken link.
    fn forget(&self, generation: u64) {
        let mut state = self.state.lock();
        if state.generation == generation && state.link.take().is_some() {
            tracing::debug!(
                generation,
                "lost the connection to Redis: the next command reconnects"
            );
        }
    }
}

/// Converts a time to milliseconds, within the range that Redis accepts.
pub(crate) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).clamp(1, i64::MAX as u64 / 4)
}
