//! Decides how a client gets a blob: from this process, from a presigned URL, or in segments from
//! the nodes that cache them.

use std::time::Duration;

use zot_contract::{
    BlobInfo, BlobRequest, BlobUrl, Blobs as _, CallContext, FetchedBlob, Result, SegmentRole,
};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{BlobAddress, blobs::SegmentSource};

use super::{Engine, blobs::body};

/// The owner of a repository sends blobs of up to this size itself. Spreading them would cost more
/// in calls and row reads than it saves in bandwidth.
const UNSPREAD_BYTES_MAX: u64 = 512 << 10;

impl Engine {
    pub(super) async fn fetch(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        let (blobs, range) = (&self.content.blobs, request.range);
        let valid_for = self.links_valid_for.filter(|_| request.accepts_url);
        let is_spread = request.role != SegmentRole::Alone && blobs.is_cached();
        let is_for_repair = request.role == SegmentRole::CachedOnly;
        let has_choice = valid_for.is_some() || is_spread || is_for_repair;
        let link = if has_choice { self.content.link(repository, digest).await? } else { None };
        let Some(link) = link else {
            return self.read_blob(cx, repository, digest, range).await.map(FetchedBlob::Here);
        };
        let size = link.size;
        if is_for_repair {
            let cached = match link.address(repository, digest).zip(range) {
                Some((at, range)) => blobs.read_cached(&at, size, range).await,
                None => None,
            };
            let absent = FetchedBlob::Segmented(BlobInfo { size });
            return Ok(cached.map_or(absent, |opened| FetchedBlob::Here(body(size, opened))));
        }
        if let Some(at) = link.address(repository, digest).filter(|_| size > 0 && !link.damaged) {
            if let Some(valid_for) = valid_for
                && let Some(url) = self.url(&at, size, valid_for).await?
            {
                return Ok(FetchedBlob::Elsewhere(url));
            }
            match (&request.role, range) {
                (SegmentRole::Owner, _) if is_spread && size > UNSPREAD_BYTES_MAX => {
                    return Ok(FetchedBlob::Segmented(BlobInfo { size }));
                }
                (SegmentRole::Discard, _) => {
                    blobs.discard_copy(&at).await;
                    return Ok(FetchedBlob::Segmented(BlobInfo { size }));
                }
                (SegmentRole::Holder { sources }, Some(range)) if is_spread => {
                    let (cx, repository, nodes) = (cx.clone(), repository.clone(), sources.clone());
                    let source = SegmentSource { cx, repository, digest: *digest, nodes };
                    match blobs.read_replica(&at, size, range, source).await {
                        // The read that follows finds newer bytes, or reports the damage.
                        Err(crate::Error::Damaged { .. }) => {}
                        opened => return Ok(FetchedBlob::Here(body(size, opened?))),
                    }
                }
                _ => {}
            }
        }
        self.open_linked(repository, digest, &link, range).await.map(FetchedBlob::Here)
    }

    /// Returns a URL from which the client can read stored bytes, if there is one.
    async fn url(
        &self,
        at: &BlobAddress,
        size: u64,
        valid_for: Duration,
    ) -> crate::Result<Option<BlobUrl>> {
        match self.content.blobs.url(at, size, valid_for).await {
            // The read that follows finds newer bytes, or reports the damage.
            Err(crate::Error::Damaged { .. }) => Ok(None),
            url => url,
        }
    }
}
