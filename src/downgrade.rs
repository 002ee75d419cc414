//! `zot downgrade`: lowers the format of stores, so that the previous release opens them.

use std::{collections::BTreeMap, path::Path, process::ExitCode};

use zot_config::Config;
use zot_process::output;

/// Lowers the format of every store whose metadata is in a database.
pub(crate) fn downgrade(path: &Path) -> ExitCode {
    let Some((loaded, logs)) = output::begin(path) else { return ExitCode::FAILURE };
    output::warn(&loaded.warnings);
    let formats = match run(&loaded.config) {
        Ok(formats) => formats,
        Err(error) => return output::fail(&logs, "could not lower the format", error.as_ref()),
    };
    if formats.is_empty() {
        tracing::info!("nothing to do: no store has its metadata in a database");
    }
    for (store, format) in formats {
        match format {
            Some(format) => tracing::info!(
                store,
                "{store} has format {format}, the oldest that its content allows"
            ),
            None => tracing::info!(store, "nothing to do: {store} has no metadata"),
        }
    }
    ExitCode::SUCCESS
}

fn run(config: &Config) -> anyhow::Result<BTreeMap<String, Option<u32>>> {
    Ok(tokio::runtime::Runtime::new()?.block_on(zot_node::downgrade(config))?)
}
