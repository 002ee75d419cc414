//! `zot pair`: pairs a bucket with its metadata.

use std::{collections::BTreeMap, path::Path, process::ExitCode};

use anyhow::ensure;
use zot_config::Config;
use zot_node::admin::check_owners;
use zot_process::output;

pub(crate) const NOTHING_TO_PAIR: &str =
    "no store of this configuration has its images in a bucket, so there is nothing to pair";

/// Pairs every bucket of a configuration with the metadata beside it.
pub(crate) fn pair(path: &Path) -> ExitCode {
    let Some((loaded, logs)) = output::begin(path) else { return ExitCode::FAILURE };
    output::warn(&loaded.warnings);
    match run(loaded.config) {
        Ok(stores) => {
            for (store, is_empty) in stores {
                let next = if is_empty {
                    ". The metadata is empty: the next start rebuilds it from the image layouts"
                } else {
                    ""
                };
                tracing::info!(
                    store,
                    "{store} and the metadata that the configuration names belong together from now on{next}"
                );
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            output::fail(&logs, "could not pair the bucket with its metadata", error.as_ref())
        }
    }
}

fn run(mut config: Config) -> anyhow::Result<BTreeMap<String, bool>> {
    check_owners(&config)?;
    let _temporary = zot_process::provide_temporary_directory(&mut config)?;
    let paired = tokio::runtime::Runtime::new()?.block_on(zot_node::pair(&config))?;
    ensure!(!paired.is_empty(), NOTHING_TO_PAIR);
    Ok(paired)
}
