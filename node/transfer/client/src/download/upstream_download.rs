//! Downloads a blob from upstream registries, with retries.

use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _, channel::mpsc};
use tokio::{sync::mpsc as queue, time::sleep};
use tokio_util::sync::CancellationToken;
use zot_contract::GrowingFile;
use zot_oci::Digest;

use super::DownloadStop;
use crate::{
    error::PeerError,
    registry::{BlobSender, RemoteRepository},
};

/// How many pieces wait for the file, the store or the client at most. The slowest of them slows
/// the download down.
pub(super) const PIECES_MAX: usize = 8;
/// A download that got this many bytes further may break off again without that being counted: some
/// proxies end each long connection.
const PROGRESS: u64 = 1 << 20;
/// The pause before a download that broke off is resumed.
const PAUSE: Duration = Duration::from_millis(500);

/// A download, and where its pieces go.
pub(super) struct UpstreamDownload<'a> {
    /// To the file, or to a single client. If this receiver is gone, the download ends.
    pub(super) to_file: queue::Sender<Bytes>,
    /// To the store. If it fails, the download goes on.
    pub(super) to_store: mpsc::Sender<Bytes>,
    /// Learns the size of the blob.
    pub(super) file: &'a GrowingFile<DownloadStop>,
    /// The offset of the next byte.
    pub(super) taken: u64,
    /// The last byte that is needed, unless that is the end of the blob.
    pub(super) last: Option<u64>,
    /// Whether a single client takes the bytes, as slowly as it likes.
    pub(super) is_for_client: bool,
    /// Until this is cancelled, the bandwidth limit of scheduled sync applies.
    pub(super) limited: Option<&'a CancellationToken>,
}

impl UpstreamDownload<'_> {
    /// Downloads the rest of the blob from the first registry that has it. Returns the host that
    /// sent the end.
    pub(super) async fn take_from_any<'s>(
        mut self,
        sources: &'s [RemoteRepository],
        digest: &Digest,
    ) -> Result<BlobSender<'s>, PeerError> {
        let mut failure = PeerError::Absent;
        for source in sources {
            match self.take_all(source, digest).await {
                Err(error) if error.is_absent_or_denied() => {}
                Err(unavailable) if !self.to_file.is_closed() => failure = unavailable,
                taken => return taken,
            }
        }
        Err(failure)
    }

    /// Downloads the rest of the blob. A connection that breaks is replaced by one that starts at
    /// the missing byte.
    async fn take_all<'s>(
        &mut self,
        source: &'s RemoteRepository,
        digest: &Digest,
    ) -> Result<BlobSender<'s>, PeerError> {
        let begun_at = self.taken;
        let mut before = self.taken;
        let mut resumptions = 0;
        loop {
            let failure = match self.take(source, digest).await {
                Err(failure) => failure,
                taken => return taken,
            };
            if self.taken - before >= PROGRESS {
                resumptions = 0;
            }
            before = self.taken;
            if self.taken == begun_at
                || self.to_file.is_closed()
                || resumptions == source.registry.resumptions_max
            {
                return Err(failure);
            }
            resumptions += 1;
            sleep(PAUSE).await;
        }
    }

    /// Downloads the rest of the blob over one connection.
    async fn take<'s>(
        &mut self,
        source: &'s RemoteRepository,
        digest: &Digest,
    ) -> Result<BlobSender<'s>, PeerError> {
        let passing = &source.registry.passing;
        let _turn = if self.is_for_client {
            Some(passing.acquire().await.map_err(PeerError::failed)?)
        } else {
            None
        };
        let mut download = source.blob(digest, self.taken, self.last).await?;
        if self.is_for_client {
            // A few slow clients must not keep the others from downloading.
            download.give_up_turn();
        }
        if let Some(size) = download.size {
            self.file.set_size(size);
        }
        let begun_at = self.taken;
        // Some proxies end each long connection. The next one goes on from there, unless the host
        // sends nothing more.
        let broke_off = |taken: u64, failure: &PeerError| {
            if taken == begun_at {
                download.sender.blame(failure);
            }
        };
        while let Some(piece) = download.bytes.next().await {
            let piece = piece.inspect_err(|failure| broke_off(self.taken, failure))?;
            self.to_file.send(piece.clone()).await.map_err(PeerError::failed)?;
            let length = piece.len();
            self.taken += length as u64;
            self.to_store.send(piece).await.ok();
            if let (Some(limited), Some(bandwidth)) = (self.limited, &source.registry.bandwidth)
                && !limited.is_cancelled()
            {
                limited.run_until_cancelled(bandwidth.pace(length)).await;
            }
        }
        match download.size {
            _ if self.last.is_some_and(|last| self.taken > last) => Ok(download.sender),
            Some(size) if size != self.taken => {
                let failure =
                    PeerError::failed(format!("a blob of {size} bytes ended after {}", self.taken));
                broke_off(self.taken, &failure);
                Err(failure)
            }
            _ => Ok(download.sender),
        }
    }
}
