//! Bounds the memory of downloads and uploads, and shares it between tenants.
//! `docs/design/connections-and-buffers.md` explains the design.

mod download;
mod frames;
mod source;
#[cfg(test)]
mod tests;
mod unverified;
mod upload;

use zot_metrics::Counters;
use zot_runtime::fairness::{FairLimits, FairSemaphore, RequestFlow};

pub(crate) use self::{
    download::BlobDownload, source::BlobSource, unverified::unverified_frames, upload::UploadPace,
};

/// A body or frame of up to this size needs no permit: it costs about as much as its connection.
pub(crate) const SMALL_BYTES_MAX: usize = 32 * 1024;

/// The fewest blob responses that one tenant may have open. A proxy may send them all over a few
/// HTTP/2 connections.
const RESPONSES_MIN: usize = 8192;
/// The fewest HTTP/2 bodies of one tenant that may wait: all streams of a connection.
const UPLOAD_WINDOWS_MIN: usize = 128;

static INTERRUPTED: Counters<1> = Counters::new(
    "zot_http_transfers_interrupted_total",
    "Downloads that were paused, and uploads that were ended, because others waited for their slot.",
    ["direction"],
);

/// The resources that the transfers of a gateway share.
#[derive(Debug)]
pub(crate) struct TransferLimits {
    /// Blob responses in progress, whether or not they are paused.
    pub(crate) responses: FairSemaphore,
    /// Downloads with an open stream from a node or store.
    downloads: FairSemaphore,
    /// Those of them that may keep waiting for their first piece while others need their slot.
    slow_downloads: FairSemaphore,
    /// Downloads of unverified bytes that keep their stream instead. Nothing waits for these.
    unpaused_downloads: FairSemaphore,
    /// Downloads with large frames in the HTTP library.
    buffers: FairSemaphore,
    /// Request bodies that are being read.
    pub(crate) uploads: FairSemaphore,
    /// HTTP/2 bodies that are not read yet. Their flow-control windows fill meanwhile.
    pub(crate) upload_windows: FairSemaphore,
}

impl TransferLimits {
    pub(crate) fn new(connections_max: usize, downloads_max: usize, uploads_max: usize) -> Self {
        let shared = |resource, units: usize| {
            FairSemaphore::new(resource, FairLimits::new(units).reserving(units / 8))
        };
        let with_reserve = |units: usize| units.saturating_add(units / 7);
        Self {
            responses: shared("blob_responses", with_reserve(connections_max.max(RESPONSES_MIN))),
            downloads: shared("downloads", downloads_max),
            slow_downloads: shared("slow_downloads", downloads_max / 2),
            unpaused_downloads: shared("unpaused_downloads", downloads_max),
            buffers: shared("download_buffers", downloads_max),
            uploads: shared("uploads", uploads_max),
            upload_windows: shared(
                "upload_windows",
                with_reserve(uploads_max.max(UPLOAD_WINDOWS_MIN)),
            ),
        }
    }
}

/// Returns whether others wait for slots, and a tenant is among the causes: it holds too many to get
/// another one from the reserve.
fn must_share(slots: &FairSemaphore, flow: RequestFlow) -> bool {
    slots.waiting() > 0
        && slots.held_by(flow.tenant) >= slots.capacity().saturating_sub(slots.used())
}
