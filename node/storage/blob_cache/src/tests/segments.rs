//! Blobs with several segments.

use std::{fs, os::unix::fs::FileExt as _, sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all};
use zot_contract::SEGMENT_BYTES;
use zot_oci::{ByteRange, Digest};
use zot_ports::{
    BlobAddress, BlobKey, Error,
    blobs::{BlobStore, in_memory},
};

use super::{
    super::VERIFIED_FOR,
    fixture::{Fixture, MIB, Remote, collect, content, until},
};

const SIZE: u64 = 2 * SEGMENT_BYTES + 1000;

fn slice(first: u64, last: u64) -> bytes::Bytes {
    content(1, SIZE).slice(first as usize..=last as usize)
}

#[tokio::test]
async fn concurrent_ranges_share_one_fetch_for_each_segment() {
    let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
    let at = fixture.put(1, SIZE).await;
    let edge = SEGMENT_BYTES;
    let ranges = [(0, 0), (5, edge - 1), (edge - 1, edge), (edge, SIZE - 1), (SIZE - 1, SIZE - 1)];
    for _ in 0..2 {
        let reads = ranges.map(|(first, last)| fixture.part(&at, SIZE, first, last));
        assert!(join_all(reads).await == ranges.map(|(first, last)| slice(first, last)));
        fixture.landed().await;
    }
    assert!(fixture.read(&at, SIZE).await.unwrap() == content(1, SIZE));
    assert_eq!(fixture.remote.reads(), 3);
    fixture.blobs.delete(&at).await.unwrap();
    assert_eq!(fixture.on_disk(), 0);
}

#[tokio::test]
async fn an_abandoned_open_range_fetches_one_segment_ahead() {
    let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
    let size = 5 * SEGMENT_BYTES;
    let at = fixture.put(1, size).await;
    let mut pieces =
        fixture.blobs.read(&at, size, ByteRange::new(9, size - 1).unwrap()).await.unwrap();
    pieces.next().await.unwrap().unwrap();
    until(|| fixture.remote.reads() == 2).await;
    drop(pieces);
    fixture.landed().await;
    assert_eq!(fixture.remote.reads(), 2);
}

#[tokio::test]
async fn concurrent_downloads_of_a_blob_larger_than_the_cache_share_their_fetches() {
    let fixture = Fixture::new(Remote::free(), 17 * MIB).await;
    let size = 6 * SEGMENT_BYTES;
    let (at, bytes) = (fixture.put(1, size).await, content(1, size));
    for first in (0..size).step_by(SEGMENT_BYTES as usize) {
        let end = first + SEGMENT_BYTES;
        for part in join_all((0..3).map(|_| fixture.part(&at, size, first, end - 1))).await {
            assert!(part == bytes.slice(first as usize..end as usize));
        }
        fixture.landed().await;
        assert!(fixture.on_disk() <= 17 * MIB);
    }
    assert_eq!(fixture.remote.reads(), 6);
    assert!(fixture.read(&at, size).await.unwrap() == bytes);
}

#[tokio::test]
async fn a_corrupt_object_ends_no_download_and_leaves_no_segment() {
    let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
    let key = BlobKey::shared(&Digest::sha256(&content(1, SIZE)));
    fixture.blobs.put(&key, content(2, SIZE)).await.unwrap();
    let at = BlobAddress::from(key.clone());
    for read in join_all((0..3).map(|_| fixture.read(&at, SIZE))).await {
        assert!(matches!(read, Err(Error::Damaged { .. })));
    }
    fixture.landed().await;
    fixture.remote.blobs.delete(&at).await.unwrap();
    fixture.blobs.put(&key, content(1, SIZE)).await.unwrap();
    assert!(fixture.read(&at, SIZE).await.unwrap() == content(1, SIZE));
}

#[tokio::test]
async fn wrong_bytes_of_the_bucket_are_discarded_when_ranges_are_pulled_again() {
    let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
    let key = BlobKey::shared(&Digest::sha256(&content(1, SIZE)));
    fixture.blobs.put(&key, content(2, SIZE)).await.unwrap();
    let at = BlobAddress::from(key.clone());
    let pull = async || {
        let parts =
            [fixture.part(&at, SIZE, 0, 9).await, fixture.part(&at, SIZE, 10, SIZE - 1).await];
        fixture.landed().await;
        parts.concat()
    };
    assert!(pull().await == content(2, SIZE));
    fixture.remote.blobs.delete(&at).await.unwrap();
    fixture.blobs.put(&key, content(1, SIZE)).await.unwrap();
    assert!(fixture.on_disk() > SIZE, "one pull is no reason for a check");
    pull().await;
    assert!(pull().await == content(1, SIZE));
}

#[tokio::test]
async fn a_file_that_changes_is_fetched_again_at_once_or_within_seconds() {
    for is_silent in [false, true] {
        let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
        let at = fixture.put(1, SIZE).await;
        fixture.warm(&at, SIZE).await;
        let cache = &fixture.blobs.cache;
        let first = cache.state.lock().shelf.segments_of(fixture.blobs.key(&at))[0];
        let file = fs::File::options().write(true).open(cache.directory.path(&first)).unwrap();
        let modified = file.metadata().unwrap().modified().unwrap();
        file.write_all_at(b"rot", 100).unwrap();
        file.set_modified(modified + Duration::from_secs(u64::from(!is_silent))).unwrap();
        if is_silent {
            tokio::time::pause();
            tokio::time::advance(VERIFIED_FOR).await;
            tokio::time::resume();
        }
        for read in join_all((0..3).map(|_| fixture.read(&at, SIZE))).await {
            assert!(read.unwrap() == content(1, SIZE));
        }
    }
}

#[tokio::test]
async fn files_that_are_corrupt_after_a_restart_are_fetched_again() {
    for size in [MIB, SIZE] {
        let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
        let at = fixture.put(1, size).await;
        fixture.warm(&at, size).await;
        let cache = &fixture.blobs.cache;
        let first = cache.state.lock().shelf.segments_of(fixture.blobs.key(&at))[0];
        let file = fs::File::options().write(true).open(cache.directory.path(&first)).unwrap();
        file.write_all_at(b"torn", 100).unwrap();
        let fixture = fixture.restart().await;
        let before = fixture.remote.reads();
        assert!(fixture.part(&at, size, 90, size - 1).await == content(1, size).slice(90..));
        assert_eq!(fixture.remote.reads(), before + 1);
    }
}

#[tokio::test]
async fn a_file_with_the_content_of_another_segment_is_fetched_again() {
    let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
    let at = fixture.put(1, SIZE).await;
    fixture.warm(&at, SIZE).await;
    let cache = &fixture.blobs.cache;
    let keys = cache.state.lock().shelf.segments_of(fixture.blobs.key(&at));
    fs::copy(cache.directory.path(&keys[1]), cache.directory.path(&keys[0])).unwrap();
    let fixture = fixture.restart().await;
    assert!(fixture.part(&at, SIZE, 0, 999).await == slice(0, 999));
}

#[tokio::test]
async fn a_whole_blob_that_an_older_release_cached_is_served() {
    let fixture = Fixture::new(Remote::free(), 64 * MIB).await;
    let at = fixture.put(1, SIZE).await;
    let name = Digest::sha256(format!("default\n{}", at.as_str()).as_bytes()).hex();
    let folder = fixture.directory.path().join("cache/blobs").join(&name[..2]);
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join(name), content(1, SIZE)).unwrap();
    let fixture = fixture.restart().await;
    assert!(fixture.read(&at, SIZE).await.unwrap() == content(1, SIZE));
    assert!(fixture.part(&at, SIZE, 7, SIZE - 7).await == slice(7, SIZE - 7));
    assert_eq!(fixture.remote.reads(), 0);
}

#[tokio::test]
async fn a_copy_for_a_repair_combines_cached_segments_with_the_original() {
    let remote = Remote::free();
    let fixture = Fixture::new(Arc::clone(&remote), 64 * MIB).await;
    let at = fixture.put(1, SIZE).await;
    assert!(fixture.blobs.read_copy(&at, SIZE, None).await.unwrap().is_none());
    fixture.part(&at, SIZE, 0, 0).await;
    fixture.landed().await;
    // The contents differ in their first bytes only.
    remote.blobs.delete(&at).await.unwrap();
    remote.blobs.put(&at.key, content(2, SIZE)).await.unwrap();
    let copy = fixture.blobs.read_copy(&at, SIZE, None).await.unwrap().unwrap();
    assert!(collect(in_memory(copy)).await.unwrap() == content(1, SIZE));
}
