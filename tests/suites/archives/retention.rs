//! Imported images under retention and garbage collection: their push times, and pins by digest.

use super::*;

async fn has_tags(client: &Client, tags: [&str; 2]) {
    wait::until(&format!("retention keeps {tags:?}"), async || client.tags("app").await == tags)
        .await;
}

in_each_shape!(retention_keeps_the_same_tags_after_an_import_and_pinned_images_too, same_images);

async fn same_images(shape: Shape) {
    let (from, medium) = (shape.start(Settings::default()).await, Medium::new());
    let (source, first, second) = (from.client(), medium.file("1"), medium.file("2"));
    for (seed, tag) in [(1, "1.8"), (2, "1.9"), (3, "1.10"), (1, "1.11")] {
        source.push_image("app", tag, &Image::small(seed)).await;
    }
    let (pinned, withdrawn) = (Image::small(4), Image::small(5));
    source.push_image("app", &pinned.digest(), &pinned).await;
    source.push_image("app", "withdrawn", &withdrawn).await;
    source.delete("/v2/app/manifests/withdrawn").await.expect(202);
    let platform = Image::small(7);
    let index = Manifest::index(&[platform.manifest.descriptor()]);
    source.push_image("app", &platform.digest(), &platform).await;
    source.put_manifest("app", "multi", &index).await.expect(201);
    source.delete(&format!("/v2/app/manifests/{}", index.digest())).await.expect(202);
    let exported = result(&from, "export", &["--output", &first]);
    assert_eq!(exported["pinned_images"], 1);
    let left_out = exported["left_out"].as_array().unwrap();
    assert_eq!(left_out.len(), 2, "{exported}");
    for (image, reason) in [(&withdrawn, "it lost its tag"), (&platform, "its index was deleted")] {
        let content = format!("app@{}", image.digest());
        let entry = left_out.iter().find(|entry| entry["content"] == content).unwrap();
        assert!(entry["reason"].as_str().unwrap().starts_with(reason), "{entry}");
    }

    // This registry is newer than all pushes.
    let policy = json!({ "repositories": ["**"], "keepTags": [{ "mostRecentlyPushedCount": 2 }] });
    let settings = Settings::default().set("/storage/gc", true).set("/storage/gcInterval", "1s");
    let retention = json!({ "holdFor": "0s", "policies": [policy] });
    let to = shape.start(settings.set("/storage/retention", retention)).await;
    result(&to, "import", &[&first]);
    has_tags(&to.client(), ["1.10", "1.11"]).await;
    assert_serves(&to.client(), "app", &pinned.digest(), &pinned).await;
    to.client().get_manifest("app", &withdrawn.digest()).await.expect(404);
    if shape == Shape::AllInOne {
        let plan = to.run("retention plan", &["app"]).stdout;
        assert!(plan.contains("imported by digest") && !plan.contains("unknown"), "{plan}");
    }

    // A push of the same image makes its tag a recent one.
    source.push_image("app", "1.10", &Image::small(3)).await;
    source.push_image("app", "1.12", &Image::small(6)).await;
    let exported = result(&from, "export", &["--since", &first, "--output", &second]);
    assert_eq!((&exported["tags"], &exported["pinned_images"]), (&json!(2), &json!(0)));
    assert_eq!(
        result(&to, "import", &[&second])["absent_earlier_tags"],
        json!(["app:1.8", "app:1.9"])
    );
    has_tags(&to.client(), ["1.10", "1.12"]).await;
}

#[tokio::test]
async fn a_date_does_not_leave_out_an_older_image_that_was_imported_later() {
    let (from, between, medium) = (alone().await, alone().await, Medium::new());
    let archive = medium.file("images.tar");
    from.client().push_image("app", "v1", &Image::small(1)).await;
    result(&from, "export", &["--output", &archive]);
    let date = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    result(&between, "import", &[&archive]);
    assert_eq!(result(&between, "export", &["--since", &date, "--dry-run"])["tags"], 1);
}

#[tokio::test]
async fn a_date_leaves_out_neither_an_older_untagged_image_nor_its_layers() {
    let (from, to, medium) = (alone().await, alone().await, Medium::new());
    let (untagged, new, archive) = (on_base(1, 1000), on_base(2, 1000), medium.file("images.tar"));
    from.client().push_image("app", &untagged.digest(), &untagged).await;
    // This push takes time, so the date is later than the first one.
    from.client().push_image("app", "new", &new).await;
    let date = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    let named = format!("app@{}", untagged.digest());
    let planned = result(&from, "export", &[&named, "--since", &date, "--dry-run"]);
    assert_eq!(planned["pinned_images"], 1);
    from.client().push_image("app", "new", &new).await;
    result(&from, "export", &["--since", &date, "--output", &archive]);
    result(&to, "import", &[&archive]);
    assert_serves(&to.client(), "app", "new", &new).await;
    assert_serves(&to.client(), "app", &untagged.digest(), &untagged).await;
}
