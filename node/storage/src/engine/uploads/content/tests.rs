//! Content that is hashed, restored and resumed.

use futures::{executor::block_on, stream};
use proptest::prelude::*;
use prost::Message;
use zot_ports::blobs::MemoryBlobs;

use super::*;

fn hashed_by(hasher: DigestHasher, blobs: &MemoryBlobs) -> UploadContent {
    UploadContent {
        hashing: UploadHasher::new(hasher),
        ..UploadContent::new(DigestAlgorithm::Sha256, blobs.staging())
    }
}

/// Content of this length, in pieces that are not whole blocks.
fn pieces(length: usize) -> Vec<std::result::Result<Bytes, BoxError>> {
    let bytes: Bytes = (0..length).map(|at| (at * 7 + at / 251 + length) as u8).collect();
    (0..length).step_by(70_001).map(|at| Ok(bytes.slice(at..length.min(at + 70_001)))).collect()
}

fn digest_of(pieces: &[std::result::Result<Bytes, BoxError>]) -> Digest {
    Digest::sha256(&pieces.iter().flatten().flatten().copied().collect::<Vec<u8>>())
}

#[tokio::test]
async fn uploads_that_are_hashed_together_have_the_digests_of_their_bytes() {
    let blobs = &MemoryBlobs::default();
    let uploads = (0..20).map(|number| async move {
        let (mut content, pieces) =
            (hashed_by(DigestHasher::in_lanes(), blobs), pieces(number * 123_457));
        let digest = digest_of(&pieces);
        let taken = content.take_in(UploadId::random(), blobs, stream::iter(pieces), false).await;
        assert!(
            taken.is_ok() && content.digest() == digest,
            "an upload of {} bytes",
            content.offset()
        );
    });
    futures::future::join_all(uploads.collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn an_upload_that_is_hashed_ahead_breaks_off_and_goes_back_to_where_it_was() {
    let (upload, blobs) = (UploadId::random(), MemoryBlobs::default());
    let mut content = hashed_by(DigestHasher::in_lanes(), &blobs);
    let (first, broken) =
        (pieces(1_200_000), || pieces(800_000).into_iter().chain([Err("broken off".into())]));
    let expected = digest_of(&pieces(1_200_000).into_iter().chain(broken()).collect::<Vec<_>>());
    assert!(content.take_in(upload, &blobs, stream::iter(first), false).await.is_ok());
    for _ in 0..2 {
        let checkpoint = content.checkpoint();
        let taken = content.take_in(upload, &blobs, stream::iter(broken()), false).await;
        assert!(matches!(taken, Err(TakeError::Body(_))));
        assert_eq!((content.offset(), content.digest()), (2_000_000, expected));
        content.go_back(checkpoint).await;
        assert_eq!(
            (content.offset(), content.digest()),
            (1_200_000, digest_of(&pieces(1_200_000)))
        );
    }
}

#[tokio::test]
async fn a_session_on_disk_does_not_depend_on_what_hashed_the_bytes() {
    let (upload, blobs) = (UploadId::random(), MemoryBlobs::default());
    for hasher in [DigestHasher::new(DigestAlgorithm::Sha256), DigestHasher::in_lanes()] {
        let mut content = hashed_by(hasher, &blobs);
        assert!(content.take_in(upload, &blobs, stream::iter(pieces(1000)), false).await.is_ok());
        let resumed = UploadContent::resume(upload, &content.record(), &blobs).await.unwrap();
        assert_eq!(resumed.map(|resumed| resumed.digest()), Some(content.digest()));
    }
}

proptest! {
    #[test]
    fn a_damaged_session_is_taken_up_as_it_was_or_not_at_all(
        bytes in prop::collection::vec(any::<u8>(), 0..100), place in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<bool>(),
    ) {
        let (upload, blobs) = (UploadId::random(), MemoryBlobs::default());
        let mut content = UploadContent::new(DigestAlgorithm::Sha256, blobs.staging());
        prop_assert!(block_on(content.take_in(upload, &blobs, stream::iter([Ok(Bytes::from(bytes))]), false)).is_ok());
        let mut session = content.record().encode_to_vec();
        let place = place.index(session.len());
        session[place] = byte;
        session.truncate(if cut { place } else { session.len() });
        let resumed = SessionRecord::decode(session.as_slice()).map(|saved| block_on(UploadContent::resume(upload, &saved, &blobs)).unwrap());
        if let Ok(Some(resumed)) = resumed {
            prop_assert_eq!((resumed.offset(), resumed.digest()), (content.offset(), content.digest()));
        }
    }
}
