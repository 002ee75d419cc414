//! Classifies failed attempts by what to do next.

use std::{error::Error as _, time::Duration};

use tokio_postgres::error::SqlState;

/// Poolers use one code for all their own errors (pgbouncer 08P01, Supavisor XX000), and do not
/// translate them. These messages mean that a pooler takes no more clients.
const POOLER_FULL: [&str; 3] =
    ["max client connections reached", "max clients reached", "no more connections allowed"];

/// The messages of pgbouncer that mean a mistake in the settings.
const POOLER_REFUSALS: [&str; 6] = [
    "authentication failed",
    "does not exist",
    "no such database",
    "no such user",
    "ssl required",
    "unsupported startup parameter",
];

/// The failure of an attempt.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PostgresFailure {
    #[error("{}", in_short(.0))]
    Client(#[from] tokio_postgres::Error),
    #[error("no response within {} seconds", .0.as_secs_f32())]
    Unanswered(Duration),
    /// The failures of all servers, with their addresses.
    #[error("{}", listed(.0))]
    NoPrimary(Vec<(String, Self)>),
    #[error("it is a standby")]
    Standby,
    #[error(
        "another server was promoted since it was the primary; if this one is the right server, restart the registry"
    )]
    Demoted,
    #[error(
        "it is another PostgreSQL instance, and the registry's tables are missing or still being restored there"
    )]
    NotRestored,
    #[error(transparent)]
    Interrupted(tokio::task::JoinError),
    #[error("all connections are in use")]
    Crowded,
    #[error(
        "the change is not on the synchronous standbys: an administrator or `statement_timeout` ended the wait for them"
    )]
    NotReplicated,
}

/// The next step after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PostgresFailureKind {
    /// Trying again does not help.
    Refused,
    /// Another transaction was in the way: try again on the same server.
    Contended,
    /// The server, or the connection to it, is of no use any more: connect again, perhaps to
    /// another server.
    Away,
}

impl PostgresFailure {
    pub(crate) fn kind(&self) -> PostgresFailureKind {
        match self {
            Self::Client(error) => kind(error),
            Self::NoPrimary(all) if all.iter().all(|(_, failure)| failure.is_refused()) => {
                PostgresFailureKind::Refused
            }
            Self::Interrupted(_) => PostgresFailureKind::Refused,
            Self::Crowded => PostgresFailureKind::Contended,
            Self::Unanswered(_)
            | Self::NoPrimary(_)
            | Self::NotRestored
            | Self::Standby
            | Self::Demoted
            | Self::NotReplicated => PostgresFailureKind::Away,
        }
    }

    /// Whether any server refuses the settings, such as the password. Others may only be down.
    pub(crate) fn is_refused(&self) -> bool {
        match self {
            Self::NoPrimary(all) => all.iter().any(|(_, failure)| failure.is_refused()),
            _ => self.kind() == PostgresFailureKind::Refused,
        }
    }

    /// Whether a server is up but takes no new connection, so that open ones may still work: it is
    /// full, or the password has changed.
    pub(crate) fn is_rejected_connection(&self) -> bool {
        match self {
            Self::NoPrimary(all) => all.iter().any(|(_, failure)| failure.is_rejected_connection()),
            Self::Client(error) => is_full(error) || self.is_refused(),
            _ => false,
        }
    }

    /// Whether the server forbids this to the user.
    pub(crate) fn is_forbidden(&self) -> bool {
        matches!(self, Self::Client(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE))
    }
}

fn kind(error: &tokio_postgres::Error) -> PostgresFailureKind {
    let Some(state) = error.code() else {
        // Certificates and passwords stay wrong. Everything else is a broken connection.
        return if is_io(error) || error.is_closed() {
            PostgresFailureKind::Away
        } else {
            PostgresFailureKind::Refused
        };
    };
    match *state {
        SqlState::T_R_SERIALIZATION_FAILURE
        | SqlState::T_R_DEADLOCK_DETECTED
        | SqlState::LOCK_NOT_AVAILABLE => PostgresFailureKind::Contended,
        SqlState::READ_ONLY_SQL_TRANSACTION
        | SqlState::ADMIN_SHUTDOWN
        | SqlState::CRASH_SHUTDOWN
        | SqlState::CANNOT_CONNECT_NOW => PostgresFailureKind::Away,
        _ if is_full(error) => PostgresFailureKind::Away,
        SqlState::PROTOCOL_VIOLATION if mentions(error, &POOLER_REFUSALS) => {
            PostgresFailureKind::Refused
        }
        // Errors of connections, which pgbouncer reports too.
        _ if state.code().starts_with("08") => PostgresFailureKind::Away,
        _ => PostgresFailureKind::Refused,
    }
}

/// Whether a server or a pooler has reached its limit of connections.
fn is_full(error: &tokio_postgres::Error) -> bool {
    error.code() == Some(&SqlState::TOO_MANY_CONNECTIONS) || mentions(error, &POOLER_FULL)
}

fn mentions(error: &tokio_postgres::Error, phrases: &[&str]) -> bool {
    let message = error.as_db_error().map(|error| error.message().to_lowercase());
    message.is_some_and(|message| phrases.iter().any(|phrase| message.contains(phrase)))
}

fn listed(failures: &[(String, PostgresFailure)]) -> String {
    let reasons = failures.iter().map(|(address, failure)| format!("{address}: {failure}"));
    reasons.collect::<Vec<_>>().join("; ")
}

/// Whether the system reported the error. An invalid certificate is such an error too, but has
/// another kind.
fn is_io(error: &tokio_postgres::Error) -> bool {
    let mut next = error.source();
    while let Some(cause) = next {
        if let Some(error) = cause.downcast_ref::<std::io::Error>() {
            return error.kind() != std::io::ErrorKind::InvalidData;
        }
        next = cause.source();
    }
    false
}

/// Returns the server's message with its code, or the chain of causes.
fn in_short(error: &tokio_postgres::Error) -> String {
    if let Some(response) = error.as_db_error() {
        return format!("{} (SQLSTATE {})", response.message(), response.code().code());
    }
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text
}
