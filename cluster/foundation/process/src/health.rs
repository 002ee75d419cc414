//! What every gateway and node says about itself for `zot doctor`. Like its log and its metrics, that
//! belongs to the process.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;
use zot_admin::{HealthCheck, HealthFinding, ProcessReport, StoreReport};
use zot_config::{
    Config, ConfigWarning, ServerProgram, shared_sections::SharedSection, storage::StorageDriver,
};
use zot_runtime::{tls::TlsSource, version};
use zot_timing::now_unix_ms;

use crate::section_digest::section_digest;

static STATE: LazyLock<Mutex<ProcessState>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct ProcessState {
    program: Option<ServerProgram>,
    /// The part of the report that changes only with the configuration.
    report: ProcessReport,
    /// The current findings, by their source.
    findings: BTreeMap<&'static str, Vec<HealthFinding>>,
    /// The certificates in use, by their settings.
    certificates: BTreeMap<&'static str, Arc<TlsSource>>,
}

/// Describes this process from memory. A node adds the state of its stores.
pub fn process_report() -> ProcessReport {
    let state = STATE.lock();
    let mut report = ProcessReport { unix_ms: now_unix_ms(), ..state.report.clone() };
    for findings in state.findings.values() {
        report.add_findings(findings.clone());
    }
    for (setting, source) in &state.certificates {
        if let Some(valid) = source.valid_unix_ms() {
            report.certificates.insert((*setting).to_owned(), valid.end);
            report.findings.extend(HealthFinding::of_certificate(setting, &valid, report.unix_ms));
        }
    }
    report
}

/// Notes that this process starts as a `program`.
pub(crate) fn note_start(program: ServerProgram) {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let mut state = STATE.lock();
    state.program = Some(program);
    state.report = ProcessReport {
        name: host.clone(),
        role: program.name().to_owned(),
        host,
        pid: std::process::id().into(),
        started_unix_ms: now_unix_ms(),
        version: version::full(),
        ..ProcessReport::default()
    };
}

/// Notes the configuration that this process runs with from now on.
pub(crate) fn note_config(config: &Config, warnings: &[ConfigWarning]) {
    let program = STATE.lock().program;
    let has_stores = program != Some(ServerProgram::Gateway);
    let mut sections = BTreeMap::new();
    for section in SharedSection::ALL {
        // The file of a gateway needs no storage, and that of a node no access rules.
        let is_applied = if section == SharedSection::AccessControl {
            program != Some(ServerProgram::Node)
        } else {
            has_stores
        };
        if is_applied {
            sections.insert(section.key().to_owned(), section_digest(section, config));
        }
    }
    let mut stores: Vec<StoreReport> = Vec::new();
    for (_, store) in config.storage.stores() {
        let place = store.location();
        if has_stores && stores.iter().all(|known| known.place != place) {
            let bucket_service = store.storage_driver.as_ref().and_then(StorageDriver::address);
            stores.push(StoreReport { place, bucket_service, ..StoreReport::default() });
        }
    }
    let findings = warnings.iter().map(|ConfigWarning { path, message }| {
        HealthCheck::CONFIG.warning(path.as_str(), &format!("`{path}`: {message}"))
    });
    note_findings("warnings", findings.collect());
    let mut state = STATE.lock();
    state.report.sections = sections;
    state.report.stores = stores;
}

/// Replaces the findings of a source.
pub(crate) fn note_findings(source: &'static str, findings: Vec<HealthFinding>) {
    STATE.lock().findings.insert(source, findings);
}

/// Notes that this process uses the certificate of a setting.
pub(crate) fn note_certificate(setting: &'static str, source: Arc<TlsSource>) {
    STATE.lock().certificates.insert(setting, source);
}
