//! Holds the list of content in a temporary file: the registry sends it within seconds, and copying
//! takes longer.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _},
    path::Path,
};

use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::oneshot;
use zot_admin::AdminProgress;
use zot_backup::ContentPart;
use zot_contract::BoxError;
use zot_storage::{Error, Result};

/// Progress is reported after so many parts.
const PROGRESS_EVERY: u64 = 500;

/// The list of content, in the order in which it came.
pub(super) struct ContentSpool(Mutex<ContentSpoolWriter>);

struct ContentSpoolWriter {
    file: BufWriter<File>,
    parts: u64,
    /// Learns that the list is complete, or why it cannot be.
    done: Option<oneshot::Sender<io::Result<()>>>,
}

impl ContentSpool {
    /// Creates the list, and a future that waits until it is complete.
    pub(super) fn new(
        directory: &Path,
    ) -> io::Result<(Self, impl Future<Output = std::result::Result<(), BoxError>> + Send + use<>)>
    {
        let (sender, receiver) = oneshot::channel();
        let file = BufWriter::new(tempfile::tempfile_in(directory)?);
        let listed = async move { Ok(receiver.await??) };
        Ok((Self(Mutex::new(ContentSpoolWriter { file, parts: 0, done: Some(sender) })), listed))
    }

    /// Adds a part.
    pub(super) fn take(&self, part: &Value, on_progress: &dyn Fn(AdminProgress)) {
        let mut spooling = self.0.lock();
        spooling.parts += 1;
        let written = spooling.write(part);
        if written.as_ref().map_or_else(|_| true, |is_last| *is_last)
            && let Some(done) = spooling.done.take()
        {
            // Without a receiver, the backup has ended.
            done.send(written.map(drop)).ok();
        }
        let parts = spooling.parts;
        drop(spooling);
        if parts.is_multiple_of(PROGRESS_EVERY) {
            on_progress(AdminProgress { doing: "listing content".to_owned(), done: parts, all: 0 });
        }
    }

    /// Reads all parts.
    pub(super) fn parts(&self) -> Result<impl Iterator<Item = Result<ContentPart>> + Send + use<>> {
        let failed = |error| Error::remote("read the list of content", error);
        let mut file = self.0.lock().file.get_ref().try_clone().map_err(failed)?;
        file.rewind().map_err(failed)?;
        Ok(BufReader::new(file).lines().map(move |line| {
            let line = line.map_err(failed)?;
            serde_json::from_str(&line).map_err(|error| Error::damaged("list of content", error))
        }))
    }
}

impl ContentSpoolWriter {
    /// Writes a part. Returns whether it is the last one.
    fn write(&mut self, part: &Value) -> io::Result<bool> {
        serde_json::to_writer(&mut self.file, part)?;
        self.file.write_all(b"\n")?;
        let is_last = serde_json::to_value(ContentPart::End).is_ok_and(|end| end == *part);
        if is_last {
            self.file.flush()?;
        }
        Ok(is_last)
    }
}
