//! The port for backups: a directory or bucket with files, of which one marks it as such.

use std::{fmt::Debug, path::PathBuf};

use bytes::Bytes;
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use zot_macros::boxed;

use crate::{Error, Result, addresses::OCI_LAYOUT_FILE, blobs::Pieces, layouts::OCI_LAYOUT};

/// The file that says that a place has backups.
pub const MARK: &str = "zot-backup.json";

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
    files.write(OCI_LAYOUT_FILE, from_bytes(Bytes::from_static(OCI_LAYOUT))).await?;
    // Last, so that an interrupted start is repeated. Each backup has its own version.
    let mark = encode(&VersionedFile { version: FORMAT_WITHOUT_BLAKE3 })?;
    files.write(MARK, from_bytes(mark)).await?;
    files.sync().await
}

/// The files of backups, in a directory or in a bucket. Names are relative paths.
///
/// # Contract
/// - A file has all of its bytes or does not exist. Writing it again replaces it as a whole.
/// - After [`BackupFiles::sync`], everything that was written before survives a power cut.
#[boxed]
pub trait BackupFiles: Debug + Send + Sync {
    /// Lists the files in a folder, with their sizes. A folder that does not exist has none.
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>>;

    /// Reads a file, if it exists.
    async fn read(&self, name: &str) -> Result<Option<Bytes>>;

    /// Reads a file in pieces, if it exists.
    async fn open(&self, name: &str) -> Result<Option<Pieces>>;

    /// Writes a file. If `content` fails, returns that failure and writes nothing.
    async fn write(&self, name: &str, content: Pieces) -> Result<()>;

    /// Makes everything durable.
    async fn sync(&self) -> Result<()>;

    /// Removes a file, if it exists.
    async fn remove(&self, name: &str) -> Result<()>;

    /// The bytes for which there is room, if that is limited.
    async fn room(&self) -> Result<Option<u64>>;

    /// The directory or bucket, for people.
    fn location(&self) -> String;

    /// A local directory with room for temporary files.
    fn scratch(&self) -> PathBuf;

    /// Lets other processes write backups.
    async fn close(&self) -> Result<()> {
        Ok(())
    }
}

/// Bytes in memory as content.
pub fn from_bytes(bytes: Bytes) -> Pieces {
    stream::iter((!bytes.is_empty()).then_some(Ok(bytes))).boxed()
}

/// The newest version of the format that this release reads: that of backups with images in use.
pub const FORMAT_VERSION: u32 = 4;

/// The version of other backups with projects.
pub const FORMAT_WITH_PROJECTS: u32 = 3;

/// The version of backups with BLAKE3 digests and without projects.
pub const FORMAT_WITH_BLAKE3: u32 = 2;

/// The version of other backups, which earlier releases read too.
pub const FORMAT_WITHOUT_BLAKE3: u32 = 1;

/// The folder with a file for each backup.
pub const BACKUPS: &str = "backups";

/// The part of a file that stays the same in later versions.
#[derive(Debug, Serialize, Deserialize)]
pub struct VersionedFile {
    /// The version of the format.
    pub version: u32,
}

/// The reason why this release cannot read a file.
pub fn newer(version: u32) -> String {
    format!(
        "a newer release wrote it: its format has version {version}, this release reads up to {FORMAT_VERSION}"
    )
}

/// Parses the JSON of a file in the backups. `what` names it in an error.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], what: impl FnOnce() -> String) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|error| Error::damaged(what(), error))
}

/// Returns the JSON of a file in the backups.
pub fn encode(value: &impl Serialize) -> Result<Bytes> {
    serde_json::to_vec(value).map(Bytes::from).map_err(Error::metadata("encode"))
}
