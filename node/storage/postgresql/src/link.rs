//! One connection to a server.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::Instant,
};
use tokio_postgres::{
    AsyncMessage, Client, Connection, Row,
    error::SqlState,
    types::{FromSqlOwned, ToSql, Type},
};
use zot_runtime::tasks::spawn;

use crate::{failure::PostgresFailure, history::PostgresTimeline};

/// The function of the server that waits for standbys, and warns if it does not wait any more.
const WAIT_FOR_STANDBYS: &str = "SyncRepWaitForLSN";

/// A parameter of a query, with its type.
pub(crate) type PostgresParameter = (Box<dyn ToSql + Send + Sync>, Type);

pub(crate) fn parameter(
    value: impl ToSql + Send + Sync + 'static,
    kind: Type,
) -> PostgresParameter {
    (Box::new(value), kind)
}

/// A call of the database. It may happen twice.
#[derive(Debug)]
pub(crate) struct PostgresCall {
    /// The name in metrics and errors; of a function, its own.
    pub(crate) name: &'static str,
    pub(crate) sql: PostgresSql,
    /// Whether it changes rows.
    pub(crate) is_change: bool,
}

/// The text of a call.
#[derive(Debug)]
pub(crate) enum PostgresSql {
    /// One of the functions in `schema.sql`, with its parameters after the timeline.
    Function { schema: String, parameters: Vec<PostgresParameter> },
    /// Any query.
    Query(String),
    /// Several statements, as one transaction.
    Script(String),
}

/// An open connection to a primary.
#[derive(Debug)]
pub(crate) struct PostgresLink {
    client: Client,
    /// Whether the server stopped to wait for its standbys since the last query began.
    has_not_waited: Arc<AtomicBool>,
    pub(crate) timeline: PostgresTimeline,
    /// The server in words.
    pub(crate) server: String,
    /// A share in the count of its pool's open connections.
    pub(crate) counted: Arc<()>,
    /// The last use.
    pub(crate) used: Instant,
}

impl PostgresLink {
    /// Exchanges messages with a server in the background, as long as the link is used.
    pub(crate) fn begin<S, T>(client: Client, mut connection: Connection<S, T>) -> Self
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let has_not_waited = Arc::new(AtomicBool::new(false));
        let noted = has_not_waited.clone();
        spawn(async move {
            loop {
                match poll_fn(|cx| connection.poll_message(cx)).await {
                    Some(Ok(AsyncMessage::Notice(notice))) => {
                        // The message itself may be in any language.
                        if notice.routine() == Some(WAIT_FOR_STANDBYS) {
                            noted.store(true, Ordering::Release);
                        }
                        tracing::debug!(message = notice.message(), "PostgreSQL sent a notice");
                    }
                    Some(Ok(_)) => {}
                    Some(Err(error)) => {
                        tracing::debug!(%error, "lost a connection to PostgreSQL");
                        return;
                    }
                    None => return,
                }
            }
        });
        let (timeline, counted) = Default::default();
        let server = String::new();
        Self { client, has_not_waited, timeline, server, counted, used: Instant::now() }
    }

    /// Learns the timeline of the server. Fails if it is a standby.
    pub(crate) async fn learn_timeline(&mut self) -> Result<(), PostgresFailure> {
        const TIMELINE: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN -1 \
             ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer END";
        // In this order, a pooler that changes servers in between cannot attribute the high
        // timeline of an old system to the new one.
        let system = self.value("SELECT system_identifier FROM pg_control_system()").await?;
        self.timeline = PostgresTimeline { system, number: self.value(TIMELINE).await? };
        if self.timeline.number < 0 { Err(PostgresFailure::Standby) } else { Ok(()) }
    }

    /// Learns which server the configured `address` has led to. Call it after
    /// [`Self::learn_timeline`].
    pub(crate) async fn learn_server(&mut self, address: &str) -> Result<(), PostgresFailure> {
        // On a Unix socket, the server has no address.
        const OWN_ADDRESS: &str =
            "SELECT coalesce(host(inet_server_addr()) || ':' || inet_server_port()::text, '')";
        let own: String = self.value(OWN_ADDRESS).await?;
        self.server = describe(address, &own, self.timeline);
        Ok(())
    }

    /// Whether the server has the tables with all their rows. A restore of a dump creates primary
    /// keys after the rows.
    pub(crate) async fn has_tables(&self, schema: &str) -> Result<bool, PostgresFailure> {
        let tables = ["metadata", "outcomes", "tables_version", "uploads"];
        let tables = tables.map(|table| format!("to_regclass('{schema}.{table}')"));
        let (list, count) = (tables.join(", "), tables.len());
        self.value(&format!(
            "SELECT count(*) = {count} FROM pg_constraint WHERE contype = 'p' AND conrelid IN ({list})"
        ))
        .await
    }

    /// Returns the value of a query, or the default if the server hides it.
    async fn value<T: FromSqlOwned + Default>(&self, sql: &str) -> Result<T, PostgresFailure> {
        match self.query(sql, &[]).await {
            Ok(rows) => Ok(rows.first().map(|row| row.try_get(0)).transpose()?.unwrap_or_default()),
            Err(PostgresFailure::Client(error)) if is_hidden(error.code()) => Ok(T::default()),
            Err(failure) => Err(failure),
        }
    }

    /// Runs a query, and returns its rows. One round trip: the server parses the query each time,
    /// so that pgbouncer may send each to another server connection.
    pub(crate) async fn query(
        &self,
        sql: &str,
        parameters: &[PostgresParameter],
    ) -> Result<Vec<Row>, PostgresFailure> {
        self.has_not_waited.store(false, Ordering::Release);
        let parameters: Vec<(&(dyn ToSql + Sync), Type)> =
            parameters.iter().map(|(value, kind)| (&**value as _, kind.clone())).collect();
        let rows = self.client.query_typed(sql, &parameters).await?;
        // A commit that no longer waits for its standbys succeeds with a warning.
        if self.has_not_waited.load(Ordering::Acquire) {
            return Err(PostgresFailure::NotReplicated);
        }
        Ok(rows)
    }

    /// Runs several statements as one transaction.
    pub(crate) async fn script(&self, sql: &str) -> Result<(), PostgresFailure> {
        Ok(self.client.batch_execute(sql).await?)
    }

    /// Waits until the server has responded to everything. Returns whether the link is still
    /// usable.
    pub(crate) async fn wait_until_idle(&self) -> bool {
        self.client.check_connection().await.is_ok()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }
}

/// Describes a server by the address that was dialed, and by what it reports of itself.
fn describe(dialed: &str, own: &str, timeline: PostgresTimeline) -> String {
    let mut text = format!("PostgreSQL at {dialed}");
    if !own.is_empty() && own != dialed {
        text += &format!(", server {own}");
    }
    if timeline.system != 0 {
        text += &format!(", system identifier {}", timeline.system);
    }
    if timeline.number != 0 {
        text += &format!(", timeline {}", timeline.number);
    }
    text
}

/// Whether a server refuses a function that describes it, as some managed services do.
fn is_hidden(state: Option<&SqlState>) -> bool {
    [
        SqlState::FEATURE_NOT_SUPPORTED,
        SqlState::INSUFFICIENT_PRIVILEGE,
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        SqlState::UNDEFINED_FUNCTION,
    ]
    .iter()
    .any(|known| state == Some(known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_described_by_what_it_reports() {
        assert_eq!(
            describe("db:5432", "10.0.0.2:5432", PostgresTimeline { system: 7, number: 2 }),
            "PostgreSQL at db:5432, server 10.0.0.2:5432, system identifier 7, timeline 2"
        );
        assert_eq!(describe("db:5432", "", PostgresTimeline::default()), "PostgreSQL at db:5432");
    }
}
