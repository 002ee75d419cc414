//! `zot downgrade`: lowers the format of stores, so that the previous release opens them.

use std::{path::Path, process::ExitCode};

use anyhow::Context as _;
use zot_config::Config;
use zot_process::output;

/// Lowers the format of every store whose metadata is in a database.
pub(crate) fn downgrade(path: &Path) -> ExitCode {
    let Some((config, _logs)) = output::begin_to_print(path) else { return ExitCode::FAILURE };
    match run(&config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => output::failed(&error),
    }
}

fn run(config: &Config) -> anyhow::Result<()> {
    let formats = tokio::runtime::Runtime::new()?
        .block_on(zot_node::downgrade(config))
        .context("could not lower the format")?;
    if formats.is_empty() {
        output::print("nothing to do: no store has its metadata in a database\n")?;
    }
    for (store, format) in formats {
        output::print(&match format {
            Some(format) => {
                format!("{store} has format {format}, the oldest that its content allows\n")
            }
            None => format!("nothing to do: {store} has no metadata\n"),
        })?;
    }
    Ok(())
}
