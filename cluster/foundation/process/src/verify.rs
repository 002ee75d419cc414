//! `verify`: checks a configuration, and the files and services that it names, without changing
//! anything.

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use zot_config::{Config, ConfigError, ConfigProblem, ConfigWarning, KeyPath, ServerProgram};
use zot_runtime::telemetry::LogGuard;

use crate::{
    output,
    services::{self, ReachableServices},
    tls, traces,
};

/// The problems and warnings of a configuration.
#[derive(Debug, Default)]
pub struct ConfigFindings {
    /// The reasons why it cannot be used.
    pub problems: Vec<ConfigProblem>,
    /// Settings that may not do what the user expects.
    pub warnings: Vec<ConfigWarning>,
}

impl From<Vec<ConfigProblem>> for ConfigFindings {
    fn from(problems: Vec<ConfigProblem>) -> Self {
        Self { problems, warnings: Vec::new() }
    }
}

impl From<ConfigWarning> for ConfigFindings {
    fn from(warning: ConfigWarning) -> Self {
        Self { problems: Vec::new(), warnings: vec![warning] }
    }
}

impl ConfigFindings {
    /// Adds the findings of another check.
    #[must_use]
    pub fn and(mut self, others: Self) -> Self {
        self.problems.extend(others.problems);
        self.warnings.extend(others.warnings);
        self
    }
}

/// The arguments of `verify`.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// The configuration file: JSON, YAML or TOML.
    pub config: PathBuf,
    /// Do not connect to the configured services.
    #[arg(long)]
    pub offline: bool,
}

/// Checks a configuration file, and the files and services that it names, as far as `part` uses
/// them. `understood` adds the checks of the gateway and the node, and may use the services that
/// respond.
pub fn verify(
    arguments: &VerifyArguments,
    part: ServerProgram,
    understood: impl AsyncFnOnce(&Config, &ReachableServices) -> ConfigFindings,
) -> ExitCode {
    let path = &arguments.config;
    let Some(logs) = output::logs() else { return ExitCode::FAILURE };
    let loaded = match Config::load(path) {
        Ok(loaded) => loaded,
        Err(error) => {
            output::refuse(&logs, path, &error);
            return ExitCode::FAILURE;
        }
    };
    let ConfigFindings { problems, warnings } =
        check(&loaded.config, part, arguments.offline, understood);
    // A warning often explains a problem, such as a misspelt key for a password that is refused.
    warn(&logs, &[loaded.warnings, warnings].concat());
    if !problems.is_empty() {
        output::refuse(&logs, path, &ConfigError::Invalid { path: path.clone(), problems });
        return ExitCode::FAILURE;
    }
    if logs.is_read_by_people() {
        output::print_stderr(format_args!("{} is valid", path.display()));
    } else {
        tracing::info!(config = %path.display(), "config file is valid");
    }
    ExitCode::SUCCESS
}

fn warn(logs: &LogGuard, warnings: &[ConfigWarning]) {
    if logs.is_read_by_people() {
        for warning in warnings {
            output::print_stderr(format_args!("warning: {warning}"));
        }
    } else {
        output::warn(warnings);
    }
}

fn check(
    config: &Config,
    part: ServerProgram,
    offline: bool,
    understood: impl AsyncFnOnce(&Config, &ReachableServices) -> ConfigFindings,
) -> ConfigFindings {
    let (mut found, silent) =
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(async {
                let (answering, silent) = if offline {
                    (ReachableServices::offline(), Vec::new())
                } else {
                    services::probe(config.services(part)).await
                };
                let mut found = understood(config, &answering).await;
                found.warnings.extend(traces::check(config));
                (found, silent)
            }),
            Err(error) => {
                return vec![ConfigProblem {
                    path: KeyPath::root(),
                    message: format!("cannot be checked: {error}"),
                }]
                .into();
            }
        };
    found.warnings.extend(silent);
    found.warnings.extend(config.missing_scanner(part));
    let (of_certificates, due) = tls::check(config, part);
    found.warnings.extend(due);
    let mut problems = config.check_environment(part);
    let missing = problems.len();
    for deeper in found.problems.into_iter().chain(of_certificates) {
        // A file that cannot be read has one problem, not two, and a problem that two checks find
        // appears once.
        let is_known = problems[..missing].iter().any(|known| known.path.is_within(&deeper.path))
            || problems.contains(&deeper);
        if !is_known {
            problems.push(deeper);
        }
    }
    ConfigFindings { problems, ..found }
}
