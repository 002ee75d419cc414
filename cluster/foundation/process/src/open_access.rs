//! The marker of a store that `zot serve` may open without a configuration file, and so without a
//! login.
//!
//! Only that command creates the marker, in a new store. A process that restricts access removes it.
//! So a store that has ever had a login stays closed, even if its configuration file is lost.

use std::{
    fs,
    path::{Path, PathBuf},
};

use zot_config::Config;

/// Returns the path of the marker in the root directory of a store.
#[must_use]
pub fn marker(root: &Path) -> PathBuf {
    root.join("_zot/open-access")
}

/// Removes the markers of all stores, if the configuration has authentication or access control.
pub(crate) fn end_if_restricted(config: &Config) {
    if !config.http.has_logins() && config.http.access_control.is_none() {
        return;
    }
    let markers = config.storage.stores().map(|(_, store)| marker(&store.root_directory));
    for marker in markers.filter(|marker| marker.exists()) {
        if let Err(error) = fs::remove_file(&marker) {
            tracing::warn!(
                file = %marker.display(),
                %error,
                "cannot remove the marker that lets `zot serve` open this store without a login; remove it by hand"
            );
        }
    }
}
