//! Trees that are damaged, hostile, large, or of another kind.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, symlink},
    time::Duration,
};

use serde_json::{Value, json};
use zot_tests::{
    Image, Sandbox, closed_gc_window, digest_of, distribution_tree::TreeBuilder, wait,
};

use super::{RELEASE, assert_image, files, large, report};

/// Returns the kinds of the findings whose names contain a text.
fn kinds<'a>(report: &'a Value, name: &str) -> Vec<&'a str> {
    let all = report["findings"].as_array().unwrap().iter();
    let named = all.filter(|finding| finding["name"].as_str().unwrap().contains(name));
    named.map(|finding| finding["kind"].as_str().unwrap()).collect()
}

fn layer(image: &Image) -> &[u8] {
    image.blobs().max_by_key(|blob| blob.len()).unwrap()
}

/// Adds a repository for each kind of damage.
fn damage(tree: &TreeBuilder, outside: &TreeBuilder) {
    let names = [
        "wrong-manifest",
        "empty-layer",
        "linked-layer",
        "gone-layer",
        "gone-manifest",
        "unlinked",
    ];
    for (seed, name) in (10..).zip(names) {
        tree.image(name, "v1", &large(seed));
    }
    let data = |seed| tree.data(&digest_of(layer(&large(seed))));
    fs::write(tree.data(&large(10).digest()), "{}").unwrap();
    fs::write(data(11), "").unwrap();
    outside.image("secret", "v1", &large(12));
    fs::remove_file(data(12)).unwrap();
    symlink(outside.data(&digest_of(layer(&large(12)))), data(12)).unwrap();
    symlink(outside.path("secret"), tree.path("linked-repository")).unwrap();
    fs::remove_file(data(13)).unwrap();
    fs::remove_file(tree.data(&large(14).digest())).unwrap();
    let link = format!("unlinked/_layers/{}/link", digest_of(layer(&large(15))).replace(':', "/"));
    fs::remove_file(tree.path(&link)).unwrap();
    tree.image("Upper", "v1", &large(1));
    tree.tag("app", "outside", "../../../../etc/passwd");
    tree.tag("app", "empty", "");
    tree.tag("app", "foreign", &large(11).digest());
    let schema1 = br#"{"schemaVersion":1,"name":"ancient","fsLayers":[]}"#;
    tree.manifest("ancient", &digest_of(schema1), schema1);
    tree.tag("ancient", "v1", &digest_of(schema1));
}

#[tokio::test]
async fn damage_is_reported_and_costs_nothing_else() {
    let mut zot = Sandbox::builder().prepare();
    let elsewhere = zot.directory().join("outside");
    let (tree, outside) = (TreeBuilder::new(zot.root()), TreeBuilder::new(&elsewhere));
    tree.image("app", "v1", &large(1));
    damage(&tree, &outside);
    // Release 2.1.0 linked manifests as layers, and a manifest need not state its media type.
    let mut untyped: Value = serde_json::from_slice(&large(1).manifest.bytes).unwrap();
    untyped.as_object_mut().unwrap().remove("mediaType");
    let untyped = untyped.to_string().into_bytes();
    tree.blob("app", &digest_of(&untyped), &untyped);
    tree.tag("app", "early", &digest_of(&untyped));
    let (before, beside) = (files(zot.root()), files(&elsewhere));

    let planned = report(zot.run_with("migrate", &["--dry-run", "--json"]));
    assert_eq!(files(zot.root()), before);
    for (name, kind) in [
        ("wrong-manifest", "damaged"),
        ("empty-layer", "damaged"),
        ("linked-layer", "damaged"),
        ("linked-repository", "damaged"),
        ("gone-layer", "missing-blob"),
        ("unlinked", "missing-blob"),
        ("gone-manifest", "dangling-link"),
        ("Upper", "invalid-name"),
        ("tags/outside", "damaged"),
        ("tags/empty", "damaged"),
        ("app:foreign", "dangling-link"),
        ("ancient:v1", "schema1"),
    ] {
        assert_eq!(kinds(&planned, name), [kind], "{name}: {planned:#}");
    }
    zot.restart().await;
    let client = zot.client();
    assert_image(&client, "app", "v1", &large(1)).await;
    let names = fs::metadata(tree.data(&digest_of(layer(&large(1))))).unwrap().nlink();
    assert!(names > 1, "the layer was copied");
    assert_eq!(client.tags("app").await, ["early", "v1"]);
    let early = client.get_manifest("app", "early").await.expect(200);
    assert_eq!(early.header("content-type"), "application/vnd.oci.image.manifest.v1+json");
    for (seed, name) in [(11, "empty-layer"), (12, "linked-layer"), (15, "unlinked")] {
        client.get_blob(name, &digest_of(layer(&large(seed)))).await.expect(404);
    }
    // This line follows those of the findings.
    wait::until_logged("adopted Distribution's storage; its files", || zot.logs()).await;
    assert_eq!(
        zot.logs().with_message("could not adopt content of Distribution's storage").len(),
        12
    );

    // The next pass finds a layer that was pushed again.
    tree.image("gone-layer", "v1", &large(13));
    assert!(kinds(&report(zot.run_with("migrate", &["--json"])), "gone-layer").is_empty());
    assert_image(&client, "gone-layer", "v1", &large(13)).await;
    for arguments in [&["--release", "storage", "--dry-run"][..], &["--release", "storage"]] {
        let refused = zot.run_with("migrate", arguments);
        assert!(refused.code == Some(1) && refused.stderr.contains("--force"), "{refused:?}");
    }
    assert!(tree.data(&large(1).digest()).exists());
    report(
        zot.run_with("migrate", &["--release", "storage", "--force", "--source-stopped", "--json"]),
    );
    assert_eq!(files(&elsewhere), beside);
    assert_image(&client, "app", "v1", &large(1)).await;
}

#[tokio::test]
async fn a_killed_adoption_resumes_and_no_request_gets_404() {
    const IMAGES: u64 = 1000;
    let mut zot = Sandbox::builder().prepare();
    let tree = TreeBuilder::new(zot.root());
    let name = |seed| format!("app-{}", seed % 40);
    (0..IMAGES).for_each(|seed| tree.image(&name(seed), &format!("v{seed}"), &Image::small(seed)));
    zot.spawn();
    wait::until("the first blob is linked", async || zot.root().join("_blobs").exists()).await;
    zot.kill9();
    zot.spawn();
    wait::until("it listens", async || std::net::TcpStream::connect(zot.address()).is_ok()).await;
    let client = zot.client();
    wait::until("the last repository is served", async || {
        let status = client.get_manifest(&name(9), "v9").await.status;
        assert!(status == 200 || status == 503, "{status}");
        status == 200
    })
    .await;
    let migrated = report(zot.run_with("migrate", &["--json"]));
    assert_eq!([&migrated["equalTags"], &migrated["addedTags"]], [IMAGES, 0], "{migrated}");
    for seed in (0..IMAGES).step_by(37) {
        assert_image(&client, &name(seed), &format!("v{seed}"), &Image::small(seed)).await;
    }
}

#[tokio::test]
async fn metadata_that_is_lost_before_the_layouts_are_written_loses_no_image() {
    let mut zot = Sandbox::builder().prepare();
    TreeBuilder::new(zot.root()).image("app", "v1", &large(1));
    report(zot.run_with("migrate", &["--json"]));
    fs::remove_dir_all(zot.root().join("app")).unwrap();
    fs::remove_file(zot.root().join("_zot/metadata.redb")).unwrap();
    zot.restart().await;
    assert_image(&zot.client(), "app", "v1", &large(1)).await;
}

#[tokio::test]
async fn foreign_files_and_removed_directories_cost_no_image() {
    let mut zot = Sandbox::builder().prepare();
    let (root, tree) = (zot.root().to_owned(), TreeBuilder::new(zot.root()));
    let names = ["app", "backup/db", "registry"];
    names.iter().for_each(|name| tree.image(name, "v1", &large(1)));
    fs::write(root.join("registry"), "foreign").unwrap();
    symlink("absent", root.join("backup")).unwrap();
    zot.restart().await;
    for name in names {
        assert_image(&zot.client(), name, "v1", &large(1)).await;
        zot.client().push_image(name, "v2", &large(2)).await;
    }
    wait::until_logged("a file takes the place of an image layout", || zot.logs()).await;
    assert!(zot.terminate().await.success());
    let refused = zot.run("rebuild");
    assert!(refused.code == Some(1) && refused.stderr.contains("move it away"), "{refused:?}");
    assert_eq!(fs::read(root.join("registry")).unwrap(), b"foreign");

    for file in ["registry", "backup"] {
        fs::remove_file(root.join(file)).unwrap();
    }
    assert_eq!(zot.run("rebuild").code, Some(0));
    zot.restart().await;
    assert!(zot.terminate().await.success());
    fs::remove_dir_all(tree.path("app")).unwrap();
    zot.restart().await;
    wait::until_logged("is gone from Distribution's storage", || zot.logs()).await;
    for name in names {
        assert_eq!(zot.client().tags(name).await, ["v1", "v2"], "{name}");
    }
}

#[tokio::test]
async fn a_root_directory_inside_the_tree_causes_a_warning() {
    let mut zot = Sandbox::builder().prepare();
    TreeBuilder::new(zot.root()).image("app", "v1", &Image::small(1));
    let inside = zot.root().join("docker/registry");
    zot.set("/storage/rootDirectory", json!(inside));
    zot.restart().await;
    wait::until_logged("the directory that contains `docker/registry/v2`", || zot.logs()).await;
}

#[tokio::test]
async fn a_release_never_removes_the_last_copy() {
    let mut zot = Sandbox::builder().prepare();
    let (root, tree) = (zot.root().to_owned(), TreeBuilder::new(zot.root()));
    tree.image("app", "v1", &large(1));
    let (blobs, away) = (root.join("docker/registry/v2/blobs"), zot.directory().join("away"));
    fs::rename(&blobs, &away).unwrap();
    for arguments in [&[][..], &RELEASE[..]] {
        assert_eq!(zot.run_with("migrate", arguments).code, Some(1), "{arguments:?}");
    }
    fs::rename(&away, &blobs).unwrap();
    let unplanned = zot.run_with("migrate", &["--release", "storage", "--dry-run"]);
    assert!(unplanned.stderr.contains("not adopted yet"), "{unplanned:?}");
    report(zot.run_with("migrate", &["--json"]));
    for lost in ["_blobs", "app"] {
        fs::remove_dir_all(root.join(lost)).unwrap();
    }
    report(zot.run_with("migrate", &RELEASE));
    zot.restart().await;
    assert_image(&zot.client(), "app", "v1", &large(1)).await;
}

#[test]
fn a_release_waits_until_distribution_has_written_nothing_for_an_hour() {
    let zot = Sandbox::builder().prepare();
    let (tree, old) = (TreeBuilder::new(zot.root()), zot.root().join("docker"));
    tree.image("app", "v1", &large(1));
    let age = || {
        let earlier = std::time::SystemTime::now() - Duration::from_secs(61 * 60);
        files(&old)
            .keys()
            .for_each(|file| fs::File::open(file).unwrap().set_modified(earlier).unwrap());
    };
    let is_refused = |name: &str, more: &[&str]| {
        let output = zot.run_with("migrate", &[&["--release", "storage"], more].concat());
        let reason = format!("may still run, and would lose its images: it wrote to `{name}`");
        assert!(output.code == Some(1) && output.stderr.contains(&reason), "{output:?}");
    };
    report(zot.run_with("migrate", &["--json"]));
    is_refused("app", &["--dry-run"]);
    age();
    tree.write(&tree.path("new/_uploads/1/data"), b"the first bytes of a push");
    let before = files(&old);
    is_refused("new", &["--force"]);
    assert_eq!(files(&old), before);
    age();
    report(zot.run_with("migrate", &["--release", "storage", "--json"]));
    assert!(!old.exists());
}

#[tokio::test]
async fn a_repeated_push_to_distribution_wins_and_a_copy_of_its_files_does_not() {
    let mut zot = Sandbox::builder().prepare();
    let tree = TreeBuilder::new(zot.root());
    let tags = [("pushed", 1), ("deleted", 2), ("copied", 3)];
    tags.iter().for_each(|(tag, seed)| tree.image("app", tag, &large(*seed)));
    zot.restart().await;
    let client = zot.client();
    for tag in ["pushed", "copied"] {
        client.push_image("app", tag, &large(4)).await;
    }
    client.delete(&format!("/v2/app/manifests/{}", large(2).digest())).await.expect(202);
    client.post("/v2/docker/registry/v2/blobs/x/blobs/uploads/").await.expect(404);
    let later = std::time::SystemTime::now() + Duration::from_secs(1);
    let links = tags.map(|(tag, _)| tree.path(&format!("app/_manifests/tags/{tag}/current/link")));
    for file in links.into_iter().chain([tree.data(&large(3).digest())]) {
        fs::File::open(file).unwrap().set_modified(later).unwrap();
    }
    report(zot.run_with("migrate", &["--json"]));
    for (tag, seed) in [("pushed", 1), ("deleted", 2), ("copied", 4)] {
        assert_image(&client, "app", tag, &large(seed)).await;
    }
}

#[tokio::test]
async fn push_times_quotas_and_the_hold_apply_to_adopted_images() {
    let policy = json!({"repositories": ["**"], "deleteUntagged": true, "keepTags": [{"pushedWithin": "24h"}]});
    // The first collection comes at a random time, and would remove the tag before the plan.
    let builder = Sandbox::builder()
        .set("/storage/gcTimeWindow", closed_gc_window())
        .set("/storage/retention", json!({"delay": "1ms", "policies": [policy]}));
    let mut zot =
        builder.set("/storage/quotas", json!([{"repositories": "**", "size": 160_000}])).prepare();
    let tree = TreeBuilder::new(zot.root());
    for (tag, seed) in [("old", 1), ("new", 2), ("new", 3)] {
        tree.image("app", tag, &large(seed));
    }
    let link = fs::File::open(tree.path("app/_manifests/tags/old/current/link")).unwrap();
    link.set_modified(std::time::SystemTime::now() - Duration::from_secs(7 * 24 * 3600)).unwrap();
    zot.restart().await;
    let plan = zot.run_with("retention plan", &["--json"]).stdout;
    let plan: Vec<Value> = serde_json::from_str(&plan).unwrap();
    let removed: Vec<&Value> =
        plan.iter().filter(|it| it["keeps"] == false).map(|it| &it["tag"]).collect();
    assert_eq!(removed, ["old"], "{plan:?}");
    assert!(plan.iter().any(|it| it["reason"] == "adopted, and not released"), "{plan:?}");
    let (client, more) = (zot.client(), large(4));
    let path = format!("/v2/app/blobs/uploads/?digest={}", digest_of(layer(&more)));
    assert!(client.post(&path).body(layer(&more).to_vec()).await.text().contains("quota"));
}

#[tokio::test]
async fn a_cache_is_adopted_as_copies_and_gitlab_with_its_database_is_refused() {
    let mut zot = Sandbox::builder().tolerate_errors("GitLab").prepare();
    let tree = TreeBuilder::new(zot.root());
    tree.image("app", "whole", &large(1));
    tree.image("app", "partial", &large(2));
    fs::remove_file(tree.data(&digest_of(layer(&large(2))))).unwrap();
    fs::write(zot.root().join("scheduler-state.json"), "{}").unwrap();
    let lock = zot.root().join("docker/registry/lockfiles/database-in-use");
    tree.write(&lock, b"");
    let refused = zot.run_with("migrate", &["--dry-run"]);
    assert!(refused.code == Some(1) && refused.stderr.contains("GitLab"), "{refused:?}");
    zot.spawn();
    assert!(!zot.ended().await.success() && zot.logs().text().contains("--from URL"));

    fs::remove_file(lock).unwrap();
    zot.set("/storage/adoptDistribution", false);
    zot.restart().await;
    assert!(zot.client().catalog().await.is_empty());
    zot.set("/storage/adoptDistribution", true);
    zot.restart().await;
    assert_eq!(zot.client().tags("app").await, ["whole"]);
    assert_eq!(
        zot.client().get_manifest("app", "whole").await.expect(200).header("zot-pushed"),
        "false"
    );
}
