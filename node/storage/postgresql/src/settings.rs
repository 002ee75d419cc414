//! Checks whether the settings of a server suit metadata.

use zot_ports::{Error, Result};

use crate::{
    calls::PostgresDatabase,
    link::{PostgresCall, PostgresSql},
    rows::unreadable,
};

/// The settings that matter, the number of standbys, and whether the server is Neon's. `synchronous_commit` is not among them:
/// the registry sets it for each change.
const SETTINGS: &str = "SELECT current_setting('fsync'), current_setting('synchronous_standby_names'), \
     (SELECT count(*) FROM pg_stat_replication), coalesce(current_setting('neon.tenant_id', true), '') <> ''";

/// The warning about a server that does not wait for its disk.
const NOT_ON_DISK: &str = "PostgreSQL may lose acknowledged metadata changes when its machine fails: set `fsync = on` there";
/// The warning about standbys that may lack the last changes.
const NOT_ON_STANDBYS: &str = "PostgreSQL may lose the last acknowledged metadata changes when a standby takes over: set `synchronous_standby_names` there, \
                               or `synchronous_mode` in Patroni";

/// Returns a warning if the server may lose acknowledged changes. If no primary is found, a server
/// that refuses the login is an error that lasts, even while another one is down.
pub(crate) async fn check(database: &PostgresDatabase) -> Result<Option<&'static str>> {
    let sql = PostgresSql::Query(SETTINGS.to_owned());
    let call = PostgresCall { name: "read_settings", sql, is_change: false };
    let rows = database.attempts(call).await.map_err(|failure| {
        if failure.is_refused() {
            Error::remote("connect to PostgreSQL", failure)
        } else {
            database.error("read_settings", failure)
        }
    })?;
    let Some(row) = rows.first() else { return Ok(None) };
    let fsync: &str = row.try_get(0).map_err(unreadable)?;
    let synchronous: &str = row.try_get(1).map_err(unreadable)?;
    let standbys: i64 = row.try_get(2).map_err(unreadable)?;
    let has_standbys = standbys > 0 || database.pool.dialer.servers() > 1;
    let is_neon: bool = row.try_get(3).map_err(unreadable)?;
    Ok(if is_neon {
        // Its commits wait for a quorum of storage servers, and not for its own disk.
        None
    } else if fsync == "off" {
        Some(NOT_ON_DISK)
    } else {
        (has_standbys && synchronous.trim().is_empty()).then_some(NOT_ON_STANDBYS)
    })
}
