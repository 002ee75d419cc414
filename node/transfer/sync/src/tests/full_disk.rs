//! On a full disk, upstream content passes through, and nothing is stored.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use zot_contract::{Blobs as _, Manifests as _, RegistryCall, UploadId};
use zot_oci::{DigestAlgorithm, Tag};

use super::*;

/// A registry that can write no temporary files, and stores no blobs.
fn full(there: &Scripted) -> Here {
    let here = refusing(there);
    std::fs::remove_dir(here.directory.path()).unwrap();
    here
}

#[tokio::test]
async fn an_image_passes_through() {
    let image = Image::new(b"a layer");
    let there = image.start().await;
    let (here, layer) = (full(&there), Digest::sha256(b"a layer"));
    let manifest = here
        .through
        .get_manifest(&cx(), &app(), &"v1".parse::<Tag>().unwrap().into())
        .await
        .unwrap();
    assert_eq!(manifest.bytes, image.manifest);
    assert_eq!(here.through.stat_blob(&cx(), &app(), &layer).await.unwrap().size, 7);
    assert_eq!(blob(&here, &layer, ByteRange::new(2, 3)).await.unwrap(), "la");
    assert_eq!(blob(&here, &layer, None).await.unwrap(), "a layer");
}

#[tokio::test]
async fn content_of_another_digest_is_not_passed_on_whole() {
    let there = Scripted::start(|asked| part(asked, &Bytes::from(vec![6; 100_000]))).await;
    let (here, digest) = (full(&there), Digest::sha256(&vec![7; 100_000]));
    blob(&here, &digest, None).await.unwrap_err();
}

#[tokio::test]
async fn a_blob_that_breaks_off_is_resumed() {
    let whole = Bytes::from(vec![7; 100_000]);
    let there = Scripted::start({
        let whole = whole.clone();
        move |asked| {
            if asked.header("range").is_empty() {
                part(asked, &whole).breaking_after(60_000)
            } else {
                part(asked, &whole)
            }
        }
    })
    .await;
    assert!(blob(&full(&there), &Digest::sha256(&whole), None).await.unwrap() == whole);
}

#[tokio::test]
async fn a_client_that_stops_reading_holds_up_nobody() {
    let (large, small) = (Bytes::from(vec![7; 16 << 20]), Bytes::from_static(b"a layer"));
    let (first, second) = (Digest::sha256(&large), Digest::sha256(&small));
    let there = Scripted::start(move |asked| {
        part(asked, if asked.path.ends_with(&first.to_string()) { &large } else { &small })
    })
    .await;
    let mut section = there.section();
    section.registries[0].concurrent_requests = Some(1);
    let here = Here::before(&section);
    std::fs::remove_dir(here.directory.path()).unwrap();
    let mut stopped = here.through.read_blob(&cx(), &app(), &first, None).await.unwrap().stream;
    stopped.try_next().await.unwrap().unwrap();
    let read =
        tokio::time::timeout(std::time::Duration::from_secs(10), blob(&here, &second, None)).await;
    assert_eq!(read.unwrap().unwrap(), "a layer");
}

#[tokio::test]
async fn a_download_in_turns_fetches_only_the_missing_bytes() {
    let content: Bytes = (0..900_000).map(|at| (at % 251) as u8).collect();
    for supports_ranges in [true, false] {
        let served = content.clone();
        let there = Scripted::start(move |asked| {
            if supports_ranges {
                part(asked, &served)
            } else {
                Answer::new(200).body(served.clone())
            }
        })
        .await;
        let (here, digest) = (full(&there), Digest::sha256(&content));
        // The third turn repeats bytes that a pause has dropped.
        for (first, last) in
            [(0, 299_999), (300_000, 599_999), (599_000, 699_999), (700_000, 899_999)]
        {
            let read = blob(&here, &digest, ByteRange::new(first, last)).await.unwrap();
            assert!(read == content[first as usize..=last as usize]);
        }
        let requests = there.received_requests();
        let ranges: Vec<_> = requests.iter().map(|asked| asked.header("range")).collect();
        let ["", "bytes=0-299999", "bytes=300000-599999", repeated, "bytes=700000-"] = ranges[..]
        else {
            panic!("{ranges:?}");
        };
        assert!(!repeated.starts_with("bytes=0-"), "{repeated}");
    }
}

#[tokio::test]
async fn wrong_bytes_in_an_earlier_turn_fail_the_last_one_and_are_then_forgotten() {
    let is_right = Arc::new(AtomicBool::new(false));
    let served = Arc::clone(&is_right);
    let there = Scripted::start(move |asked| {
        part(asked, &vec![u8::from(served.load(Relaxed)); 1000].into())
    })
    .await;
    let (here, digest) = (full(&there), Digest::sha256(&[1; 1000]));
    blob(&here, &digest, ByteRange::new(0, 499)).await.unwrap();
    is_right.store(true, Relaxed);
    blob(&here, &digest, ByteRange::new(500, 999)).await.unwrap_err();
    assert_eq!(blob(&here, &digest, ByteRange::new(500, 999)).await.unwrap(), [1; 500][..]);
}

/// A registry that refuses blobs.
#[derive(Debug, Default)]
struct RefusingRegistry(MemoryRegistry);

impl zot_contract::RegistryGate for RefusingRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry, RegistryError> {
        Ok(&self.0)
    }

    async fn open_upload(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: DigestAlgorithm,
    ) -> Result<UploadId, RegistryError> {
        Err(RegistryError::internal("no room"))
    }
}

fn refusing(there: &Scripted) -> Here {
    let (memory, directory): (Arc<dyn Registry>, _) =
        (Arc::new(RefusingRegistry::default()), tempfile::tempdir().unwrap());
    let held_back = HeldBackImages::new(Arc::<RememberedCooldowns>::default(), None);
    let through = PullThrough::new(
        Arc::clone(&memory),
        Arc::new(NothingDeleted),
        held_back,
        &there.section(),
        directory.path(),
        &BackgroundTasks::new(),
    );
    Here { through: through.unwrap(), memory, directory }
}

#[tokio::test]
async fn a_blob_that_the_store_refuses_is_resumed_with_ranges_too() {
    let there = Image::new(b"a layer").start().await;
    let (here, digest) = (refusing(&there), Digest::sha256(b"a layer"));
    // The temporary file serves reads until the store has refused.
    while !there.received_requests().iter().any(|asked| asked.header("range") == "bytes=0-3") {
        assert!(there.requests().len() < 5);
        assert_eq!(blob(&here, &digest, ByteRange::new(2, 3)).await.unwrap(), "la");
        tokio::task::yield_now().await;
    }
    assert_eq!(blob(&here, &digest, ByteRange::new(4, 6)).await.unwrap(), "yer");
    assert_eq!(there.received_requests().last().unwrap().header("range"), "bytes=4-");
}
