//! An upload in chunks, each through another gateway. It continues at the acknowledged offset.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use zot_contract::{Blobs as _, CallContext, RegistryError, UploadChunk, UploadId, Uploads as _};
use zot_gateway::response_cache::CachingRegistry;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};

use crate::{
    client::{Client, print},
    gateway::Failure,
};

/// How often a client tries to continue an upload.
const ATTEMPTS_MAX: u32 = 40;
/// The chunks of an undisturbed upload.
const CHUNKS: usize = 3;

/// An upload as its client knows it.
struct Upload<'a> {
    client: &'a Client,
    repository: &'a RepositoryName,
    id: UploadId,
    bytes: &'a Bytes,
    /// The acknowledged bytes, and all bytes that were ever sent.
    acknowledged: usize,
    sent: usize,
    /// How often sessions had been lost when the upload began.
    unsaved: u64,
    /// Whether the upload may be finished without the client knowing.
    finishing: bool,
}

/// The result of one step of an upload.
enum Step {
    Further,
    Finished,
    /// It is gone: the client has to push the blob again.
    Over,
}

impl Client {
    /// Pushes a blob. Returns whether the push was acknowledged.
    pub(crate) async fn upload(&self, repository: &RepositoryName, bytes: &Bytes) -> bool {
        let unsaved = self.unsaved.load(Ordering::Relaxed);
        let of = repository.clone();
        let open = async move |registry: CachingRegistry, cx: CallContext| {
            registry.open_upload(&cx, &of, DigestAlgorithm::Sha256).await
        };
        let Ok(id) = self.gateways.call_as_client(self.next_gateway(), repository, open).await
        else {
            return false;
        };
        let mut upload = Upload {
            client: self,
            repository,
            id,
            bytes,
            acknowledged: 0,
            sent: 0,
            unsaved,
            finishing: false,
        };
        for _ in 0..ATTEMPTS_MAX {
            match upload.go_on().await {
                Step::Further => {}
                Step::Finished => return true,
                Step::Over => return false,
            }
            if self.ends.load(Ordering::Relaxed) {
                return false;
            }
        }
        false
    }
}

impl Upload<'_> {
    async fn go_on(&mut self) -> Step {
        let done = if self.acknowledged == self.bytes.len() {
            self.finish().await
        } else {
            self.append().await
        };
        match done {
            Ok(step) => step,
            Err(failure) => {
                self.client.note(format_args!(
                    "upload at {}: {}",
                    self.acknowledged,
                    print(&failure)
                ));
                if let Failure::Refused(RegistryError::DigestMismatch { .. }) = failure {
                    self.client.history.violate("an upload has other bytes than were sent");
                    return Step::Over;
                }
                self.client.pause().await;
                self.query_offset().await
            }
        }
    }

    async fn append(&mut self) -> Result<Step, Failure> {
        let (id, of, from) = (self.id, self.repository.clone(), self.acknowledged);
        let to = (from + self.bytes.len().div_ceil(CHUNKS)).min(self.bytes.len());
        self.sent = self.sent.max(to);
        let chunk = UploadChunk::of(self.bytes.slice(from..to)).at(from as u64);
        let append = async move |registry: CachingRegistry, cx: CallContext| {
            registry.append_upload(&cx, &of, id, chunk).await
        };
        let status = self
            .client
            .gateways
            .call_as_client(self.client.next_gateway(), self.repository, append)
            .await?;
        if status.offset != to as u64 {
            self.client.history.violate(format_args!(
                "a chunk up to byte {to} was acknowledged at {}",
                status.offset
            ));
        }
        self.acknowledged = to;
        Ok(Step::Further)
    }

    async fn finish(&mut self) -> Result<Step, Failure> {
        let (id, of, digest) = (self.id, self.repository.clone(), Digest::sha256(self.bytes));
        let chunk = UploadChunk::empty().at(self.acknowledged as u64);
        self.finishing = true;
        let finish = async move |registry: CachingRegistry, cx: CallContext| {
            registry.finish_upload(&cx, &of, id, chunk, &digest).await
        };
        self.client
            .gateways
            .call_as_client(self.client.next_gateway(), self.repository, finish)
            .await?;
        Ok(Step::Finished)
    }

    /// Asks for the offset.
    async fn query_offset(&mut self) -> Step {
        let (id, of) = (self.id, self.repository.clone());
        let status = async move |registry: CachingRegistry, cx: CallContext| {
            registry.upload_status(&cx, &of, id).await
        };
        match self
            .client
            .gateways
            .call_as_client(self.client.next_gateway(), self.repository, status)
            .await
        {
            Ok(status) => {
                let offset = status.offset as usize;
                if (offset < self.acknowledged && self.is_saved()) || offset > self.sent {
                    let (known, sent) = (self.acknowledged, self.sent);
                    self.client.history.violate(format_args!(
                        "an upload is at {offset}, after {known} was acknowledged and {sent} sent"
                    ));
                    return Step::Over;
                }
                self.acknowledged = offset;
                Step::Further
            }
            Err(Failure::Refused(RegistryError::UploadUnknown { .. })) => self.is_unknown().await,
            Err(_) => Step::Further,
        }
    }

    /// Returns whether everything acknowledged is certainly in the saved session.
    fn is_saved(&self) -> bool {
        self.client.unsaved.load(Ordering::Relaxed) == self.unsaved
    }

    /// The upload is gone, because it was finished or the sessions were emptied.
    async fn is_unknown(&self) -> Step {
        if self.acknowledged > 0 && self.is_saved() && !self.finishing {
            self.client.history.violate(format_args!(
                "an upload of which {} bytes were acknowledged is gone",
                self.acknowledged
            ));
        }
        let (of, digest) = (self.repository.clone(), Digest::sha256(self.bytes));
        let stat = async move |registry: CachingRegistry, cx: CallContext| {
            registry.stat_blob(&cx, &of, &digest).await
        };
        match self
            .client
            .gateways
            .call_as_client(self.client.next_gateway(), self.repository, stat)
            .await
        {
            Ok(_) => Step::Finished,
            Err(_) => Step::Over,
        }
    }
}
