//! `generated.yaml`, the configuration that `zot serve` writes from its flags.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    path::Path,
};

use anyhow::Context as _;
use zot_config::Config;
use zot_process::open_access;

use super::directory::{GENERATED_CONFIG, RegistryDirectory};

/// The beginning of the file, which distinguishes it from another program's file of that name.
pub(super) const HEADER: &str = "# Do not edit: `zot serve` writes this file";

/// Returns whether `zot serve` wrote this file. A copy under another name belongs to the user.
pub(super) fn is_generated(path: &Path) -> bool {
    let mut start = [0; HEADER.len()];
    path.ends_with(GENERATED_CONFIG)
        && path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == HEADER.as_bytes()
}

/// Returns the `--mirror` flags of the last start. An invalid file has none.
pub(super) fn mirrors(directory: &RegistryDirectory) -> Vec<String> {
    let path = directory.generated_config();
    let loaded = is_generated(path.as_ref()).then(|| Config::load(path.as_ref()).ok()).flatten();
    let sync = loaded.and_then(|loaded| loaded.config.extensions.sync);
    sync.into_iter().flat_map(|sync| sync.registries).flat_map(|entry| entry.hosts).collect()
}

/// Removes the file, unless a registry is running with it: that one would log a failed reload, and
/// commands still need the file to reach it.
pub(super) fn remove_if_unused(directory: &RegistryDirectory) -> anyhow::Result<()> {
    let path = directory.generated_config();
    let marker = File::open(open_access::marker(directory.store().as_ref()));
    let is_unused = match &marker {
        Ok(marker) => marker.try_lock().is_ok(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    if is_unused && is_generated(path.as_ref()) {
        fs::remove_file(&path).with_context(|| format!("remove `{path}`"))?;
    }
    Ok(())
}
