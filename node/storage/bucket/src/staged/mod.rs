//! An unfinished upload. Full parts go to a multipart upload, several at a time. The rest, the
//! tail, waits for more bytes, and a flush makes it durable.
//!
//! # Why two processes cannot mix their bytes in one blob
//! Two processes may have the same upload for a while, and one of them may not know that it has
//! lost the upload. Bytes of one can never become part of the blob that the other commits:
//! - Each tail object has a name that is written once. The upload's state lists the tails that
//!   belong to it.
//! - Parts share a multipart upload, and a part's number is its position, so one process can
//!   replace a part of the other. But the service returns an identifier for each part's bytes (S3:
//!   an ETag), and the commit names those of all parts. If one differs, the commit fails, and the
//!   client starts again.
//! - Each multipart upload has a key of its own, so no process completes an object at the same key
//!   twice. If a completion had no response, or its process died, the parts are gone at the next
//!   attempt. Then the object at the key is read, and must have the blob's digest.
//! - Content that fits into one part is one object, written once. A flush that covered the whole
//!   content has already stored the blob. Only the process that wrote that object uses it as the
//!   blob, and may therefore remove it. Another process may read its bytes, but must not remove it.
//!
//! No process removes an object that another one put at a place, or one that was completed from
//! parts, because rows may refer to it.

mod completed;
mod parts;
mod state;
mod tail;

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt, future::try_join_all, stream};
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_ports::{
    BlobKey, Error, Result,
    blobs::{PIECE_BYTES, Pieces, StagedBytes},
};

use crate::{MultipartUpload, failure::is_gone, keys, store::BucketStore};
use parts::UploadParts;
use tail::UploadTail;

pub(crate) use state::StageState;

/// The number of flushes that an upload can return to: the last one, and the one before, in case
/// the state after the last cannot be saved.
const MARKS_MAX: usize = 2;

/// The bytes of an upload.
#[derive(Debug)]
pub(crate) struct StagedUpload {
    store: Arc<BucketStore>,
    upload: UploadId,
    part_bytes: u64,
    /// The size of the object with everything so far, if the upload was completed to read it back;
    /// otherwise 0. There are no parts then.
    completed: u64,
    /// The place that the parts go to, and their multipart upload.
    multipart: Option<(String, MultipartUpload)>,
    parts: UploadParts,
    tail: UploadTail,
    marks: VecDeque<StageState>,
    /// The place of the blob between commit and finish.
    committed: Option<String>,
    /// Whether a write failed and bytes may be missing.
    failed: bool,
}

impl StagedUpload {
    pub(crate) fn new(store: Arc<BucketStore>, upload: UploadId) -> Self {
        let state = StageState { part_bytes: store.part_bytes, ..StageState::default() };
        Self::of(store, upload, state)
    }

    /// Continues an upload with the first `size` bytes of a state. Returns `None` if it has fewer.
    pub(crate) async fn resume(
        store: Arc<BucketStore>,
        upload: UploadId,
        size: u64,
        state: StageState,
    ) -> Result<Option<Self>> {
        if size > state.size() {
            return Ok(None);
        }
        let mut staged = Self::of(store, upload, state);
        match staged.truncate(size).await {
            Ok(()) => Ok(Some(staged)),
            Err(Error::Damaged { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn of(store: Arc<BucketStore>, upload: UploadId, state: StageState) -> Self {
        let key = |place: &str| store.keys.of(place);
        let multipart = (!state.place.is_empty()).then(|| {
            (
                state.place.clone(),
                MultipartUpload { key: key(&state.place), id: state.multipart.clone() },
            )
        });
        let parts = UploadParts::new(state.part_bytes, state.etags.clone());
        let tail =
            UploadTail::new(store.clone(), upload, state.sent() == 0, state.fragments.clone());
        let (part_bytes, completed, marks) =
            (state.part_bytes, state.completed, VecDeque::from([state]));
        Self {
            store,
            upload,
            part_bytes,
            completed,
            multipart,
            parts,
            tail,
            marks,
            committed: None,
            failed: false,
        }
    }

    /// Returns the state that describes all flushed bytes.
    fn now(&self) -> StageState {
        let (place, multipart) = self
            .multipart
            .clone()
            .map(|(place, multipart)| (place, multipart.id))
            .unwrap_or_default();
        let (etags, fragments) = (self.parts.etags(), self.tail.fragments().to_vec());
        StageState {
            part_bytes: self.part_bytes,
            place,
            multipart,
            etags,
            fragments,
            completed: self.completed,
        }
    }

    /// Returns the number of bytes before the tail.
    fn sent(&self) -> u64 {
        if self.completed > 0 { self.completed } else { self.parts.bytes() }
    }

    fn size(&self) -> u64 {
        self.sent() + self.tail.len()
    }

    /// Records the failure of a step that may leave bytes missing. If the parts no longer exist,
    /// the upload cannot return to them.
    fn note<T>(&mut self, done: Result<T>) -> Result<T> {
        self.failed |= done.is_err();
        if done.as_ref().is_err_and(is_gone) {
            self.marks.clear();
        }
        done
    }

    fn ensure_not_failed(&self) -> Result<()> {
        let lost = || {
            Error::remote(
                format!("continue upload {}", self.upload),
                "an earlier write to it failed",
            )
        };
        if self.failed { Err(lost()) } else { Ok(()) }
    }

    async fn append(&mut self, pieces: Vec<Bytes>) -> Result<()> {
        for mut piece in pieces {
            while !piece.is_empty() {
                // A full tail is sent as a part only when more bytes come. So content that fits
                // into one part needs no multipart upload.
                if self.tail.len() >= self.parts.next_bytes() {
                    self.send_part().await?;
                }
                let room = self.parts.next_bytes() - self.tail.len();
                let length = piece.len().min(usize::try_from(room).unwrap_or(usize::MAX));
                self.tail.push(piece.split_to(length)).await?;
            }
        }
        Ok(())
    }

    /// Sends the tail as a part.
    async fn send_part(&mut self) -> Result<()> {
        self.tail.load().await?;
        let to = self.multipart().await?;
        let (body, share, fragments) = self.tail.take();
        self.parts.send(&self.store, to, body, share).await?;
        self.sweep(fragments.into_iter().map(|fragment| fragment.name));
        Ok(())
    }

    async fn multipart(&mut self) -> Result<MultipartUpload> {
        if let Some((_, multipart)) = &self.multipart {
            return Ok(multipart.clone());
        }
        let place = keys::place(self.upload);
        let multipart = self.store.bucket.create_multipart(self.store.keys.of(&place)).await?;
        self.multipart = Some((place, multipart.clone()));
        Ok(multipart)
    }

    /// Removes those objects that no mark needs.
    fn sweep(&self, names: impl Iterator<Item = String>) {
        let needed = |name: &String| {
            let marked = self.marks.iter().flat_map(|mark| &mark.fragments);
            marked.chain(self.tail.fragments()).any(|fragment| fragment.name == *name)
        };
        self.store.sweep(names.filter(|name| self.tail.is_ours(name) && !needed(name)).collect());
    }

    fn mark(&mut self) {
        self.marks.push_back(self.now());
        while self.marks.len() > MARKS_MAX {
            let Some(oldest) = self.marks.pop_front() else { return };
            self.sweep(oldest.fragments.into_iter().map(|fragment| fragment.name));
        }
    }

    /// Stores the tail, which is the whole content, as an object. Returns its place.
    async fn complete_small(&mut self) -> Result<String> {
        if let Some(place) = self.tail.complete_object() {
            return Ok(place.to_owned());
        }
        let place = keys::place(self.upload);
        self.tail.load().await?;
        self.store.bucket.put(&self.store.keys.of(&place), self.tail.bytes()).await?;
        Ok(place)
    }

    /// Abandons a multipart upload that no mark names after its completion failed. It may have been
    /// completed all the same, and then accepts no more parts.
    fn leave_unmarked(&mut self) {
        if self.marks.back().is_none_or(|mark| mark.place.is_empty())
            && let Some((_, multipart)) = self.multipart.take()
        {
            // Dropping the parts aborts those that are being sent. They could otherwise arrive
            // after the removal.
            self.parts = UploadParts::new(self.part_bytes, Vec::new());
            self.store.abort(multipart);
        }
    }

    /// Returns the tail objects that the upload and its marks use.
    fn objects(&self) -> BTreeSet<String> {
        let marked = self.marks.iter().flat_map(|mark| &mark.fragments);
        marked.chain(self.tail.fragments()).map(|fragment| fragment.name.clone()).collect()
    }

    /// Returns the objects that are useless after the upload has ended and that this process may
    /// remove.
    fn left_over(&self) -> impl Iterator<Item = String> {
        let mut objects = self.objects();
        objects.extend(self.tail.written_places().iter().map(|fragment| fragment.name.clone()));
        objects.into_iter().filter(|name| self.tail.is_ours(name))
    }
}

#[boxed]
impl StagedBytes for StagedUpload {
    async fn write(&mut self, pieces: Vec<Bytes>) -> Result<()> {
        self.ensure_not_failed()?;
        let opened = self.reopen().await;
        self.note(opened)?;
        let written = self.append(pieces).await;
        self.note(written)
    }

    async fn yield_memory(&mut self) -> Result<()> {
        self.ensure_not_failed()?;
        let spilled = self.tail.spill_if_slow().await;
        self.note(spilled)
    }

    async fn flush(&mut self) -> Result<()> {
        self.ensure_not_failed()?;
        let (sent, saved) = futures::join!(self.parts.settle(), self.tail.save());
        self.note(sent.and(saved))?;
        self.tail.rest();
        self.mark();
        Ok(())
    }

    /// Returns to an earlier size, either within the tail or at one of the last flushes. Parts that
    /// were sent cannot be read back.
    async fn truncate(&mut self, size: u64) -> Result<()> {
        if !self.failed && self.sent() <= size && size <= self.size() {
            self.tail.truncate(size - self.sent());
            // The client may never come back, and others need the memory.
            self.tail.rest();
            return Ok(());
        }
        let Some(at) =
            self.marks.iter().rposition(|mark| mark.sent() <= size && size <= mark.size())
        else {
            let reason = format!("it cannot return to its first {size} bytes");
            return Err(Error::damaged(format!("upload {}", self.upload), reason));
        };
        self.marks.truncate(at + 1);
        let state = self.marks[at].clone();
        let (marks, multipart) = (std::mem::take(&mut self.marks), self.multipart.take());
        let mut former = std::mem::replace(
            self,
            Self { marks, ..Self::of(self.store.clone(), self.upload, state) },
        );
        self.tail.inherit(&mut former.tail);
        self.tail.truncate(size - self.sent());
        // A multipart upload that was started later can be used as well.
        self.multipart = self.multipart.take().or(multipart);
        Ok(())
    }

    async fn read_back(&mut self) -> Result<Pieces> {
        self.ensure_not_failed()?;
        if self.completed == 0 && self.parts.is_empty() {
            self.tail.load().await?;
            return Ok(cut(self.tail.bytes().pieces().collect()));
        }
        if self.completed == 0 {
            let size = self.size();
            let completed = self.complete().await;
            self.note(completed)?;
            (self.completed, self.parts) = (size, UploadParts::new(self.part_bytes, Vec::new()));
            // The upload cannot return to parts that were completed.
            let gone = std::mem::take(&mut self.marks);
            self.mark();
            self.sweep(
                gone.into_iter().flat_map(|mark| mark.fragments).map(|fragment| fragment.name),
            );
        }
        let place = self.multipart.as_ref().map(|(place, _)| place.clone()).unwrap_or_default();
        self.object(&place, self.completed).await
    }

    fn state(&self) -> Bytes {
        self.marks.back().map(StageState::write).unwrap_or_default()
    }

    async fn commit(&mut self, key: &BlobKey) -> Result<String> {
        self.ensure_not_failed()?;
        let place = if self.completed > 0 {
            self.multipart.take().map(|(place, _)| place).unwrap_or_default()
        } else if self.parts.is_empty() {
            self.complete_small().await?
        } else {
            let completed = self.complete_as(key.digest()).await;
            match &completed {
                Ok(_) => {}
                Err(Error::Unavailable { .. }) => self.leave_unmarked(),
                Err(_) => self.marks.clear(),
            }
            self.note(completed)?
        };
        self.tail.forget();
        self.committed = Some(place.clone());
        Ok(place)
    }

    fn finish(&mut self) {
        let Some(place) = self.committed.take() else { return };
        self.store.sweep(self.left_over().filter(|name| *name != place).collect());
        if let Some((_, multipart)) = self.multipart.take_if(|(other, _)| *other != place) {
            self.store.abort(multipart);
        }
    }

    async fn discard(&mut self) -> Result<()> {
        // Dropping the parts aborts those that are being sent. They could otherwise arrive after
        // the removal.
        self.parts = UploadParts::new(self.part_bytes, Vec::new());
        let BucketStore { bucket, keys, .. } = self.store.as_ref();
        if let Some((_, multipart)) = self.multipart.take_if(|_| self.completed == 0) {
            bucket.abort_multipart(&multipart).await?;
        }
        let names: Vec<String> = self.left_over().map(|name| keys.of(&name)).collect();
        try_join_all(names.iter().map(|name| bucket.delete(name))).await.map(drop)
    }
}

/// Cuts bytes into pieces of the largest size that readers expect.
fn cut(pieces: Vec<Bytes>) -> Pieces {
    let small = pieces.into_iter().flat_map(|mut piece| {
        std::iter::from_fn(move || {
            let length = piece.len().min(PIECE_BYTES);
            (length > 0).then(|| Ok(piece.split_to(length)))
        })
    });
    stream::iter(small).boxed()
}
