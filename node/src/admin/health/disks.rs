//! The findings about the disks and the quotas of a node.

use std::path::Path;

use rustix::{
    fs::{Access, AtFlags, CWD, accessat},
    io::Errno,
};
use zot_admin::{HealthCheck, HealthFinding};
use zot_runtime::tasks::spawn_blocking;

use crate::StorageNode;

/// Finds what is nearly full, and directories that cannot be written.
pub(super) async fn examine(node: &StorageNode) -> Vec<HealthFinding> {
    let directories = node.disks().to_vec();
    let checking =
        spawn_blocking(move || directories.iter().filter_map(|it| unwritable(it)).collect());
    let unchecked =
        |_| vec![HealthCheck::UNCHECKED.problem("", "the directories could not be checked")];
    let mut findings = checking.await.unwrap_or_else(unchecked);
    findings.extend(node.limited_spaces().await.iter().filter_map(HealthFinding::of_space));
    findings
}

/// Finds lost permissions, and a file system that the kernel has made read-only after an error.
fn unwritable(directory: &Path) -> Option<HealthFinding> {
    let checked = accessat(CWD, directory.join("."), Access::WRITE_OK, AtFlags::EACCESS);
    // Some directories are created at their first use.
    let error = checked.err().filter(|error| *error != Errno::NOENT)?;
    let name = directory.display().to_string();
    Some(HealthCheck::DIRECTORY.problem(&name, &format!("`{name}` cannot be written: {error}")))
}
