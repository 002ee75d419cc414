//! The end of an upload, which does not fill a part yet. It is in memory; flushed bytes are in
//! objects of their own too.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use zot_contract::UploadId;
use zot_oci::ByteRange;
use zot_ports::{Error, Result};

use super::state::UploadFragment;
use crate::{
    ResendableBody,
    buffer::{BLOCK_BYTES_MAX, UploadBuffer},
    keys,
    memory::{FlushedBytesKey, UploadMemoryShare},
    read,
    store::BucketStore,
};

/// The step in which a tail requests memory, in bytes.
const GROWTH_BYTES: u64 = BLOCK_BYTES_MAX as u64;

/// The most objects of one tail. When a client sends many tiny chunks, the next save combines them.
const FRAGMENTS_MAX: usize = 16;

/// How long an upload may take to fill a part while others wait for memory.
const SLOW: Duration = Duration::from_secs(2);

/// The end of an upload.
#[derive(Debug)]
pub(super) struct UploadTail {
    store: Arc<BucketStore>,
    upload: UploadId,
    /// Whether the upload begins with the tail, because there are no parts.
    first: bool,
    /// The objects that this process wrote to places. Each held the whole upload when it was
    /// written.
    wholes: Vec<UploadFragment>,
    /// The objects that hold the first `saved` bytes of the tail.
    fragments: Vec<UploadFragment>,
    saved: u64,
    /// The bytes from `start` on. `start` is 0 or the end of the saved bytes.
    memory: UploadBuffer,
    start: u64,
    share: UploadMemoryShare,
    /// Identifies a copy of the saved bytes, which the store may still have.
    ticket: Option<FlushedBytesKey>,
    /// When the memory was last empty.
    since: Instant,
}

impl UploadTail {
    pub(super) fn new(
        store: Arc<BucketStore>,
        upload: UploadId,
        first: bool,
        fragments: Vec<UploadFragment>,
    ) -> Self {
        let saved = fragments.iter().map(|fragment| fragment.size).sum();
        let (memory, share, since) =
            (UploadBuffer::default(), UploadMemoryShare::default(), Instant::now());
        Self {
            store,
            upload,
            first,
            wholes: Vec::new(),
            fragments,
            saved,
            memory,
            start: saved,
            share,
            ticket: None,
            since,
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.start + self.memory.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the objects that hold the saved bytes.
    pub(super) fn fragments(&self) -> &[UploadFragment] {
        &self.fragments
    }

    /// Returns the objects that this process wrote to places, including those that were replaced.
    pub(super) fn written_places(&self) -> &[UploadFragment] {
        &self.wholes
    }

    /// Returns the place of an object that holds the whole upload, if this process wrote one.
    ///
    /// An object of another process does not count, because that process may remove it.
    pub(super) fn complete_object(&self) -> Option<&str> {
        match self.fragments.as_slice() {
            [one] if self.first && self.saved == self.len() && self.wholes.contains(one) => {
                Some(&one.name)
            }
            _ => None,
        }
    }

    /// Returns whether this process may remove an object that the upload no longer needs. It may
    /// not if another process wrote the object to a place: it may have become a blob.
    pub(super) fn is_ours(&self, name: &str) -> bool {
        !keys::is_place(name) || self.wholes.iter().any(|whole| whole.name == name)
    }

    /// Takes over the record of objects from another tail of the same upload.
    pub(super) fn inherit(&mut self, other: &mut Self) {
        self.wholes = std::mem::take(&mut other.wholes);
    }

    /// Appends bytes.
    pub(super) async fn push(&mut self, piece: Bytes) -> Result<()> {
        self.recall();
        if self.memory.is_empty() {
            self.since = Instant::now();
        }
        self.spill_if_slow().await?;
        let needed = self.memory.len() + piece.len() as u64;
        if needed > self.share.bytes()
            && !self.store.budget.try_grow(&mut self.share, needed.next_multiple_of(GROWTH_BYTES))
        {
            // An upload must not wait for memory while it holds some.
            self.spill().await?;
            self.share = self.store.budget.take(piece.len() as u64).await?;
        }
        self.memory.push(piece);
        Ok(())
    }

    /// Releases the memory if others wait for it, and the part fills slowly.
    pub(super) async fn spill_if_slow(&mut self) -> Result<()> {
        if !self.memory.is_empty() && self.since.elapsed() > SLOW && self.store.budget.is_wanted() {
            self.spill().await?;
        }
        Ok(())
    }

    /// Saves all bytes and releases their memory.
    async fn spill(&mut self) -> Result<()> {
        self.save().await?;
        self.forget();
        Ok(())
    }

    /// Writes the unsaved bytes to an object of their own.
    pub(super) async fn save(&mut self) -> Result<()> {
        if self.len() == self.saved {
            return Ok(());
        }
        if self.fragments.len() >= FRAGMENTS_MAX {
            self.load().await?;
            return self.save_from(0).await;
        }
        self.save_from(self.saved).await
    }

    async fn save_from(&mut self, from: u64) -> Result<()> {
        let whole = self.first && from == 0;
        let name = if whole { keys::place(self.upload) } else { keys::tail(self.upload) };
        let bytes = self.memory.from(from - self.start);
        let fragment = UploadFragment { name, size: bytes.len() };
        self.store.bucket.put(&self.store.keys.of(&fragment.name), bytes).await?;
        if whole {
            self.wholes.push(fragment.clone());
        }
        if from == 0 {
            self.fragments.clear();
        }
        self.fragments.push(fragment);
        self.saved = self.len();
        Ok(())
    }

    /// If all bytes are saved, releases their memory. The store keeps a copy while it has room.
    pub(super) fn rest(&mut self) {
        if self.saved < self.len() {
            return;
        }
        if !self.memory.is_empty() {
            let memory = std::mem::take(&mut self.memory);
            self.ticket = (self.start == 0).then(|| self.store.kept.keep(memory));
            self.start = self.saved;
        }
        self.share = UploadMemoryShare::default();
    }

    /// Releases the memory. All bytes must be saved.
    pub(super) fn forget(&mut self) {
        (self.memory, self.share, self.ticket) =
            (UploadBuffer::default(), UploadMemoryShare::default(), None);
        self.start = self.saved;
    }

    /// Takes back the copy from the store, if it is still there and its memory is granted.
    fn recall(&mut self) {
        let Some(ticket) = self.ticket.take() else { return };
        let Some(mut kept) = self.store.kept.take(ticket) else { return };
        kept.truncate(self.saved);
        if self.memory.is_empty() && self.store.budget.try_grow(&mut self.share, kept.len()) {
            (self.memory, self.start) = (kept, 0);
        }
    }

    /// Loads the whole tail into memory.
    pub(super) async fn load(&mut self) -> Result<()> {
        self.recall();
        if self.start == 0 {
            return Ok(());
        }
        let length = self.len();
        if !self.store.budget.try_grow(&mut self.share, length) {
            if self.saved < length {
                self.save_from(self.saved).await?;
            }
            self.forget();
            self.share = self.store.budget.take(length).await?;
        }
        let mut memory = UploadBuffer::default();
        for fragment in &self.fragments {
            fetch(&self.store, fragment, &mut memory).await?;
        }
        self.memory.from(0).pieces().for_each(|piece| memory.push(piece));
        (self.memory, self.start) = (memory, 0);
        Ok(())
    }

    /// Returns the whole tail without copying it. It must be loaded.
    pub(super) fn bytes(&mut self) -> ResendableBody {
        self.memory.from(0)
    }

    /// Takes the whole tail and its memory, and leaves it empty. It must be loaded. Also returns
    /// the objects that held it.
    pub(super) fn take(&mut self) -> (ResendableBody, UploadMemoryShare, Vec<UploadFragment>) {
        let bytes = self.memory.from(0);
        let fragments = std::mem::take(&mut self.fragments);
        (self.saved, self.first) = (0, false);
        let share = std::mem::take(&mut self.share);
        self.forget();
        (bytes, share, fragments)
    }

    /// Drops everything after the first `length` bytes.
    pub(super) fn truncate(&mut self, length: u64) {
        let mut left = length;
        for fragment in &mut self.fragments {
            fragment.size = fragment.size.min(left);
            left -= fragment.size;
        }
        self.fragments.retain(|fragment| fragment.size > 0);
        self.saved = self.saved.min(length);
        if self.start > length {
            (self.memory, self.start) = (UploadBuffer::default(), length);
        } else {
            self.memory.truncate(length - self.start);
        }
    }
}

/// Appends the bytes of a fragment to `memory`.
async fn fetch(
    store: &Arc<BucketStore>,
    fragment: &UploadFragment,
    memory: &mut UploadBuffer,
) -> Result<()> {
    use futures::TryStreamExt;
    let damaged = || {
        Error::damaged(
            format!("object {}", fragment.name),
            "it is missing, or shorter than when it was written",
        )
    };
    let range = ByteRange::full(fragment.size).ok_or_else(damaged)?;
    let (size, mut pieces) =
        read::open(store, store.keys.of(&fragment.name), range).await?.ok_or_else(damaged)?;
    if size < fragment.size {
        return Err(damaged());
    }
    while let Some(piece) = pieces.try_next().await? {
        memory.push(piece);
    }
    Ok(())
}
