//! `Last-Modified` of manifests, from which Dependabot takes the age of an image.

use std::time::{Duration, SystemTime};

use zot_tests::{Image, in_both_shapes, wait};

in_both_shapes!(a_tag_is_as_old_as_its_last_push, |registry| async move {
    let (client, image) = (registry.client(), Image::small(1));
    let before = SystemTime::now() - Duration::from_secs(1);
    let digest = client.push_image("app", "v1", &image).await;
    let modified = async |path: &str| {
        let head = client.head(&format!("/v2/app/{path}")).header("user-agent", "rest-client/2.1");
        httpdate::parse_http_date(head.await.expect(200).header("last-modified")).unwrap()
    };
    let first = modified("manifests/v1").await;
    assert!(before <= first && first <= SystemTime::now());
    for path in [format!("manifests/{digest}"), format!("blobs/{digest}")] {
        assert!((before..=first).contains(&modified(&path).await), "{path}");
    }
    let next_second = async || SystemTime::now() > first + Duration::from_secs(1);
    wait::until("the clock moves on", next_second).await;
    client.put_manifest("app", "v2", &image.manifest).await.expect(201);
    assert!(modified("manifests/v2").await > first);
    let pulled = client.get_manifest("app", "v1").await.expect(200);
    assert_eq!(pulled.header("last-modified"), httpdate::fmt_http_date(first));
});
