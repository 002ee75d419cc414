//! The files that an export writes: an open file or pipe, a new file, or its parts.
//!
//! New files get their names only when all of them are complete and synced to disk.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write as _},
    num::NonZeroU64,
    path::{Path, PathBuf},
};

use rustix::fs::fstatvfs;

use crate::{
    ArchiveError, Result,
    error::quoted,
    parts::{PARTS_MAX, part_path, parts_beside},
};

/// The kernel is asked to write to the medium after so many bytes. So the medium works while the
/// next bytes are read, and the progress is true.
const WRITTEN_BACK_BYTES: u64 = 8 << 20;

/// The place of a new archive.
#[derive(Debug)]
pub enum ArchiveDestination {
    /// Standard output.
    Open(File),
    /// A file that does not exist yet.
    New {
        /// Its name.
        path: PathBuf,
        /// The size of its parts, if it has any.
        part_bytes: Option<NonZeroU64>,
    },
}

/// Writes an archive. Removes its unfinished files when it is dropped.
#[derive(Debug)]
pub(crate) struct ArchiveWriter {
    file: File,
    /// The bytes in `file`, and those of them that the kernel was asked to write back.
    written: u64,
    written_back: u64,
    part_bytes: u64,
    /// The names of all new files, and how many of them are begun.
    paths: Vec<PathBuf>,
    begun: usize,
    /// The bytes of the whole archive.
    bytes: u64,
}

impl ArchiveDestination {
    /// Refuses to replace an archive, which the other side may not have yet.
    pub(crate) fn check_is_free(&self) -> Result<()> {
        let Self::New { path, .. } = self else { return Ok(()) };
        let parts = parts_beside(path)?;
        match fs::symlink_metadata(path).ok().map(|_| path).or(parts.iter().min()) {
            Some(found) => Err(ArchiveError::Refused(format!(
                "{} exists; remove it, or choose another name",
                quoted(found)
            ))),
            None => Ok(()),
        }
    }

    /// Returns the names of the new files for an archive of this size.
    pub(crate) fn paths(&self, bytes: u64) -> Result<Vec<PathBuf>> {
        match self {
            Self::Open(_) => Ok(Vec::new()),
            Self::New { path, part_bytes: None } => Ok(vec![path.clone()]),
            Self::New { path, part_bytes: Some(part_bytes) } => {
                let count = bytes.div_ceil(part_bytes.get());
                if count > PARTS_MAX {
                    return Err(ArchiveError::Refused(format!(
                        "the archive would have {count} parts of {part_bytes} bytes, and can have {PARTS_MAX}: raise `--part-size`"
                    )));
                }
                Ok((1..=count).map(|number| part_path(path, number, count)).collect())
            }
        }
    }

    /// Begins an archive of this size, if there is room for it.
    pub(crate) fn begin(self, bytes: u64) -> Result<ArchiveWriter> {
        let paths = self.paths(bytes)?;
        let (file, part_bytes) = match self {
            Self::Open(file) => (file, None),
            Self::New { path, part_bytes } => (create(paths.first().unwrap_or(&path))?, part_bytes),
        };
        let (part_bytes, begun) =
            (part_bytes.map_or(u64::MAX, NonZeroU64::get), paths.len().min(1));
        let writer =
            ArchiveWriter { file, written: 0, written_back: 0, part_bytes, paths, begun, bytes };
        writer.check_room().map(|()| writer)
    }
}

impl ArchiveWriter {
    fn is_regular(&self) -> bool {
        self.file.metadata().is_ok_and(|found| found.is_file())
    }

    fn check_room(&self) -> Result<()> {
        // Some file systems do not report their size. Writing finds out then.
        let disk = fstatvfs(&self.file).ok().filter(|disk| disk.f_blocks > 0 && self.is_regular());
        match disk.map(|disk| disk.f_bfree.saturating_mul(disk.f_frsize)) {
            Some(free) if free < self.bytes => Err(self.no_room(&format!("has {free} bytes free"))),
            _ => Ok(()),
        }
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            if self.written == self.part_bytes
                && let Some(next) = self.paths.get(self.begun)
            {
                self.sync()?;
                self.file = create(next)?;
                (self.written, self.written_back, self.begun) = (0, 0, self.begun + 1);
            }
            let is_last = self.begun == self.paths.len();
            let room = if is_last { u64::MAX } else { self.part_bytes - self.written };
            let (now, later) = bytes.split_at(room.min(bytes.len() as u64) as usize);
            self.file.write_all(now).map_err(|error| self.failed(error))?;
            self.written += now.len() as u64;
            if self.written - self.written_back >= WRITTEN_BACK_BYTES {
                // It is only advice, which a pipe does not take.
                zot_os::current().evict(&self.file, self.written_back, None);
                self.written_back = self.written;
            }
            bytes = later;
        }
        Ok(())
    }

    /// Waits until everything is on the medium, and gives the files their names.
    pub(crate) fn finish(self) -> Result<()> {
        self.sync()?;
        self.paths.iter().try_for_each(|path| publish(path))
    }

    fn sync(&self) -> Result<()> {
        match self.file.sync_all() {
            // A pipe has nothing to sync.
            Err(error) if error.kind() == ErrorKind::InvalidInput && !self.is_regular() => Ok(()),
            synced => synced.map_err(|error| self.failed(error)),
        }
    }

    fn location(&self) -> String {
        let current = self.begun.checked_sub(1).and_then(|index| self.paths.get(index));
        current.map_or_else(|| "standard output".to_owned(), |path| quoted(path))
    }

    fn failed(&self, source: io::Error) -> ArchiveError {
        match source.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => self.no_room("is full"),
            ErrorKind::FileTooLarge => ArchiveError::Refused(format!(
                "{} is too large for its file system; for FAT32, use `--output` with `--part-size 4GB`",
                self.location()
            )),
            _ => ArchiveError::File { doing: format!("write to {}", self.location()), source },
        }
    }

    fn no_room(&self, state: &str) -> ArchiveError {
        ArchiveError::Refused(format!(
            "the disk of {} {state}, and the archive has {} bytes. Export fewer images, or write parts \
             to a larger disk with `--output` and `--part-size`",
            self.location(),
            self.bytes
        ))
    }
}

impl Drop for ArchiveWriter {
    fn drop(&mut self) {
        self.paths.iter().take(self.begun).for_each(|path| discard(path));
    }
}

fn unfinished(path: &Path) -> PathBuf {
    path.with_added_extension("partial")
}

/// Creates the unfinished file for `path`. Replaces one that a killed export has left.
pub(crate) fn create(path: &Path) -> Result<File> {
    discard(path);
    File::create_new(unfinished(path)).map_err(ArchiveError::file("create", path))
}

/// Gives the unfinished file for `path` its name.
pub(crate) fn publish(path: &Path) -> Result<()> {
    fs::rename(unfinished(path), path).map_err(ArchiveError::file("create", path))?;
    zot_os::sync_name(path).map_err(ArchiveError::file("sync the directory of", path))
}

/// Removes the unfinished file for `path`, if there is one.
pub(crate) fn discard(path: &Path) {
    fs::remove_file(unfinished(path)).ok();
}
