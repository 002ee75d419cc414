//! `--dry-run` of `zot rebuild` and `zot pair`.

use std::{path::Path, process::ExitCode};

use anyhow::ensure;
use zot_config::Config;
use zot_node::{StoreRepair, admin::check_owners};
use zot_process::output;

/// Prints what a repair would do with each store.
pub(crate) fn preview(path: &Path, repair: StoreRepair) -> ExitCode {
    let Some((config, _logs)) = output::begin_to_print(path) else { return ExitCode::FAILURE };
    run(config, repair).map_or_else(|error| output::failed(&error), |()| ExitCode::SUCCESS)
}

fn run(mut config: Config, repair: StoreRepair) -> anyhow::Result<()> {
    check_owners(&config)?;
    let _temporary = zot_process::provide_temporary_directory(&mut config)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let previews = runtime.block_on(zot_node::preview_repair(&config, repair))?;
    ensure!(!previews.is_empty(), crate::pair::NOTHING_TO_PAIR);
    for (store, preview) in previews {
        output::print(&format!("{store}: {preview}\n"))?;
    }
    Ok(())
}
