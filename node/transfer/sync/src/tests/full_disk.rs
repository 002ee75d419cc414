//! On a full disk, upstream content passes through, and nothing is stored.

use zot_contract::{Blobs as _, Manifests as _};
use zot_oci::Tag;

use super::*;

/// A registry that can write no files for what comes.
fn full(there: &Scripted) -> Here {
    let here = Here::before(&there.section());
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
