//! The exit codes and messages of backups and restores when content is lost.

use serde_json::json;
use zot_tests::{
    Image, Manifest, Sandbox,
    cluster::{BUCKET, Services},
    content, wait,
};

use super::{assert_pulls, delete_layer, image, prefix, result};

fn is_collection_held(sandbox: &Sandbox) -> bool {
    let collected = sandbox.run("gc run");
    assert_eq!(collected.code, Some(0), "{collected:?}");
    collected.stderr.contains("a backup is copying")
}

#[tokio::test]
async fn a_restore_repairs_missing_files_without_a_scrub() {
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let sandbox = Sandbox::start().await;
    sandbox.client().push_image("app", "v1", &image(1)).await;
    sandbox.client().push_image("app", "v2", &image(2)).await;
    result(&sandbox.run_with("backup", &[at, "--json"]), 0);
    delete_layer(&sandbox, &image(1));
    let planned = result(&sandbox.run_with("restore", &[at, "--dry-run", "--json"]), 0);
    assert_eq!(planned[0]["repaired"], 1);
    let restored = sandbox.run_with("restore", &[at]);
    let says = ["restored 1 blob in 1 of 1", "zot scrub"].map(|it| restored.stdout.contains(it));
    assert_eq!((restored.code, says), (Some(0), [true; 2]), "{restored:?}");
    assert_pulls(&sandbox.client(), "app", "v1", &image(1)).await;

    // Now the backup lacks the layer too.
    delete_layer(&sandbox, &image(2));
    let layer = content::digest_of(&image(2).layers[0]).replace(':', "/");
    std::fs::remove_file(target.path().join("blobs").join(layer)).unwrap();
    let failed = result(&sandbox.run_with("restore", &[at, "--json"]), 1);
    assert!(failed[0]["failures"][0].as_str().unwrap().contains(&image(2).digest()), "{failed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_restore_repairs_expired_objects_and_garbage_collection_resumes_after_a_backup() {
    let services = Services::shared().await;
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    for dedupe in [true, false] {
        let builder = Sandbox::builder().shared(&services.endpoints());
        let mut sandbox = builder.set("/storage/dedupe", dedupe).start().await;
        for repository in ["app", "copy"] {
            sandbox.client().push_image(repository, "v1", &image(1)).await;
        }
        result(&sandbox.run_with("backup", &[at, "--json"]), 0);
        // The running registry ends the hold when it sees that the command has disconnected.
        wait::until("garbage collection resumes", async || !is_collection_held(&sandbox)).await;

        services.s3.lock().await.delete_prefix(BUCKET, &format!("{}/_uploaded", prefix(&sandbox)));
        let restored = result(&sandbox.run_with("restore", &[at, "--json"]), 0);
        assert!(restored.as_array().unwrap().iter().any(|it| it["repaired"] != 0), "{restored}");
        // The layouts point to the new objects too.
        assert!(sandbox.terminate().await.success());
        // Without a registry, the command ends its own hold before it exits.
        result(&sandbox.run_with("backup", &[at, "--json"]), 0);
        assert!(!is_collection_held(&sandbox));
        crate::rebuild::rebuild(&sandbox);
        sandbox.restart().await;
        for repository in ["app", "copy"] {
            assert_pulls(&sandbox.client(), repository, "v1", &image(1)).await;
        }
    }
}

#[tokio::test]
async fn damaged_garbage_is_a_note_and_a_damaged_part_of_a_tagged_image_is_a_failure() {
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let (sandbox, new) = (Sandbox::start().await, Sandbox::start().await);
    let client = sandbox.client();
    client.push_image("app", "v1", &image(1)).await;
    result(&sandbox.run_with("backup", &[at, "--json"]), 0);
    client.push_image("app", &image(2).digest(), &image(2)).await;
    delete_layer(&sandbox, &image(2));
    let backup = &result(&sandbox.run_with("backup", &[at, "--keep", "1", "--json"]), 0)[0];
    assert_eq!(backup["incomplete"][0]["untagged"], true);
    assert_eq!(backup["removed"].as_array().unwrap().len(), 1);
    let restored = new.run_with("restore", &[at]);
    let note = format!("note: skipped the untagged image {}", image(2).digest());
    assert!(restored.code == Some(0) && restored.stdout.contains(&note), "{restored:?}");
    assert_pulls(&new.client(), "app", "v1", &image(1)).await;

    // The images of a multi-arch image have no tags of their own.
    client.push_image("app", &image(3).digest(), &image(3)).await;
    let index = Manifest::index(&[image(3).manifest.descriptor()]);
    client.put_manifest("app", "multi", &index).await.expect(201);
    delete_layer(&sandbox, &image(3));
    let backup = &result(&sandbox.run_with("backup", &[at, "--json"]), 1)[0];
    assert_eq!(backup["incomplete"][0]["image"], json!(format!("app@{}", image(3).digest())));
    let restored = &result(&new.run_with("restore", &[at, "--json"]), 1)[0];
    assert_eq!(restored["untagged_failures"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn tags_that_garbage_collection_has_removed_lead_to_the_backup() {
    let sandbox = Sandbox::builder().set("/storage/gcDelay", "1s").start().await;
    sandbox.client().push_despite_gc("app", "kept", &Image::small(1)).await;
    sandbox.client().push_despite_gc("app", "v1", &Image::small(2)).await;
    sandbox.client().delete("/v2/app/manifests/v1").await.expect(202);
    wait::until("the deleted tag is collected", async || {
        sandbox.run("gc run");
        result(&sandbox.run_with("tags history", &["app", "--json"]), 0) == json!([])
    })
    .await;
    assert!(sandbox.run_with("tags restore", &["app"]).stdout.contains("`zot restore"));
    assert!(sandbox.run_with("tags restore", &["app:v1"]).stderr.contains("`zot restore"));
}
