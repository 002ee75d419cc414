//! The rows of projects, roles and robots in a backup.

use tokio::sync::mpsc::Sender;
use zot_contract::ProjectRow;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    backups::{BackupFiles, decode},
    metadata::MetadataStore,
};
use zot_storage::tables::ProjectTable;

use super::{
    BackupRecord, ContentPart,
    part::{decoded, encoded},
    record::{UserRows, read_content},
};

/// Rows read at a time. Each may have 300 KiB.
const PAGE: usize = 200;

/// Sends all rows of projects.
pub(super) async fn list_projects(
    rows: &dyn MetadataStore,
    parts: &Sender<ContentPart>,
) -> Result<()> {
    let mut projects = rows.rows(ProjectTable::after(String::new(), String::new()), PAGE);
    while let Some((key, row)) = projects.next().await? {
        let sent = parts.send(ContentPart::Project { key, value: encoded(&row.value.0) }).await;
        sent.map_err(|_| Error::Interrupted("the backup has ended".into()))?;
    }
    Ok(())
}

/// Reads the rows of projects, roles and robots of a backup, in the order of their keys.
///
/// # Errors
/// Fails if their file is missing or damaged.
#[boxed]
pub async fn read_projects(
    files: &dyn BackupFiles,
    backup: &BackupRecord,
) -> Result<Vec<ProjectRow>> {
    let Some(content) = &backup.projects else { return Ok(Vec::new()) };
    let bytes = read_content(files, &content.digest).await?;
    let rows: UserRows = decode(&bytes, || "projects in the backup".to_owned())?;
    rows.into_iter().map(|(key, value)| Ok(ProjectRow { key, value: decoded(&value)? })).collect()
}
