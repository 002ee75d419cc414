//! The file that marks a place as one with backups.

use bytes::Bytes;
use zot_macros::boxed;

use super::{
    files::{BackupFiles, from_bytes},
    record::{FORMAT_VERSION, FORMAT_WITHOUT_BLAKE3, VersionedFile, decode, encode, newer},
};
use crate::{Error, Result, layout::OCI_LAYOUT_FILE};

/// The file that says that a place has backups.
pub(super) const MARK: &str = "zot-backup.json";

/// The content of an OCI image layout's marker file.
const LAYOUT_VERSION: &str = r#"{"imageLayoutVersion":"1.0.0"}"#;

/// Whether a place has backups.
///
/// # Errors
/// Fails if a newer release wrote them.
#[boxed]
pub async fn has_backups(files: &dyn BackupFiles) -> Result<bool> {
    let Some(found) = files.read(MARK).await? else { return Ok(false) };
    let VersionedFile { version } = decode(&found, || format!("file `{MARK}` of the backups"))?;
    if version > FORMAT_VERSION {
        Err(Error::damaged(format!("file `{MARK}` of the backups"), newer(version)))
    } else {
        Ok(true)
    }
}

/// Notes that a place is for backups.
#[boxed]
pub async fn begin_backups(files: &dyn BackupFiles) -> Result<()> {
    files.write(OCI_LAYOUT_FILE, from_bytes(Bytes::from_static(LAYOUT_VERSION.as_bytes()))).await?;
    // Last, so that an interrupted start is repeated. Each backup has its own version.
    let mark = encode(&VersionedFile { version: FORMAT_WITHOUT_BLAKE3 })?;
    files.write(MARK, from_bytes(mark)).await?;
    files.sync().await
}
