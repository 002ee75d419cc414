//! The findings about the stores of a node, and about the other processes that use them.

use tokio::time::timeout;
use zot_admin::{HealthCheck, HealthFinding, ProcessReport};
use zot_macros::boxed;
use zot_runtime::telemetry::chain;
use zot_store_guard::{GuardState, StoreStart, WriterGuard};
use zot_timing::readable;

use super::READ_WITHIN;
use crate::{StorageNode, stores::OpenedStore};

/// What only the store itself knows.
pub(super) struct StoreReading {
    foreign_start: Option<StoreStart>,
    last_backup_unix_ms: Option<u64>,
}

/// Reads from the metadata and the blobs of a store.
#[boxed]
pub(super) async fn read(store: &OpenedStore) -> Result<StoreReading, String> {
    let content = &store.engine.content;
    let foreign_start = async {
        match &store.writer_guard {
            Some(guard) => guard.foreign_start().await,
            None => Ok(None),
        }
    };
    let reading = async {
        tokio::try_join!(content.probe(), foreign_start, zot_backup::last_backup_unix_ms(content))
    };
    match timeout(READ_WITHIN, reading).await {
        Ok(Ok(((), foreign_start, last_backup_unix_ms))) => {
            Ok(StoreReading { foreign_start, last_backup_unix_ms })
        }
        Ok(Err(error)) => Err(chain(&error).to_string()),
        Err(_) => Err(format!("no response within {} s", READ_WITHIN.as_secs())),
    }
}

/// Adds the stores to a report. There is one of the `readings` for each.
pub(super) fn describe(
    node: &StorageNode,
    readings: Vec<Result<StoreReading, String>>,
    report: &mut ProcessReport,
) {
    if let Some(Ok(default)) = readings.first() {
        report.last_backup_unix_ms = default.last_backup_unix_ms;
        report
            .findings
            .extend(HealthFinding::of_backup(default.last_backup_unix_ms, report.unix_ms));
    }
    for (store, reading) in node.stores().iter().zip(readings) {
        let place = store.location();
        let findings = &mut report.findings;
        match reading {
            Ok(reading) => findings.extend(reading.foreign_start.map(|it| foreign(place, &it))),
            Err(reason) => {
                let cause = format!("`{place}` cannot be read: {reason}");
                findings.push(HealthCheck::STORE.problem(place, &cause));
            }
        }
        if store.is_replaced() {
            let cause = format!("another registry has taken over `{place}`, which the log names");
            findings.push(HealthCheck::SECOND_WRITER.problem(place, &cause));
        }
        if store.identity_object.as_ref().is_some_and(|object| object.has_disappeared()) {
            let cause =
                format!("`_zot/store.json` disappeared from `{place}`, and was written again");
            findings.push(HealthCheck::LOST_OBJECT.warning(place, &cause));
        }
        if let Some(held) = store.garbage.as_ref().map(|it| it.held()).filter(|held| *held > 0) {
            let held = readable::count(held, "repository");
            let cause = format!("at its last run, retention was on hold in {held} of `{place}`");
            findings.push(HealthCheck::RETENTION_HOLD.warning(place, &cause));
        }
        if let Some(guard) = &store.writer_guard {
            describe_guard(guard, place, node.is_clustered(), report);
        }
    }
}

fn foreign(place: &str, start: &StoreStart) -> HealthFinding {
    let cause = format!(
        "another database has used `{place}`: {} started on it at {}, connected to {}",
        start.address,
        readable::date(start.unix_ms),
        start.database_server.as_deref().unwrap_or("an unknown server"),
    );
    HealthCheck::FOREIGN_START.warning(place, &cause)
}

fn describe_guard(
    guard: &WriterGuard,
    place: &str,
    is_clustered: bool,
    report: &mut ProcessReport,
) {
    let findings = &mut report.findings;
    let state = match guard.state() {
        GuardState::SoleWriter => "sole-writer",
        GuardState::Unconfirmed => {
            let cause = format!("it is not confirmed that only this registry writes to `{place}`");
            findings.push(HealthCheck::UNCONFIRMED_WRITER.warning(place, &cause));
            "unconfirmed"
        }
        GuardState::Conflict(conflict) => {
            let cause = format!("`{place}`: {conflict}");
            findings.push(HealthCheck::SECOND_WRITER.problem(place, &cause));
            "conflict"
        }
    };
    for dispute in guard.route_disputes() {
        findings.push(HealthCheck::ROUTES.problem("storage.subPaths", &dispute.to_string()));
    }
    // The reports of a cluster are compared. Processes without one know each other only from here.
    if !is_clustered {
        for (key, others) in guard.differences() {
            let others: Vec<String> = others.iter().map(ToString::to_string).collect();
            let cause = format!("`{key}` is not the same here as in {}", others.join(", "));
            findings.push(HealthCheck::DIFFERENT_CONFIG.problem(&key, &cause));
        }
    }
    if let Some(store) = report.stores.iter_mut().find(|store| store.place == place) {
        store.database_server = guard.database_server();
        store.guard = Some(state.to_owned());
    }
}
