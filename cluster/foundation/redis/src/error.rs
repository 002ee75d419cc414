//! Redis errors.

use std::{io, path::PathBuf, sync::Arc};

use redis::{ErrorKind, RedisError, ServerErrorKind};

/// Why a connection cannot be made from its settings. Trying again does not help.
#[derive(Debug, thiserror::Error)]
pub enum RedisOpenError {
    /// The settings are invalid.
    #[error("configure Redis: {0}")]
    Settings(String),
    /// The file of CA certificates cannot be read.
    #[error("read `{path}`", path = path.display())]
    ReadAuthorities {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        #[source]
        source: io::Error,
    },
    /// The file of CA certificates has no certificate, or an invalid one.
    #[error("find certificates in `{path}`", path = path.display())]
    Authorities {
        /// The file.
        path: PathBuf,
    },
    /// The password file cannot be used.
    #[error("read `password_file`")]
    Password(#[source] zot_config::ConfigError),
    /// The client library refuses the settings.
    #[error("configure the Redis client")]
    Client(#[source] RedisError),
}

/// Why a command failed. It may have changed the stored value all the same.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RedisCommandError {
    /// No usable server was reached, or the connection broke. Trying later may help.
    #[error("{act} in Redis: not reachable")]
    Unreachable {
        /// The action that failed, as a verb with its object.
        act: &'static str,
        /// The cause.
        #[source]
        source: Arc<RedisError>,
    },
    /// No response came in time. Trying later may help.
    #[error("{act} in Redis: timed out")]
    TimedOut {
        /// The action that failed, as a verb with its object.
        act: &'static str,
    },
    /// The server refused the command, or gave an unexpected response.
    #[error("{act} in Redis")]
    Refused {
        /// The action that failed, as a verb with its object.
        act: &'static str,
        /// The server's error.
        #[source]
        source: Arc<RedisError>,
    },
}

/// The result of every command.
pub type Result<T> = std::result::Result<T, RedisCommandError>;

impl RedisCommandError {
    /// Classifies an error of the client library.
    pub(crate) fn of(act: &'static str, source: RedisError) -> Self {
        if source.is_timeout() {
            return Self::TimedOut { act };
        }
        let source = Arc::new(source);
        if breaks(&source) || passes(&source) {
            Self::Unreachable { act, source }
        } else {
            Self::Refused { act, source }
        }
    }

    /// Whether the server rejected the user or the password, or wants a password.
    #[must_use]
    pub fn is_login_refused(&self) -> bool {
        match self {
            Self::Unreachable { source, .. } | Self::Refused { source, .. } => {
                source.kind() == ErrorKind::AuthenticationFailed
                    || ["NOAUTH", "WRONGPASS"].iter().any(|code| says(source, code))
            }
            Self::TimedOut { .. } => false,
        }
    }

    /// Returns the same error for another action.
    pub(crate) fn during(&self, act: &'static str) -> Self {
        match self {
            Self::Unreachable { source, .. } => Self::Unreachable { act, source: source.clone() },
            Self::TimedOut { .. } => Self::TimedOut { act },
            Self::Refused { source, .. } => Self::Refused { act, source: source.clone() },
        }
    }
}

/// Codes that mean that another server may be the primary: this one is a replica, or has lost its
/// replicas.
const NOT_PRIMARY: [&str; 3] = ["READONLY", "MASTERDOWN", "NOREPLICAS"];

/// Returns whether to connect again after this error: the link is down, or leads to a server that
/// is no longer the primary. After a failover, the name leads to the new primary, while open
/// connections stay with the old one.
pub(crate) fn breaks(error: &RedisError) -> bool {
    error.is_io_error()
        || error.is_unrecoverable_error()
        || NOT_PRIMARY.iter().any(|code| says(error, code))
}

/// Returns whether a server refused with `code`. Servers before Redis 7 put the error of a script's
/// command into the text of another one.
fn says(error: &RedisError, code: &str) -> bool {
    error.code() == Some(code)
        || error.detail().is_some_and(|text| text.contains(&format!("-{code} ")))
}

/// Explains the error of a single configured server that belongs to a cluster. Returns other errors
/// unchanged.
pub(crate) fn in_cluster(error: RedisError) -> RedisError {
    if error.kind() != ErrorKind::Server(ServerErrorKind::Moved) {
        return error;
    }
    (ErrorKind::InvalidClientConfig, "this server belongs to a Redis cluster: configure a second address of the cluster (`addr`)").into()
}

/// Returns whether the servers are unavailable for the moment.
fn passes(error: &RedisError) -> bool {
    use ServerErrorKind as Server;
    match error.kind() {
        ErrorKind::Server(kind) => {
            matches!(kind, Server::BusyLoading | Server::ClusterDown | Server::TryAgain)
        }
        ErrorKind::MasterNameNotFoundBySentinel => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(answer: &str) -> RedisError {
        redis::parse_redis_value(answer.as_bytes()).unwrap().extract_error().unwrap_err()
    }

    #[test]
    fn a_server_that_is_not_the_primary_breaks_the_link() {
        for response in [
            "-READONLY You can't write against a read only replica.\r\n",
            "-ERR Error running script (call to f_1): @user_script:1: @user_script: 1: -READONLY You can't write against a read only replica.\r\n",
            "-MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.\r\n",
            "-NOREPLICAS Not enough good replicas to write.\r\n",
        ] {
            assert!(breaks(&said(response)), "{response}");
            assert!(
                matches!(
                    RedisCommandError::of("write", said(response)),
                    RedisCommandError::Unreachable { .. }
                ),
                "{response}"
            );
        }
        for response in [
            "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n",
            "-ERR READONLY is no command\r\n",
        ] {
            assert!(!breaks(&said(response)), "{response}");
        }
    }
}
