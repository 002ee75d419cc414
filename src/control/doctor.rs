//! `zot doctor`: says whether a registry is healthy, and what to do if it is not.

use std::{
    fs::OpenOptions,
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, anyhow};
use clap::Args;
use serde_json::{Value, json};
use zot_admin::{
    AdminEvent, AdminOperation, HealthCheck, HealthDiagnosis, HealthFinding, ProcessReport,
};
use zot_config::Config;
use zot_process::{certificate_findings, output, table::align};
use zot_project_commands::{ApiClient, ConnectionArguments};
use zot_runtime::telemetry::chain;

use super::{escaped, target_arguments::TargetArguments};
use crate::readable;

/// How long the registry may take, so that the command ends within five seconds.
const DIAGNOSED_WITHIN: Duration = Duration::from_millis(4700);

/// The arguments of the command.
#[derive(Debug, Args)]
pub(crate) struct DoctorArguments {
    #[command(flatten)]
    target: TargetArguments,
    /// Also write the result and the configuration, without its secrets, to a new file for a bug
    /// report.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

/// Runs the command. Fails if there is a problem.
pub(crate) fn run(arguments: &DoctorArguments) -> ExitCode {
    let TargetArguments { config, connection } = &arguments.target;
    let diagnosis = match config {
        Some(path) => diagnose_with_file(path),
        None => diagnose_remotely(connection, arguments.bundle.is_some()).unwrap_or_else(unchecked),
    };
    let bundled = arguments.bundle.as_deref().map_or(Ok(()), |file| write_bundle(file, &diagnosis));
    let is_healthy = !diagnosis.findings.iter().any(HealthFinding::is_problem);
    let result = json!(HealthDiagnosis { configuration: None, ..diagnosis });
    match print(result, connection.json).and(bundled) {
        Ok(()) if is_healthy => ExitCode::SUCCESS,
        Ok(()) => ExitCode::FAILURE,
        Err(error) => output::failed(&error),
    }
}

fn unchecked(error: anyhow::Error) -> HealthDiagnosis {
    HealthDiagnosis::unchecked(&chain(error.as_ref()).to_string())
}

fn diagnose_with_file(path: &Path) -> HealthDiagnosis {
    let config = match Config::load(path) {
        Ok(loaded) => loaded.config,
        Err(error) => {
            let cause = chain(&error).to_string();
            let skipped = "no process was examined, because the file cannot be used";
            let findings = vec![
                HealthCheck::CONFIG.problem("", &cause),
                HealthCheck::UNCHECKED.problem("", skipped),
            ];
            return HealthDiagnosis::new(Vec::new(), findings);
        }
    };
    let diagnosed = in_time(async {
        match &config.cluster {
            Some(cluster) => zot_gateway::diagnose_cluster(cluster).await,
            None => {
                Ok(HealthDiagnosis::new(zot_node::admin::report_health(&config).await?, Vec::new()))
            }
        }
    });
    let mut diagnosis = diagnosed.unwrap_or_else(unchecked);
    // An expired certificate may be the reason why nobody responds.
    diagnosis.add_findings(certificate_findings(&config));
    HealthDiagnosis { configuration: Some(json!(config)), ..diagnosis }
}

fn diagnose_remotely(
    connection: &ConnectionArguments,
    is_bundle: bool,
) -> anyhow::Result<HealthDiagnosis> {
    let client = ApiClient::connect(connection)?;
    let operation = if is_bundle {
        AdminOperation::DiagnoseWithConfiguration
    } else {
        AdminOperation::Diagnose
    };
    let mut result = Value::Null;
    let mut take = |event| {
        if let AdminEvent::Item(item) = event {
            result = item;
        }
    };
    in_time(client.run_operation(&operation, &mut take))?;
    serde_json::from_value(result).context("read the diagnosis: use the release of the registry")
}

fn in_time<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("start a runtime")?;
    let outcome = runtime.block_on(async { tokio::time::timeout(DIAGNOSED_WITHIN, work).await });
    // A DNS lookup cannot be cancelled.
    runtime.shutdown_background();
    outcome.map_err(|_| anyhow!("the registry does not respond within {DIAGNOSED_WITHIN:?}"))?
}

/// Overwrites nothing, because the configuration file is easily named by mistake.
fn write_bundle(file: &Path, diagnosis: &HealthDiagnosis) -> anyhow::Result<()> {
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
    let text = format!("{:#}\n", json!(diagnosis));
    let written = created.and_then(|mut created| created.write_all(text.as_bytes()));
    written.with_context(|| format!("write the bundle to the new file `{}`", file.display()))
}

fn print(result: Value, is_json: bool) -> anyhow::Result<()> {
    let written = if is_json {
        output::print_json(&format!("{result:#}\n"))
    } else {
        output::print(&draw(&serde_json::from_value(escaped(result))?))
    };
    written.context("write the result")
}

fn draw(diagnosis: &HealthDiagnosis) -> String {
    let mut text = draw_processes(&diagnosis.processes);
    for finding in &diagnosis.findings {
        let HealthFinding { check, severity, processes, cause, consequence, next_step, .. } =
            finding;
        text += &format!("{} [{check}]: {cause}\n", severity.name());
        if !processes.is_empty() && diagnosis.processes.len() > 1 {
            text += &format!("  on:     {}\n", processes.join(", "));
        }
        text += &format!("  effect: {consequence}\n  next:   {next_step}\n\n");
    }
    let problems = diagnosis.findings.iter().filter(|finding| finding.is_problem()).count();
    let warnings = readable::count(diagnosis.findings.len() - problems, "warning");
    text + &format!("{}, {warnings}\n", readable::count(problems, "problem"))
}

fn draw_processes(processes: &[ProcessReport]) -> String {
    let mut text = String::new();
    if processes.is_empty() {
        return text;
    }
    let mut rows = vec![["PROCESS", "VERSION", "STORE", "GUARD", "DATABASE"].map(str::to_owned)];
    for ProcessReport { name, version, stores, .. } in processes {
        if stores.is_empty() {
            rows.push([name.as_str(), version.as_str(), "", "", ""].map(str::to_owned));
        }
        for store in stores {
            let service = store.bucket_service.as_ref().map(|address| format!(" at {address}"));
            rows.push([
                name.clone(),
                version.clone(),
                format!("{}{}", store.place, service.unwrap_or_default()),
                store.guard.clone().unwrap_or_default(),
                store.database_server.clone().unwrap_or_default(),
            ]);
        }
    }
    align(&mut text, &rows);
    if let Some(last) = processes.iter().filter_map(|process| process.last_backup_unix_ms).min() {
        text += &format!("\nlast backup: {}\n", readable::date(last));
    }
    text + "\n"
}
