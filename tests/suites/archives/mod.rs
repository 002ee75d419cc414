//! `zot export` and `zot import`: images travel to another registry in a file.

mod mistakes;
mod retention;

use std::{
    fs,
    io::Write as _,
    process::{Command, Stdio},
    time::SystemTime,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_tests::{
    Client, Image, Sandbox,
    content::{self, Manifest},
    in_both_shapes, in_each_shape,
    sandbox::{self, Output},
    shapes::{Registry, Settings, Shape},
    wait,
};

/// A directory for archives.
struct Medium(TempDir);

impl Medium {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn file(&self, name: &str) -> String {
        self.0.path().join(name).to_str().unwrap().to_owned()
    }

    /// Returns the names of its files, in order.
    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.0.path()).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

async fn alone() -> Registry {
    Shape::AllInOne.start(Settings::default()).await
}

/// Runs a command that must succeed, and returns its result.
fn result(registry: &Registry, command: &str, arguments: &[&str]) -> Value {
    let output = registry.run(command, &[arguments, &["--json"]].concat());
    assert_eq!(output.code, Some(0), "{output:?}");
    serde_json::from_str::<Value>(&output.stdout).unwrap()[0].take()
}

/// Asserts that a command has failed, and has said all of these texts.
#[track_caller]
fn assert_refused(output: &Output, texts: &[&str]) {
    let told = format!("{}{}", output.stdout, output.stderr);
    assert!(output.code == Some(1) && texts.iter().all(|text| told.contains(text)), "{output:?}");
}

/// Asserts that a registry serves a whole image.
async fn assert_serves(client: &Client, repository: &str, reference: &str, image: &Image) {
    let manifest = client.get_manifest(repository, reference).await.expect(200);
    assert!(manifest.body == image.manifest.bytes, "{repository}:{reference}");
    for blob in image.blobs() {
        let reply = client.get_blob(repository, &content::digest_of(blob)).await.expect(200);
        assert!(reply.body == blob);
    }
}

/// Returns an image with a layer that all images share, and one of its own.
fn on_base(seed: u64, bytes: usize) -> Image {
    Image::with_layers(seed, vec![content::bytes(1000, 300_000), content::bytes(seed, bytes)])
}

async fn attach(client: &Client, repository: &str, seed: u64, to: &Manifest) -> Image {
    let artifact = Image::artifact("application/vnd.example.sbom", seed, Some(&to.descriptor()));
    client.push_image(repository, &artifact.digest(), &artifact).await;
    artifact
}

in_each_shape!(images_arrive_with_their_signatures_and_a_second_import_changes_nothing, arrive);

async fn arrive(shape: Shape) {
    let (from, to) =
        tokio::join!(shape.start(Settings::default()), shape.start(Settings::default()));
    let (source, target, medium) = (from.client(), to.client(), Medium::new());
    let platforms = [on_base(1, 3_000_000), on_base(2, 1000)];
    for image in &platforms {
        source.push_image("apps/web", &image.digest(), image).await;
    }
    let index = Manifest::index(&platforms.each_ref().map(|image| image.manifest.descriptor()));
    source.put_manifest("apps/web", "v1", &index).await.expect(201);
    let sbom = attach(&source, "apps/web", 3, &platforms[0].manifest).await;
    let of_sbom = attach(&source, "apps/web", 4, &sbom.manifest).await;
    let (signature, signature_tag) = (Image::small(5), index.digest().replace(':', "-") + ".sig");
    source.push_image("apps/web", &signature_tag, &signature).await;
    source.push_image("apps/web", "unwanted", &Image::small(6)).await;
    source.push_image("unwanted", "v1", &Image::small(7)).await;
    // In a cluster, some of these are on the disks of different nodes.
    let others: Vec<String> = (0..5).map(|number| format!("team/app{number}")).collect();
    for name in &others {
        source.push_image(name, "v1", &platforms[1]).await;
    }

    let archive = medium.file("images.tar");
    let exported = result(&from, "export", &["apps/web:v1", "team/**", "--output", &archive]);
    assert_eq!((&exported["tags"], &exported["referrers"]), (&json!(7), &json!(2)));
    assert_eq!(exported["bytes"], fs::metadata(&archive).unwrap().len());
    let planned = result(&to, "import", &[&archive, "--dry-run"]);
    assert!(target.catalog().await.is_empty());
    assert_eq!(result(&to, "import", &[&archive]), planned);
    assert_eq!(target.catalog().await, [&["apps/web".to_owned()], &others[..]].concat());
    assert_eq!(target.tags("apps/web").await, [signature_tag.as_str(), "v1"]);
    assert!(target.get_manifest("apps/web", "v1").await.expect(200).body == index.bytes);
    for image in platforms.iter().chain([&sbom, &of_sbom, &signature]) {
        assert_serves(&target, "apps/web", &image.digest(), image).await;
    }
    for name in &others {
        assert_serves(&target, name, "v1", &platforms[1]).await;
    }
    let referrers = target.get(&format!("/v2/apps/web/referrers/{}", platforms[0].digest())).await;
    assert_eq!(referrers.expect(200).json()["manifests"][0]["digest"], sbom.digest());

    let again = result(&to, "import", &[&archive]);
    let changes = ["created_tags", "moved_tags", "manifests", "blobs"].map(|key| &again[key]);
    assert_eq!(json!(changes), json!([[], [], 0, 0]));
    assert_eq!(again["unchanged_tags"], 7);
}

in_both_shapes!(
    two_percent_of_new_content_export_at_most_1_02_times_their_bytes,
    |settings| settings,
    async |from: Registry| {
        let (source, to, medium) = (from.client(), alone().await, Medium::new());
        let (first, second, third) = (medium.file("1"), medium.file("2"), medium.file("3"));
        let list = medium.file("last.json");
        for seed in 0..49 {
            let name = format!("app{}", seed % 7);
            source.push_image(&name, &format!("v{seed}"), &on_base(seed, 1_000_000)).await;
        }
        result(&from, "export", &["--output", &first]);
        let new = on_base(49, 1_000_000);
        source.push_image("other", "v1", &new).await;
        result(&from, "export", &["--since", &first, "--output", &second, "--list", &list]);
        let new_bytes = new.layers[1].len() + new.config.len() + new.manifest.bytes.len();
        let bytes = fs::metadata(&second).unwrap().len();
        assert!(bytes as f64 <= 1.02 * new_bytes as f64, "{bytes} for {new_bytes}");

        // The other side lacks the base.
        let base = content::digest_of(&new.layers[0]);
        let told =
            ["could not import other:v1", &base, "lacks app0:v0", "import the earlier archives"];
        assert_refused(&to.run("import", &[&second]), &told);
        assert!(to.client().catalog().await.is_empty());
        result(&to, "import", &[&first]);
        assert_eq!(result(&to, "import", &[&second])["absent_earlier_tags"], json!([]));
        assert_serves(&to.client(), "other", "v1", &new).await;

        // The list of the second archive knows the first one too.
        let old = on_base(0, 1_000_000);
        source.put_manifest("app0", "stable", &old.manifest).await.expect(201);
        let sbom = attach(&source, "app1", 1, &on_base(1, 1_000_000).manifest).await;
        let exported = result(&from, "export", &["--since", &list, "--list", &list, "-o", &third]);
        assert!(exported["bytes"].as_u64().unwrap() < 20_000, "{exported}");
        assert_eq!(result(&to, "import", &[&third])["created_tags"], json!(["app0:stable"]));
        assert_serves(&to.client(), "app0", "stable", &old).await;
        assert_serves(&to.client(), "app1", &sbom.digest(), &sbom).await;
    }
);

in_both_shapes!(shared: a_killed_import_continues, Settings::shared, async |to: Registry| {
    let (from, target, medium) = (alone().await, to.client(), Medium::new());
    let images: Vec<Image> = (0..6).map(|seed| on_base(seed, 1_000_000)).collect();
    for (number, image) in images.iter().enumerate() {
        from.client().push_image("app", &format!("v{number}"), image).await;
    }
    let archive = medium.file("images.tar");
    result(&from, "export", &["--output", &archive]);
    let mut command = sandbox::command();
    command.arg("import").arg(to.config_file()).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut killed = command.spawn().unwrap();
    // The pipe falls silent within the layer of the fourth image.
    killed.stdin.as_ref().unwrap().write_all(&fs::read(&archive).unwrap()[..3_900_000]).unwrap();
    let has_three = async || target.get_manifest("app", "v2").await.status == 200;
    wait::until("three images are imported", has_three).await;
    killed.kill().unwrap();
    killed.wait().unwrap();

    let continued = result(&to, "import", &[&archive]);
    assert_eq!(continued["created_tags"], json!(["app:v3", "app:v4", "app:v5"]));
    assert!(continued["bytes"].as_u64().unwrap() < 3_010_000, "{continued}");
    for (number, image) in images.iter().enumerate() {
        assert_serves(&target, "app", &format!("v{number}"), image).await;
    }
});

in_both_shapes!(
    only_a_newer_archive_moves_a_tag_and_none_moves_one_that_was_pushed_here,
    |settings| settings,
    async |to: Registry| {
        let (from, target, medium) = (alone().await, to.client(), Medium::new());
        let [one, two, here] = [1, 2, 3].map(Image::small);
        let (first, second, third) = (medium.file("1"), medium.file("2"), medium.file("3"));
        from.client().push_image("app", "latest", &one).await;
        result(&from, "export", &["--output", &first]);
        from.client().push_image("app", "latest", &two).await;
        result(&from, "export", &["--since", &first, "--output", &second]);
        // The other side may have collected the first image by now, so it travels again.
        from.client().push_image("app", "latest", &one).await;
        let planned = result(&from, "export", &["--since", &second, "--output", &third]);
        assert_eq!(planned["tags"], 1);

        let newer = result(&to, "import", &[&second])["created"].clone();
        let older = result(&to, "import", &[&first]);
        assert_eq!(older["kept_tags"], json!([{ "image": "app:latest", "newer_export": newer }]));
        assert_eq!((&older["manifests"], &older["blobs"]), (&json!(0), &json!(0)));
        assert_serves(&target, "app", "latest", &two).await;
        assert_eq!(result(&to, "import", &[&third])["moved_tags"], json!(["app:latest"]));
        assert_serves(&target, "app", "latest", &one).await;

        target.push_image("app", "latest", &here).await;
        let told = to.run("import", &[&third]).stdout;
        assert!(told.contains("kept app:latest: it was pushed here"), "{told}");
        assert_serves(&target, "app", "latest", &here).await;
        result(&to, "import", &[&third, "--replace-tags"]);
        assert_serves(&target, "app", "latest", &one).await;
        assert_serves(&target, "app", &here.digest(), &here).await;
    }
);

#[tokio::test]
async fn a_date_leaves_out_older_images_and_not_their_new_signatures() {
    let (from, to, medium) = (alone().await, alone().await, Medium::new());
    let (old, new) = (on_base(1, 200_000), on_base(2, 1000));
    from.client().push_image("app", "old", &old).await;
    let (first, second) = (medium.file("1"), medium.file("2"));
    result(&from, "export", &["--output", &first]);
    let date = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    from.client().push_image("app", "new", &new).await;
    let sbom = attach(&from.client(), "app", 3, &old.manifest).await;
    let exported = result(&from, "export", &["--since", &date, "--output", &second]);
    assert!(exported["bytes"].as_u64().unwrap() < 20_000, "{exported}");
    result(&to, "import", &[&first]);
    result(&to, "import", &[&second]);
    assert_serves(&to.client(), "app", "new", &new).await;
    assert_serves(&to.client(), "app", &sbom.digest(), &sbom).await;
    assert_eq!(result(&from, "export", &["--since", "2020-01-01", "--dry-run"])["tags"], 2);
    assert_refused(&from.run("export", &["--since", "2999-01-01"]), &["in the future"]);
}

#[tokio::test]
async fn a_pipe_carries_images_between_stopped_registries() {
    let (mut from, mut to) = (Sandbox::start().await, Sandbox::start().await);
    let layer = content::bytes(1, 100_000);
    let mut image = Image::with_layers(1, vec![layer.clone()]);
    // The name of this layer is too long for a header of a tar.
    let (client, long) = (from.client(), content::sha512_of(&layer));
    let text = String::from_utf8(image.manifest.bytes).unwrap();
    image.manifest.bytes = text.replace(&content::digest_of(&layer), &long).into_bytes();
    client.finish_upload(&client.start_upload("app").await, &long, &layer).await.expect(201);
    client.push_image("app", "v1", &image).await;
    tokio::join!(from.terminate(), to.terminate());
    // An import creates the directory.
    fs::remove_dir_all(to.root()).unwrap();
    let mut export = sandbox::command();
    export.arg("export").arg(from.config_file()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut export = export.spawn().unwrap();
    let mut import = sandbox::command();
    let imported = import.arg("import").arg(to.config_file()).stdin(export.stdout.take().unwrap());
    let imported = imported.output().unwrap();
    assert!(export.wait().unwrap().success() && imported.status.success(), "{imported:?}");
    to.spawn();
    to.ready().await;
    assert_eq!(to.client().tags("app").await, ["v1"]);
    assert!(to.client().get_blob("app", &long).await.expect(200).body == layer);
}

#[tokio::test]
async fn a_cache_exports_what_it_stores_and_fetches_nothing() {
    let (upstream, to, medium) = (Sandbox::start().await, alone().await, Medium::new());
    let sync = json!({ "registries": [{ "urls": [upstream.url()], "onDemand": true }] });
    let cache = Shape::AllInOne.start(Settings::default().set("/extensions/sync", sync)).await;
    let [stored, absent] = [1, 2].map(Image::small);
    upstream.client().push_image("app", &absent.digest(), &absent).await;
    cache.client().push_image("app", &stored.digest(), &stored).await;
    let index = Manifest::index(&[stored.manifest.descriptor(), absent.manifest.descriptor()]);
    cache.client().put_manifest("app", "v1", &index).await.expect(201);
    let archive = medium.file("images.tar");
    assert_eq!(result(&cache, "export", &["--output", &archive])["sparse_indexes"], 1);
    assert_eq!(result(&to, "import", &[&archive])["manifests"], 2);
    assert_serves(&to.client(), "app", &stored.digest(), &stored).await;
    assert_serves(&cache.client(), "app", &absent.digest(), &absent).await;
}

#[tokio::test]
async fn docker_is_offered_only_the_images_for_linux() {
    let (from, medium) = (alone().await, Medium::new());
    for os in ["linux", "windows"] {
        let mut image = Image::small(1);
        let config = json!({ "os": os, "architecture": "amd64" }).to_string().into_bytes();
        let mut manifest: Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
        manifest["config"]["digest"] = content::digest_of(&config).into();
        manifest["config"]["size"] = config.len().into();
        (image.config, image.manifest.bytes) = (config, manifest.to_string().into_bytes());
        from.client().push_image("app", os, &image).await;
    }
    let archive = medium.file("images.tar");
    assert_eq!(result(&from, "export", &["--output", &archive])["tags"], 2);
    let listed = Command::new("tar").args(["-xOf", &archive, "manifest.json"]).output().unwrap();
    let listed: Vec<Value> = serde_json::from_slice(&listed.stdout).unwrap();
    let tags: Vec<&Value> = listed.iter().map(|image| &image["RepoTags"]).collect();
    assert_eq!(tags, [&json!(["app:linux"])]);
}
