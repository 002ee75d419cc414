//! The frames of a lane. Each has a kind, a length and a payload.

use bytes::{Buf as _, BufMut as _, BytesMut};
use prost::Message;

/// The first bytes that each end of a lane sends.
pub(crate) const MAGIC: &[u8; 8] = b"zotlane2";
/// The most bytes of a request or a refusal. `proto/src/convert/error.rs` limits the length of errors.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// The size of a frame's header: its kind and its length.
pub(super) const HEADER_BYTES: usize = 5;

/// The kind of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameKind {
    /// A `LaneRequest`.
    Request = 1,
    /// A `ReadBlobHeader`: the blob exists, and its data follows.
    Header = 2,
    /// Bytes of the blob. The last ones are sent only when nothing can fail any more, so that no
    /// frame has to follow them.
    Data = 3,
    /// `Details`: the reason why there is no blob, or no more of it.
    Refused = 4,
    /// A heartbeat while the response is not ready.
    Alive = 5,
    /// A `BlobElsewhere`: the URL of the blob, if the request accepts one.
    Elsewhere = 6,
    /// A response without the bytes of a blob: the same message as over gRPC.
    Answer = 7,
}

/// The header of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FrameHeader {
    pub(super) kind: FrameKind,
    pub(super) length: usize,
}

/// The received bytes are not a valid frame.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub(super) enum NoFrame {
    #[error("unknown frame kind {0}")]
    Kind(u8),
    #[error("a message of {0} bytes exceeds the limit")]
    TooLong(usize),
}

impl FrameHeader {
    /// Removes the next header from the received bytes. Returns `None` if it has not arrived
    /// completely.
    pub(super) fn take(bytes: &mut BytesMut) -> Result<Option<Self>, NoFrame> {
        if bytes.len() < HEADER_BYTES {
            return Ok(None);
        }
        let (kind, length) = (FrameKind::of(bytes.get_u8())?, bytes.get_u32() as usize);
        if length > kind.bytes_max() {
            return Err(NoFrame::TooLong(length));
        }
        Ok(Some(Self { kind, length }))
    }
}

impl FrameKind {
    fn of(byte: u8) -> Result<Self, NoFrame> {
        let all = [
            Self::Request,
            Self::Header,
            Self::Data,
            Self::Refused,
            Self::Alive,
            Self::Elsewhere,
            Self::Answer,
        ];
        all.into_iter().find(|kind| *kind as u8 == byte).ok_or(NoFrame::Kind(byte))
    }

    fn bytes_max(self) -> usize {
        match self {
            Self::Data => usize::MAX,
            Self::Answer => crate::MESSAGE_BYTES_MAX,
            _ => MESSAGE_BYTES_MAX,
        }
    }

    /// Appends the header of a frame of this kind.
    pub(super) fn put(self, length: u32, bytes: &mut BytesMut) {
        bytes.reserve(HEADER_BYTES);
        bytes.put_u8(self as u8);
        bytes.put_u32(length);
    }

    /// Appends a frame with `message`. The other end rejects a message that is too long.
    pub(super) fn put_message(self, message: &impl Message, bytes: &mut BytesMut) {
        let length = message.encoded_len();
        self.put(u32::try_from(length).unwrap_or(u32::MAX), bytes);
        bytes.put(&*message.encode_to_vec());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use zot_proto::v1;

    const KINDS: [FrameKind; 7] = [
        FrameKind::Request,
        FrameKind::Header,
        FrameKind::Data,
        FrameKind::Refused,
        FrameKind::Alive,
        FrameKind::Elsewhere,
        FrameKind::Answer,
    ];

    #[test]
    fn a_frame_is_read_as_it_was_put() {
        let mut bytes = BytesMut::new();
        FrameKind::Header
            .put_message(&v1::ReadBlobHeader { size: 300, is_unverified: false }, &mut bytes);
        FrameKind::Data.put(u32::MAX, &mut bytes);
        assert_eq!(
            FrameHeader::take(&mut bytes),
            Ok(Some(FrameHeader { kind: FrameKind::Header, length: 3 }))
        );
        bytes.advance(3);
        assert_eq!(
            FrameHeader::take(&mut bytes),
            Ok(Some(FrameHeader { kind: FrameKind::Data, length: u32::MAX as usize }))
        );
        assert_eq!(FrameHeader::take(&mut bytes), Ok(None));
    }

    #[test]
    fn a_part_of_a_header_waits_for_the_rest() {
        let mut bytes = BytesMut::new();
        FrameKind::Alive.put(0, &mut bytes);
        let mut part = BytesMut::from(&bytes[..4]);
        assert_eq!(FrameHeader::take(&mut part), Ok(None));
        assert_eq!(part.len(), 4);
    }

    #[test]
    fn what_is_no_frame_is_not_read() {
        assert_eq!(
            FrameHeader::take(&mut BytesMut::from(&[0, 0, 0, 0, 0][..])),
            Err(NoFrame::Kind(0))
        );
        assert_eq!(
            FrameHeader::take(&mut BytesMut::from(&b"GET / HTTP/1.1"[..])),
            Err(NoFrame::Kind(b'G'))
        );
        assert_eq!(
            FrameHeader::take(&mut BytesMut::from(&[1, 0, 1, 0, 1][..])),
            Err(NoFrame::TooLong(65537))
        );
    }

    #[test]
    fn no_lane_begins_as_http2_does() {
        assert!(!b"PRI * HTTP/2.0".starts_with(MAGIC));
        assert_ne!(MAGIC[..3], b"PRI"[..]);
    }
    /// Random bytes and nearly valid headers, with lengths around the limits.
    fn any_bytes() -> impl Strategy<Value = Vec<u8>> {
        let lengths = prop_oneof![0..3_u32, 60_000..70_000_u32, any::<u32>()];
        let headers = prop::collection::vec((0..9_u8, lengths), 0..6);
        let written = |(kind, length): (u8, u32)| std::iter::once(kind).chain(length.to_be_bytes());
        prop_oneof![
            prop::collection::vec(any::<u8>(), 0..40),
            headers.prop_map(move |headers| headers.into_iter().flat_map(written).collect()),
        ]
    }

    proptest! {
        #[test]
        fn any_bytes_are_headers_or_refused(bytes in any_bytes()) {
            let mut left = BytesMut::from(&*bytes);
            while let Ok(Some(header)) = FrameHeader::take(&mut left) {
                prop_assert!(header.length <= header.kind.bytes_max());
                let mut written = BytesMut::new();
                header.kind.put(u32::try_from(header.length).unwrap(), &mut written);
                let end = bytes.len() - left.len();
                prop_assert_eq!(&written[..], &bytes[end - HEADER_BYTES..end]);
                left.advance(header.length.min(left.len()));
            }
        }

        #[test]
        fn frames_are_read_as_they_were_put(
            frames in prop::collection::vec((prop::sample::select(&KINDS[..]), prop::collection::vec(any::<u8>(), 0..300)), 0..6),
            part in any::<prop::sample::Index>(),
        ) {
            let mut bytes = BytesMut::new();
            for (kind, content) in &frames {
                kind.put(u32::try_from(content.len()).unwrap(), &mut bytes);
                bytes.put(&content[..]);
            }
            // The bytes arrive in two parts, split at any position.
            let mut rest = bytes.split_off(part.index(bytes.len() + 1));
            for (kind, content) in &frames {
                let header = match FrameHeader::take(&mut bytes).unwrap() {
                    Some(header) => header,
                    None => {
                        bytes.unsplit(rest.split());
                        FrameHeader::take(&mut bytes).unwrap().unwrap()
                    }
                };
                prop_assert_eq!(header, FrameHeader { kind: *kind, length: content.len() });
                if bytes.len() < content.len() {
                    bytes.unsplit(rest.split());
                }
                prop_assert_eq!(&bytes.split_to(header.length)[..], &content[..]);
            }
            prop_assert!(bytes.is_empty() && rest.is_empty());
        }

        #[test]
        fn any_bytes_are_a_message_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(request) = v1::LaneRequest::decode(&*bytes) {
                prop_assert_eq!(v1::LaneRequest::decode(&*request.encode_to_vec()), Ok(request));
            }
        }
    }
}
