//! The input of an import: a file, its parts, or a pipe.

use std::{
    collections::VecDeque,
    fmt,
    fs::{self, File},
    io::{self, Read, Seek as _, SeekFrom},
    path::PathBuf,
};

use crate::{ArchiveError, Result, error::quoted, parts};

/// The bytes of an archive, from its beginning to its end.
pub struct ArchiveSource {
    current: OpenSource,
    /// The parts that are not open yet.
    later: VecDeque<PathBuf>,
    /// The name for people and the size of each file. A pipe has no size.
    files: Vec<(String, Option<u64>)>,
    position: u64,
}

enum OpenSource {
    /// A regular file, with the bytes that are left in it.
    File(File, u64),
    Pipe(Box<dyn Read + Send>),
}

impl ArchiveSource {
    /// Opens an archive by its name, by the name of one part, or by those of all parts.
    ///
    /// # Errors
    /// A part is missing, or a file cannot be read.
    pub fn open(named: &[PathBuf]) -> Result<Self> {
        let mut later = VecDeque::from(parts::files_of(named)?);
        let first = later.pop_front().unwrap_or_default();
        let file = File::open(&first).map_err(ArchiveError::file("open", &first))?;
        let mut source = Self::of_file(file, quoted(&first))?;
        for path in &later {
            let found = fs::metadata(path).map_err(ArchiveError::file("open", path))?;
            source.files.push((quoted(path), Some(found.len())));
        }
        Ok(Self { later, ..source })
    }

    /// Reads an archive from an open file or pipe. `name` stands for it in errors.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn of_file(mut file: File, name: String) -> Result<Self> {
        let failed = |source| ArchiveError::File { doing: format!("read {name}"), source };
        let found = file.metadata().map_err(failed)?;
        if !found.is_file() {
            return Ok(Self::of_pipe(file, name));
        }
        let size = found.len().saturating_sub(file.stream_position().map_err(failed)?);
        Ok(Self::new(OpenSource::File(file, size), name, Some(size)))
    }

    pub(crate) fn of_pipe(pipe: impl Read + Send + 'static, name: String) -> Self {
        Self::new(OpenSource::Pipe(Box::new(pipe)), name, None)
    }

    fn new(current: OpenSource, name: String, size: Option<u64>) -> Self {
        Self { current, later: VecDeque::new(), files: vec![(name, size)], position: 0 }
    }

    /// Returns the number of bytes that were read or skipped.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Names the files that have the bytes from `first` to the current position.
    pub(crate) fn place_since(&self, first: u64) -> String {
        let last = self.position.saturating_sub(1).max(first);
        match (self.name_at(first), self.name_at(last)) {
            (first, last) if first == last => first.to_owned(),
            (first, last) => format!("one of the parts from {first} to {last}"),
        }
    }

    fn name_at(&self, position: u64) -> &str {
        let mut end = 0_u64;
        let found = self.files.iter().find(|(_, size)| {
            end = end.saturating_add(size.unwrap_or(u64::MAX));
            position < end
        });
        found.or(self.files.last()).map_or("", |(name, _)| name)
    }

    /// Refuses files that have fewer than `expected` bytes together.
    pub(crate) fn check_size(&self, expected: u64) -> Result<()> {
        let sizes: Option<Vec<u64>> = self.files.iter().map(|(_, size)| *size).collect();
        let Some(sizes) = sizes else { return Ok(()) };
        let missing = expected.saturating_sub(sizes.iter().sum());
        if missing == 0 {
            return Ok(());
        }
        // All parts but the last have the same size, which is at least their average.
        let whole = sizes.iter().copied().max().unwrap_or_default();
        let whole = whole.max(expected.div_ceil(sizes.len() as u64));
        let short = self.files.iter().find(|(_, size)| *size < Some(whole));
        let name = short.map_or("the archive", |(name, _)| name);
        Err(ArchiveError::Refused(format!(
            "{name} is truncated: {missing} of the archive's {expected} bytes are missing; copy or export it again"
        )))
    }

    /// Appends up to `count` bytes to `bytes`; fewer only at the end of the archive.
    pub(crate) fn read_up_to(&mut self, count: u64, bytes: &mut Vec<u8>) -> Result<()> {
        self.advance(count, |source, count| {
            let read = match source {
                OpenSource::File(file, left) => file.take(count.min(*left)).read_to_end(bytes),
                OpenSource::Pipe(pipe) => pipe.take(count).read_to_end(bytes),
            };
            read.map(|read| read as u64)
        })
    }

    /// Reads `count` bytes. Memory grows only as they arrive.
    pub(crate) fn read(&mut self, count: u64) -> Result<Vec<u8>> {
        const RESERVED_BYTES_MAX: u64 = 1 << 20;
        let end = self.position + count;
        let mut bytes = Vec::with_capacity(count.min(RESERVED_BYTES_MAX) as usize);
        self.read_up_to(count, &mut bytes)?;
        self.check_reached(end).map(|()| bytes)
    }

    /// Skips `count` bytes. Only those of a pipe are read.
    pub(crate) fn skip(&mut self, count: u64) -> Result<()> {
        let end = self.position + count;
        self.advance(count, |source, count| match source {
            OpenSource::File(file, left) => {
                let count = count.min(*left);
                file.seek(SeekFrom::Current(count.cast_signed())).map(|_| count)
            }
            OpenSource::Pipe(pipe) => io::copy(&mut pipe.take(count), &mut io::sink()),
        })?;
        self.check_reached(end)
    }

    /// Lets `step` take up to `count` bytes, from one part after the other.
    fn advance(
        &mut self,
        mut count: u64,
        mut step: impl FnMut(&mut OpenSource, u64) -> io::Result<u64>,
    ) -> Result<()> {
        loop {
            let taken = step(&mut self.current, count).map_err(|source| ArchiveError::File {
                doing: format!("read {}", self.name_at(self.position)),
                source,
            })?;
            if let OpenSource::File(_, left) = &mut self.current {
                *left -= taken;
            }
            self.position += taken;
            count -= taken;
            let Some(next) = self.later.pop_front_if(|_| count > 0) else { return Ok(()) };
            let opened = File::open(&next).and_then(|file| Ok((file.metadata()?.len(), file)));
            let (size, file) = opened.map_err(ArchiveError::file("open", &next))?;
            self.current = OpenSource::File(file, size);
        }
    }

    fn check_reached(&self, end: u64) -> Result<()> {
        if self.position == end {
            return Ok(());
        }
        Err(ArchiveError::Refused(format!(
            "{} is truncated after {} bytes; copy or export it again",
            self.name_at(self.position),
            self.position
        )))
    }
}

impl fmt::Debug for ArchiveSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArchiveSource").field("files", &self.files).finish_non_exhaustive()
    }
}
