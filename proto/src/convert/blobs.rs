//! Blobs, on the wire.

use zot_contract::{BlobInfo, BlobRequest, SegmentRole};
use zot_oci::ByteRange;

use super::MalformedMessage;
use crate::v1;

message_fields!(BlobInfo as StatBlobResponse);

impl From<BlobInfo> for v1::StatBlobResponse {
    fn from(info: BlobInfo) -> Self {
        Self { size: info.size }
    }
}

impl From<v1::StatBlobResponse> for BlobInfo {
    fn from(wire: v1::StatBlobResponse) -> Self {
        Self { size: wire.size }
    }
}

/// Leaves the context, the repository and the digest empty.
impl From<&BlobRequest> for v1::ReadBlobRequest {
    fn from(request: &BlobRequest) -> Self {
        let plain = v1::SegmentRequest::default();
        let segment = match &request.role {
            SegmentRole::Alone | SegmentRole::Owner => None,
            SegmentRole::Holder { sources } => {
                Some(v1::SegmentRequest { sources: sources.clone(), ..plain })
            }
            SegmentRole::Discard => Some(v1::SegmentRequest { discard: true, ..plain }),
            SegmentRole::CachedOnly => Some(v1::SegmentRequest { cached_only: true, ..plain }),
        };
        Self {
            range: request.range.map(Into::into),
            elsewhere: request.accepts_url,
            segmented: request.role == SegmentRole::Owner,
            segment,
            ..Self::default()
        }
    }
}

impl TryFrom<&v1::ReadBlobRequest> for BlobRequest {
    type Error = MalformedMessage;

    fn try_from(wire: &v1::ReadBlobRequest) -> Result<Self, MalformedMessage> {
        let role = match &wire.segment {
            Some(segment) if segment.discard => SegmentRole::Discard,
            Some(segment) if segment.cached_only => SegmentRole::CachedOnly,
            Some(segment) => SegmentRole::Holder { sources: segment.sources.clone() },
            None if wire.segmented => SegmentRole::Owner,
            None => SegmentRole::Alone,
        };
        let range = wire.range.map(TryInto::try_into).transpose()?;
        Ok(Self { range, accepts_url: wire.elsewhere, role })
    }
}

impl From<ByteRange> for v1::ByteRange {
    fn from(range: ByteRange) -> Self {
        Self { first: range.first(), last: range.last() }
    }
}

impl TryFrom<v1::ByteRange> for ByteRange {
    type Error = MalformedMessage;

    fn try_from(wire: v1::ByteRange) -> Result<Self, MalformedMessage> {
        Self::new(wire.first, wire.last).ok_or_else(|| MalformedMessage::Invalid {
            field: "range",
            source: "it ends before it begins".into(),
        })
    }
}
