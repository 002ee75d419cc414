//! Vulnerability scans that several processes share.

use std::time::SystemTime;

use tokio::time::{Instant, sleep, timeout};
use zot_oci::Digest;
use zot_ports::metadata::RowKey;
use zot_storage::{ScannedImage, WallClock};

use super::{Stores, collect::HOUR};

#[tokio::test]
async fn a_failed_scan_is_repeated_and_a_good_one_is_not() {
    let stores = Stores::new();
    let later = |hours: u32| {
        stores.engine().with_wall_clock(WallClock::new(move || SystemTime::now() + HOUR * hours))
    };
    let [good, failed, index] = [&b"good"[..], b"failed", b"index"].map(Digest::sha256);
    let repository = "app".parse().unwrap();
    for (digest, again_after) in [(good, None), (failed, Some(HOUR * 6))] {
        assert!(stores.engine().scan_results().begin_scan(&digest, "v1", HOUR).await.unwrap());
        assert!(
            !later(0).scan_results().begin_scan(&digest, "v1", HOUR).await.unwrap(),
            "another process scans it"
        );
        stores.engine().scan_results().note_scanned(&index, &[good, failed], "v1").await.unwrap();
        assert_eq!(
            later(0).scan_results().unscanned(&[index], "v1").await.unwrap(),
            [index],
            "an image of it is being scanned"
        );
        let scanned = ScannedImage {
            database: "v1".to_owned(),
            full: b"findings"[..].into(),
            again_after,
            ..ScannedImage::default()
        };
        stores.engine().scan_results().end_scan(&repository, &digest, scanned).await.unwrap();
    }
    stores.engine().scan_results().note_scanned(&index, &[good, failed], "v1").await.unwrap();

    let all = [good, failed, index];
    assert_eq!(later(5).scan_results().unscanned(&all, "v1").await.unwrap(), []);
    assert!(!later(5).scan_results().begin_scan(&failed, "v1", HOUR).await.unwrap());
    assert_eq!(later(7).scan_results().unscanned(&all, "v1").await.unwrap(), [failed, index]);
    assert_eq!(
        later(5).scan_results().unscanned(&all, "v2").await.unwrap(),
        all,
        "the database has changed"
    );
    assert!(later(7).scan_results().begin_scan(&failed, "v1", HOUR).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_scan_belongs_to_its_process_for_as_long_as_that_lives() {
    let (stores, image) = (Stores::new(), Digest::sha256(b"image"));
    let (begun, start) = (SystemTime::now(), Instant::now());
    let process =
        || stores.engine().with_wall_clock(WallClock::new(move || begun + start.elapsed()));
    let begins = async || process().scan_results().begin_scan(&image, "v1", HOUR).await.unwrap();
    assert!(begins().await);
    timeout(HOUR * 5, process().scan_results().keep_scan(&image, HOUR)).await.unwrap_err();
    assert!(!begins().await);
    sleep(HOUR).await;
    assert!(begins().await, "the other process is gone");
}

#[tokio::test]
async fn earlier_findings_stay_when_a_scan_is_postponed() {
    let (stores, image) = (Stores::new(), Digest::sha256(b"image"));
    let later = |hours: u32| {
        stores.engine().with_wall_clock(WallClock::new(move || SystemTime::now() + HOUR * hours))
    };
    let scanned = ScannedImage {
        database: "v1".to_owned(),
        full: b"findings"[..].into(),
        ..ScannedImage::default()
    };
    stores
        .engine()
        .scan_results()
        .end_scan(&"app".parse().unwrap(), &image, scanned)
        .await
        .unwrap();
    let begins =
        async || stores.engine().scan_results().begin_scan(&image, "v2", HOUR).await.unwrap();
    assert!(begins().await && !begins().await);
    stores.engine().scan_results().release_scan(&image).await.unwrap();
    assert!(begins().await, "the next attempt need not wait for the end of the first one's claim");
    stores.engine().scan_results().postpone_scan(&image, "v2", HOUR * 6).await.unwrap();
    assert_eq!(
        later(5).scan_results().unscanned(&[image], "v2").await.unwrap(),
        [],
        "the findings of the first version are still there"
    );
    assert_eq!(later(7).scan_results().unscanned(&[image], "v2").await.unwrap(), [image]);
}

#[tokio::test(start_paused = true)]
async fn the_findings_are_written_once_for_each_scan() {
    let (stores, image) = (Stores::new(), Digest::sha256(b"image"));
    let scanned = |database: &str| ScannedImage {
        database: database.to_owned(),
        full: b"findings"[..].into(),
        ..ScannedImage::default()
    };
    stores
        .engine()
        .scan_results()
        .end_scan(&"app".parse().unwrap(), &image, scanned("v1"))
        .await
        .unwrap();
    let version =
        async || stores.metadata.get(&RowKey::Findings(image)).await.unwrap().unwrap().version;
    let former = version().await;
    assert!(stores.engine().scan_results().begin_scan(&image, "v2", HOUR).await.unwrap());
    timeout(HOUR, stores.engine().scan_results().keep_scan(&image, HOUR)).await.unwrap_err();
    assert_eq!(version().await, former, "stores bill each write of the findings by their size");
    stores
        .engine()
        .scan_results()
        .end_scan(&"app".parse().unwrap(), &image, scanned("v2"))
        .await
        .unwrap();
    assert_ne!(version().await, former);
    assert!(
        stores.metadata.get(&RowKey::Progress(format!("scan/{image}"))).await.unwrap().is_none(),
        "the claim stays"
    );
}

#[tokio::test]
async fn a_process_with_an_older_database_repeats_no_scan() {
    let (stores, image) = (Stores::new(), Digest::sha256(b"image"));
    let scanned = ScannedImage {
        database: "2026-12-22T06".to_owned(),
        full: b"findings"[..].into(),
        ..ScannedImage::default()
    };
    stores
        .engine()
        .scan_results()
        .end_scan(&"app".parse().unwrap(), &image, scanned)
        .await
        .unwrap();
    for (database, is_due) in
        [("2026-12-22T00", false), ("2026-12-22T06", false), ("2026-12-22T12", true)]
    {
        assert_eq!(
            stores.engine().scan_results().begin_scan(&image, database, HOUR).await.unwrap(),
            is_due,
            "{database}"
        );
    }
}
