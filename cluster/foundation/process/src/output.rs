//! The output of commands: text on standard error for people, and log lines for machines. On a
//! terminal, which shows both, each message appears once.

use std::{
    fs::{self, File},
    io::{IsTerminal as _, Write},
    os::{fd::AsFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use zot_config::{
    Config, ConfigError, ConfigWarning, DIST_SPEC_VERSION, LoadedConfig,
    log::{LogConfig, LogFormatConfig as Format, LogLevelConfig},
};
use zot_runtime::{
    telemetry::{self, LogFormat, LogGuard, LogLevel, LogOptions},
    version::{self, VERSION},
};

use crate::escape;

/// The name of standard error.
const STANDARD_ERROR: &str = "/dev/stderr";

/// Shows the usage. Returns success if the user asked for it, and failure after an invalid command
/// line.
pub fn usage(error: &clap::Error) -> ExitCode {
    // If this fails, there is no other output to report it on.
    error.print().ok();
    if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

/// Shows the help.
pub fn help(command: &mut clap::Command) -> ExitCode {
    command.print_help().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Shows the versions; for machines, in the format of zot's log.
pub fn version(binary_type: &'static str) -> ExitCode {
    let Some(logs) = logs() else { return ExitCode::FAILURE };
    let (version, commit) = (VERSION, version::commit());
    if logs.is_read_by_people() {
        // If this fails, there is no other output to report it on.
        writeln!(std::io::stdout(), "zot {version} ({binary_type}), commit {commit}, OCI distribution specification {DIST_SPEC_VERSION}")
            .ok();
    } else {
        tracing::info!(
            "distribution-spec" = DIST_SPEC_VERSION,
            version,
            commit,
            "binary-type" = binary_type,
            "version"
        );
    }
    ExitCode::SUCCESS
}

/// Starts a log on standard output, for commands without a configuration.
pub fn logs() -> Option<LogGuard> {
    logging(&LogConfig { level: LogLevelConfig::Info, ..LogConfig::default() })
}

/// Starts a log in a file, or on standard output without one, for commands whose result is a log.
pub fn logs_in(output: Option<PathBuf>) -> Option<LogGuard> {
    logging(&LogConfig { level: LogLevelConfig::Info, output, ..LogConfig::default() })
}

fn logging(log: &LogConfig) -> Option<LogGuard> {
    match telemetry::init(&options(log)) {
        Ok(guard) => Some(guard),
        Err(error) => {
            print_stderr(format_args!("cannot write logs: {}", telemetry::chain(&error)));
            None
        }
    }
}

/// The level of a configuration.
pub(crate) fn level(log: &LogConfig) -> LogLevel {
    match log.level {
        LogLevelConfig::Debug => LogLevel::Debug,
        LogLevelConfig::Info => LogLevel::Info,
        LogLevelConfig::Warn => LogLevel::Warn,
        LogLevelConfig::Error => LogLevel::Error,
    }
}

fn options(log: &LogConfig) -> LogOptions {
    let format = match log.format {
        Some(Format::Text) => LogFormat::Text,
        None if log.output.is_none() && std::io::stdout().is_terminal() => LogFormat::Text,
        Some(Format::Json) | None => LogFormat::Json,
    };
    LogOptions { level: level(log), output: log.output.clone(), format }
}

/// Reads a configuration and starts its log. If the configuration is invalid, shows all problems
/// and returns `None`.
pub fn begin(path: &Path) -> Option<(LoadedConfig, LogGuard)> {
    match Config::load(path) {
        Ok(loaded) => {
            let logs = logging(&loaded.config.log)?;
            Some((loaded, logs))
        }
        Err(error) => {
            refuse(&logs()?, path, &error);
            None
        }
    }
}

/// Reads a configuration for a command that prints its result. Standard output is free for that:
/// the log goes to the configured file if it exists and is not standard output, or else to standard
/// error from level warn on. If the configuration is invalid, shows all problems and returns
/// `None`.
pub fn begin_to_print(path: &Path) -> Option<(Config, Option<LogGuard>)> {
    let config =
        Config::load(path).map_err(|error| print_stderr(telemetry::chain(&error))).ok()?.config;
    let logs = match &config.log.output {
        // The command does not make the file: the registry could not write to one of root.
        Some(file) if file.exists() && !is_standard_output(file) => logging(&config.log),
        // Not every user can open standard error by its name. Then there is no place for warnings.
        _ => [STANDARD_ERROR, "/dev/null"].into_iter().find_map(|output| {
            telemetry::init(&LogOptions {
                level: LogLevel::Warn,
                output: Some(output.into()),
                format: LogFormat::Text,
            })
            .ok()
        }),
    };
    Some((config, logs))
}

/// Returns the file for the log lines of a command that prints its result: standard error if `file`
/// is standard output, or else `file`.
pub fn beside_result(file: &Path) -> &Path {
    if is_standard_output(file) { Path::new(STANDARD_ERROR) } else { file }
}

/// Returns whether a file is standard output. It has several names, such as `/dev/stdout` and links
/// to it.
fn is_standard_output(file: &Path) -> bool {
    let output = std::io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .and_then(|output| File::from(output).metadata());
    let both = output.ok().zip(fs::metadata(file).ok());
    both.is_some_and(|(output, file)| (output.dev(), output.ino()) == (file.dev(), file.ino()))
}

/// Logs the warnings about a configuration.
pub fn warn(warnings: &[ConfigWarning]) {
    for warning in warnings {
        tracing::warn!(key = %warning.path, "{}", warning.message);
    }
}

/// Writes the result of a command to standard output, with control characters escaped. Newlines
/// stay, so values that may have one need [`escape::line`] first.
pub fn print(text: &str) -> std::io::Result<()> {
    std::io::stdout().write_all(escape::lines(text).as_bytes())
}

/// Writes JSON to standard output, with control characters escaped.
pub fn print_json(json: &str) -> std::io::Result<()> {
    std::io::stdout().write_all(escape::json(json).as_bytes())
}

/// Writes a message for people to standard error, with control characters escaped.
pub fn print_stderr(text: impl std::fmt::Display) {
    // If this fails, there is no other output to report it on.
    writeln!(std::io::stderr(), "{}", escape::lines(&text.to_string())).ok();
}

/// Reports an invalid configuration.
pub(crate) fn refuse(logs: &LogGuard, path: &Path, error: &ConfigError) {
    print_stderr(telemetry::chain(error));
    if !logs.is_read_by_people() {
        tracing::error!(config = %path.display(), error = %telemetry::chain(error), "invalid config file");
    }
}

/// Reports the failure of a command without a log of its own.
pub fn failed(error: &anyhow::Error) -> ExitCode {
    print_stderr(telemetry::chain(error.as_ref()));
    ExitCode::FAILURE
}

/// Reports the failure of a command. `what` is the message in the log.
pub fn fail(
    logs: &LogGuard,
    what: &'static str,
    error: &(dyn std::error::Error + 'static),
) -> ExitCode {
    print_stderr(telemetry::chain(error));
    if !logs.is_read_by_people() {
        tracing::error!(error = %telemetry::chain(error), "{what}");
    }
    ExitCode::FAILURE
}
