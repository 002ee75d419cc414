//! `ready`: the exit code reports whether the registry on this host is ready.

use std::{path::Path, process::ExitCode, time::Duration};

use anyhow::Context as _;
use zot_config::Config;
use zot_runtime::telemetry;

use crate::output;

/// The longest wait for the registry. Health checks have timeouts of a few seconds themselves.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns success if `ask` finds the registry ready. Otherwise shows the reason.
pub fn ready(path: &Path, ask: impl AsyncFnOnce(Config) -> anyhow::Result<()>) -> ExitCode {
    let config = match Config::load(path) {
        Ok(loaded) => loaded.config,
        Err(error) => {
            output::print_stderr(telemetry::chain(&error));
            return ExitCode::FAILURE;
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let asked = runtime.context("start a thread").and_then(|runtime| {
        let response =
            runtime.block_on(async { tokio::time::timeout(RESPONSE_TIMEOUT, ask(config)).await });
        response.unwrap_or_else(|_| Err(anyhow::anyhow!("no response within {RESPONSE_TIMEOUT:?}")))
    });
    match asked {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            output::print_stderr(format_args!("not ready: {}", telemetry::chain(reason.as_ref())));
            ExitCode::FAILURE
        }
    }
}
