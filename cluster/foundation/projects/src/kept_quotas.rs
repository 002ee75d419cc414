//! The quotas of deleted projects. An owner cannot change a quota, so deleting the project and
//! creating it again must not lift it either.

use serde::{Deserialize, Serialize};
use zot_config::{ByteSize, projects::Project};
use zot_contract::{ProjectRowWrite, Result};

use crate::{
    directory::ProjectDirectory,
    entry::default_quota,
    layout::{decode, encode, kept_quota_key},
    snapshot::ProjectSnapshot,
};

#[derive(Serialize, Deserialize)]
struct KeptQuotaRow {
    bytes: u64,
}

/// The write that goes with the deletion of a project. Without a quota, it removes the row of an
/// earlier project of that name.
pub(crate) fn keep_quota(base: &ProjectSnapshot, name: &str) -> Result<ProjectRowWrite> {
    let key = kept_quota_key(name);
    Ok(match base.project(name).and_then(|entry| entry.project.quota) {
        Some(quota) => ProjectRowWrite::put(key, encode(&KeptQuotaRow { bytes: quota.bytes() })?),
        None => ProjectRowWrite::delete(key),
    })
}

/// For each new project, the quota of the last deleted one of its name, if that is below the
/// default. A larger one was granted to a team, and not to whoever takes its name next.
///
/// The rows change only with the head. So the result is current at the commit of a transaction that
/// is conditional on a snapshot from before this call.
///
/// # Errors
/// The rows cannot be read.
pub async fn kept_quotas(
    directory: &ProjectDirectory,
    projects: &[&Project],
) -> Result<Vec<Option<ByteSize>>> {
    if !directory.follows() {
        return Ok(vec![None; projects.len()]);
    }
    let keys: Vec<String> = projects.iter().map(|project| kept_quota_key(&project.name)).collect();
    let values = directory.rows()?.get_many(&keys).await?;
    let (snapshot, mut quotas) = (directory.current(), Vec::new());
    for ((project, key), value) in projects.iter().zip(&keys).zip(values) {
        let row = value.map(|value| decode::<KeptQuotaRow>(key, &value)).transpose()?;
        let default = default_quota(project, snapshot.config());
        let quota = row.map(|row| ByteSize::of_bytes(row.bytes));
        quotas.push(quota.filter(|quota| default.is_none_or(|default| *quota < default)));
    }
    Ok(quotas)
}
