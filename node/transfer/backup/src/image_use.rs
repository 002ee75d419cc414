//! The sources of images in use in a backup. Only `zot-image-use` interprets their rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use zot_macros::boxed;
use zot_ports::{
    Result,
    backups::{BackupFiles, decode},
};

use super::{
    BackupRecord,
    part::decoded,
    record::{UserRows, read_content},
};

/// Reads the rows of sources and of their images.
///
/// # Errors
/// Fails if their file is missing or damaged.
#[boxed]
pub async fn read_image_use(
    files: &dyn BackupFiles,
    backup: &BackupRecord,
) -> Result<BTreeMap<String, Bytes>> {
    let Some(content) = &backup.image_use else { return Ok(BTreeMap::new()) };
    let bytes = read_content(files, &content.digest).await?;
    let rows: UserRows = decode(&bytes, || "images in use in the backup".to_owned())?;
    rows.into_iter().map(|(key, value)| Ok((key, decoded(&value)?))).collect()
}
