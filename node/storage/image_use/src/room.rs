//! Shares the limit of sources among tenants. A *tenant* is a user, or all robots of a project.

use zot_contract::{Result, USE_SOURCES_MAX, UseReport};

use crate::{record::UseSourceRow, refused};

const TENANT_SOURCES_MAX: usize = 250;

/// The last sources are for tenants with only a few, because one user may own several projects.
const RESERVED_SOURCES: usize = 250;
const SMALL_TENANT_SOURCES_MAX: usize = 5;

/// A robot logs in as `robot+PROJECT+NAME`.
fn tenant_of(login: &str) -> &str {
    login.rsplit_once('+').filter(|_| login.starts_with("robot+")).map_or(login, |it| it.0)
}

/// Fails if there is no room for another source. Retired ones may take as much again.
pub(crate) fn check_room(rows: &[(String, UseSourceRow)], report: &UseReport) -> Result<()> {
    let (source, own) = (&report.source, Some(tenant_of(&report.reporter)));
    let has_reached = |tenant: Option<&str>, limit: usize| {
        let all = rows.iter().filter(|(name, row)| {
            name != source && tenant.is_none_or(|it| it == tenant_of(&row.reporter))
        });
        let live = all.clone().filter(|(_, row)| row.retired_unix_ms().is_none());
        live.count() >= limit || all.count() >= 2 * limit
    };
    let (whose, limit) = if has_reached(None, USE_SOURCES_MAX) {
        ("the registry", USE_SOURCES_MAX)
    } else if has_reached(own, TENANT_SOURCES_MAX) {
        ("a project or a user", TENANT_SOURCES_MAX)
    } else if has_reached(None, USE_SOURCES_MAX - RESERVED_SOURCES)
        && has_reached(own, SMALL_TENANT_SOURCES_MAX)
    {
        ("the registry is near its limit, so a project or a user", SMALL_TENANT_SOURCES_MAX)
    } else {
        return Ok(());
    };
    Err(refused(format!(
        "cannot add the source {source}: {whose} may have {limit} sources, and as many removed ones in their grace period. Reuse a name, or remove a source"
    )))
}
