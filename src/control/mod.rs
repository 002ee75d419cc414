//! The administrative commands: runs their operations, shows the progress on a terminal, and prints
//! the result.

pub(crate) mod backup;
pub(crate) mod cluster;
mod cluster_table;
pub(crate) mod doctor;
pub(crate) mod export;
pub(crate) mod garbage;
pub(crate) mod import;
pub(crate) mod migrate;
mod registry;
pub(crate) mod replication;
pub(crate) mod restore;
pub(crate) mod retention;
pub(crate) mod rules;
pub(crate) mod scan;
pub(crate) mod scrub;
pub(crate) mod sync;
pub(crate) mod tags;
pub(crate) mod target_arguments;
pub(crate) mod verify_feature;

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Context as _;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde::de::DeserializeOwned;
use serde_json::Value;
use zot_admin::{AdminEvent, AdminOperation, AdminProgress, repository_of};
use zot_config::Config;
use zot_node::admin::check_owners;
use zot_process::{escape, output};
use zot_project_commands::{ApiClient, ConnectionArguments};
use zot_runtime::telemetry::{AuditLog, LogGuard};

use self::target_arguments::TargetArguments;
use crate::{progress::StepTime, readable};

/// The arguments of commands that need the configuration file.
#[derive(Debug, Args)]
pub(crate) struct ControlArguments {
    /// The configuration file that the registry was started with.
    #[arg(value_name = "CONFIG")]
    config: PathBuf,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
}

/// Has a request executed and prints its result: as JSON, or the way `draw` shows it to people.
pub(crate) fn run<T: DeserializeOwned>(
    arguments: &TargetArguments,
    request: &AdminOperation,
    draw: impl FnOnce(Vec<T>) -> String,
) -> ExitCode {
    run_judged(arguments, request, draw, |_| true)
}

/// Like [`run`], but fails after it has printed a result that is not good.
fn run_judged<T: DeserializeOwned>(
    arguments: &TargetArguments,
    request: &AdminOperation,
    draw: impl FnOnce(Vec<T>) -> String,
    is_good: impl FnOnce(&[Value]) -> bool,
) -> ExitCode {
    let json = arguments.connection.json;
    let Some(path) = &arguments.config else {
        return print_remote(&arguments.connection, request, draw, is_good);
    };
    let Some((config, logs)) = output::begin_to_print(path) else { return ExitCode::FAILURE };
    print(json, run_request(&config, request, logs.as_ref()), draw, is_good)
}

/// Prints a result, or the reason why there is none. Fails if it is not good.
fn print<T: DeserializeOwned>(
    json: bool,
    result: anyhow::Result<Vec<Value>>,
    draw: impl FnOnce(Vec<T>) -> String,
    is_good: impl FnOnce(&[Value]) -> bool,
) -> ExitCode {
    let printed = result.and_then(|items| {
        let is_good = is_good(&items);
        let written = if json {
            output::print_json(&(serde_json::to_string_pretty(&items)? + "\n"))
        } else {
            let items = items.into_iter().map(escaped).map(serde_json::from_value);
            output::print(&draw(items.collect::<Result<_, _>>()?))
        };
        written.context("write the result")?;
        Ok(is_good)
    });
    match printed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => output::failed(&error),
    }
}

/// Escapes all strings of a result, so that a newline in one cannot forge a line of the output.
fn escaped(value: Value) -> Value {
    match value {
        Value::String(text) => escape::line(&text).into(),
        Value::Array(items) => items.into_iter().map(escaped).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(name, value)| (name, escaped(value))).collect()
        }
        other => other,
    }
}

/// Opens the audit log for what the command changes itself, because no registry runs, or because
/// several share the stores.
fn audit(config: &Config, logs: &LogGuard) -> anyhow::Result<Option<AuditLog>> {
    // Root changes no stores of another user. The command does not make the file: the registry
    // could not write to one of root, and on another machine its directory may be missing.
    let file =
        config.log.audit.as_ref().filter(|file| file.exists() && check_owners(config).is_ok());
    let audit = file.map(|file| AuditLog::open(output::beside_result(file))).transpose()?;
    audit.iter().for_each(|audit| logs.handle().audit_to(audit));
    Ok(audit)
}

/// Runs an operation through the management API, and prints its result.
fn print_remote<T: DeserializeOwned>(
    connection: &ConnectionArguments,
    operation: &AdminOperation,
    draw: impl FnOnce(Vec<T>) -> String,
    is_good: impl FnOnce(&[Value]) -> bool,
) -> ExitCode {
    let mut items = Vec::new();
    let outcome = receive_items(connection, operation, &mut items);
    if operation.merger().is_none() {
        // The items of several nodes arrive interleaved.
        items.sort_by(|one, other| repository_of(one).cmp(&repository_of(other)));
    }
    match outcome {
        Ok(()) => print(connection.json, Ok(items), draw, is_good),
        // People can use what the other nodes have reported. A script could take it for the whole.
        Err(error) if !connection.json && !items.is_empty() => {
            let _printed = print(false, Ok(items), draw, is_good);
            output::failed(&error.context("the result is incomplete"))
        }
        Err(error) => output::failed(&error),
    }
}

/// Runs an operation through the management API, and returns the parts of its result.
fn run_remotely(
    connection: &ConnectionArguments,
    operation: &AdminOperation,
) -> anyhow::Result<Vec<Value>> {
    let mut items = Vec::new();
    receive_items(connection, operation, &mut items)?;
    Ok(items)
}

/// Adds the parts of a remote operation's result to `items`, also if it fails later.
fn receive_items(
    connection: &ConnectionArguments,
    operation: &AdminOperation,
    items: &mut Vec<Value>,
) -> anyhow::Result<()> {
    let client = ApiClient::connect(connection)?;
    if operation.is_change() {
        output::print_stderr(format_args!("registry: {}", client.base));
    }
    watch(async |take| client.run_operation(operation, take).await, |item| items.push(item))?
}

/// Runs an operation with a configuration, and returns the parts of its result.
fn run_request(
    config: &Config,
    request: &AdminOperation,
    logs: Option<&LogGuard>,
) -> anyhow::Result<Vec<Value>> {
    if matches!(request, AdminOperation::CheckRules { .. } | AdminOperation::ListRefusedImages) {
        let check = async |registry| zot_gateway::check_rules(config, registry, request).await;
        return watch(async |take| registry::with_registry(config, take, check).await, drop)?;
    }
    let _audit =
        logs.filter(|_| request.is_change()).map(|logs| audit(config, logs)).transpose()?;
    let mut items = Vec::new();
    watch(
        async |take| zot_node::admin::send_request(config, request, take).await,
        |item| items.push(item),
    )??;
    Ok(items)
}

/// Does some work. Shows its progress and its remarks, and hands on the parts of its result.
fn watch<T>(
    work: impl AsyncFnOnce(&mut (dyn FnMut(AdminEvent) + Send)) -> T,
    mut take_item: impl FnMut(Value) + Send,
) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Runtime::new().context("start threads")?;
    let (bar, mut step) = (ProgressBar::new_spinner(), None);
    bar.enable_steady_tick(Duration::from_millis(100));
    let mut take = |answer| match answer {
        AdminEvent::Item(item) => take_item(item),
        AdminEvent::Progress(progress) if bar.is_hidden() => print_progress(&mut step, progress),
        AdminEvent::Progress(progress) => show(&bar, progress),
        AdminEvent::Remark(remark) => bar.suspend(|| output::print_stderr(escape::line(&remark))),
    };
    let outcome = runtime.block_on(work(&mut take));
    bar.finish_and_clear();
    Ok(outcome)
}

/// Prints a progress line now and then. `step` is the current one, with its time.
fn print_progress(
    step: &mut Option<(String, StepTime)>,
    AdminProgress { doing, done, all }: AdminProgress,
) {
    if step.as_ref().is_none_or(|(current, _)| *current != doing) {
        *step = Some((doing, StepTime::begin()));
    }
    let Some((doing, time)) = step else { return };
    if !time.is_due() {
        return;
    }
    match time.left(done, all) {
        Some(left) => output::print_stderr(format_args!(
            "{doing}: {} %, {} left",
            done * 100 / all,
            readable::duration(left)
        )),
        None => output::print_stderr(format_args!("{doing}")),
    }
}

/// Shows the progress: as a bar if the whole is known.
fn show(bar: &ProgressBar, AdminProgress { doing, done, all }: AdminProgress) {
    let template =
        if all > 0 { "{bar:40} {percent} % {msg}, {eta} left" } else { "{spinner} {msg}" };
    bar.set_style(
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner()),
    );
    bar.set_message(escape::line(&doing));
    bar.set_length(all);
    bar.set_position(done);
}
