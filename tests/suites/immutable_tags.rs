//! `storage.immutableTags`: no client, command or job moves or deletes an immutable tag.

use serde_json::{Value, json};
use zot_tests::{
    Client, Image, Manifest, Registry, Sandbox,
    content::media_type,
    digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

fn rules() -> Value {
    json!([
        {"repositories": ["app", "cache/**"], "tags": ["v*"], "except": ["*-rc*"]},
        {"tags": ["B[0-9]"], "preventDelete": false},
    ])
}

async fn resolve(client: &Client, repository: &str, tag: &str) -> String {
    digest_of(&client.get_manifest(repository, tag).await.expect(200).body)
}

/// Deletes a tag or a manifest.
async fn delete(client: &Client, repository: &str, reference: &str) -> u16 {
    client.delete(&format!("/v2/{repository}/manifests/{reference}")).await.status.as_u16()
}

in_each_shape!(nothing_moves_or_deletes_an_immutable_tag, nothing_moves);

async fn nothing_moves(shape: Shape) {
    let other = Sandbox::start().await;
    let content = json!([{"prefix": "**", "destination": "cache"}]);
    let upstream = json!({"urls": [other.url()], "onDemand": true, "listUpstreamTags": false, "manifestCheckInterval": "0s", "content": content});
    let settings = Settings::default().set("/extensions/sync", json!({"registries": [upstream]}));
    let registry = shape.start(settings.set("/storage/immutableTags", rules())).await;
    let (client, [old, new]) = (registry.client(), [1, 2].map(Image::small));
    for tag in ["v1", "v1-rc1", "latest", "B1"] {
        client.push_image("app", tag, &old).await;
    }
    client.push_image("app", "latest", &new).await;
    client.push_image("app", "v1-rc1", &new).await;
    client.push_image("app", "v1", &old).await;
    let refused = client.put_manifest("app", "v1", &new.manifest).await.expect_error(403, "DENIED");
    let message = format!("tag app:v1 is immutable and can only point to {}", old.digest());
    assert!(refused.text().contains(&message), "{}", refused.text());
    for (reference, status) in [("v1", 403), (old.digest().as_str(), 403), ("B1", 202)] {
        assert_eq!(delete(&client, "app", reference).await, status, "{reference}");
    }
    client.put_manifest("app", "B1", &new.manifest).await.expect_error(403, "DENIED");

    the_media_type_stays(&client).await;
    the_cache_does_not_follow(&registry, &other, &old, &new).await;
    commands_do_not_replace(&registry, &other, &new).await;
    assert_eq!(resolve(&client, "app", "v1").await, old.digest());
    assert_eq!(client.tags("app").await, ["latest", "v1", "v1-rc1", "v2"]);

    let excepted = [("/storage/immutableTags", json!([{"except": ["v1"]}]))];
    registry.reconfigure(&excepted, &["immutable tag rules"]).await;
    client.push_image("app", "v1", &new).await;
    assert_eq!(delete(&client, "app", "latest").await, 403);
}

/// Also without a rule: none matches this repository.
async fn the_media_type_stays(client: &Client) {
    let image = Image::small(3);
    client.push_image("chart", "typed", &image).await;
    let mut document = client.get_manifest("chart", "typed").await.expect(200).json();
    document.as_object_mut().unwrap().remove("mediaType");
    let (bytes, oci, docker) =
        (document.to_string(), media_type::MANIFEST, media_type::DOCKER_MANIFEST);
    let digest = digest_of(bytes.as_bytes());
    let put = async |reference: &str, kind: &str| {
        let manifest = Manifest { media_type: kind.into(), ..Manifest::new(&document) };
        client.put_manifest("chart", reference, &manifest).await.expect(201)
    };
    let served = async || {
        client.get_manifest("chart", "v1").await.expect(200).header("content-type").to_owned()
    };
    put("v1", oci).await;
    for reference in ["v1", &digest, "other"] {
        assert!(put(reference, docker).await.header("warning").contains(oci));
        assert_eq!(served().await, oci, "{reference}");
    }
    // The type can be corrected once the last tag is deleted, or the manifest.
    for (deleted, pushed, expected) in [
        (&["v1"][..], docker, oci),
        (&["v1", "other"], docker, docker),
        (&[digest.as_str()], oci, oci),
    ] {
        for reference in deleted {
            assert_eq!(delete(client, "chart", reference).await, 202);
        }
        put("v1", pushed).await;
        assert_eq!(served().await, expected, "{deleted:?}");
    }

    let child = json!({"mediaType": oci, "digest": digest, "size": bytes.len()});
    let index = json!({"schemaVersion": 2, "mediaType": media_type::INDEX, "manifests": [child]});
    let index = Manifest::new(&index);
    client.put_manifest("chart", "index", &index).await.expect(201);
    let refused = client.delete(&format!("/v2/chart/manifests/{digest}")).await.expect(405).json();
    assert!(refused["errors"][0]["message"].as_str().unwrap().contains(&index.digest()));
}

async fn the_cache_does_not_follow(registry: &Registry, other: &Sandbox, old: &Image, new: &Image) {
    let (client, tags) = (registry.client(), ["B1", "latest", "v1"]);
    for tag in tags {
        other.client().push_image("lib", tag, old).await;
    }
    let caches_all = async || {
        for tag in tags {
            resolve(&client, "cache/lib", tag).await;
        }
        let list = client.get("/v2/cache/lib/tags/list").await;
        list.status == 200 && list.json()["tags"] == json!(tags)
    };
    wait::until("the tags are cached", caches_all).await;
    // The upstream still has the image under this tag.
    other.client().push_image("lib", "kept", old).await;
    for tag in tags {
        other.client().push_image("lib", tag, new).await;
    }
    assert_eq!(delete(&client, "cache/lib", "B1").await, 202);
    // A gateway's file does not lead to the nodes' sockets.
    if registry.shape() == Shape::AllInOne {
        let synced = registry.run("sync now", &["cache/lib"]);
        let is_reported = synced.stdout.contains("2 tags pushed or immutable");
        assert!(synced.code == Some(0) && is_reported, "{synced:?}");
    }
    wait::until("the other tag follows", async || {
        resolve(&client, "cache/lib", "latest").await == new.digest()
    })
    .await;
    for tag in ["v1", "B1"] {
        assert_eq!(resolve(&client, "cache/lib", tag).await, old.digest(), "{tag}");
    }
}

async fn commands_do_not_replace(registry: &Registry, other: &Sandbox, new: &Image) {
    for tag in ["B1", "v1", "v2"] {
        other.client().push_image("app", tag, new).await;
    }
    let archive = other.directory().join("images.tar");
    let archive = archive.to_str().unwrap();
    assert_eq!(other.run_with("export", &["app", "--output", archive]).code, Some(0));
    let imported = registry.run("import", &[archive, "--replace-tags"]);
    let output = format!("{}{}", imported.stdout, imported.stderr);
    let is_named = ["app:v1", "app:B1"].map(|tag| output.contains(&format!("{tag} is immutable")));
    assert_eq!((imported.code, is_named), (Some(1), [true; 2]), "{imported:?}");
    let migrated = registry.run("migrate", &["--from", &other.url(), "--repository", "app"]);
    assert!(migrated.stdout.contains("app:B1 is immutable"), "{migrated:?}");
}

#[tokio::test]
async fn a_restore_keeps_an_immutable_tag_and_a_regular_expression_is_refused() {
    let mut registry = Sandbox::start().await;
    let (client, [old, new]) = (registry.client(), [1, 2].map(Image::small));
    let backup = tempfile::tempdir().unwrap();
    let backup = backup.path().to_str().unwrap();
    for (image, is_saved) in [(&old, true), (&new, false)] {
        client.push_image("app", "v1", image).await;
        client.push_image("app", "latest", image).await;
        assert!(!is_saved || registry.run_with("backup", &[backup]).code == Some(0));
    }
    registry.terminate().await;

    registry.set("/storage/immutableTags", json!([{"tags": ["^v\\d+$"]}]));
    let refused = registry.run("verify");
    assert!(refused.stderr.contains("not a regular expression"), "{refused:?}");
    registry.set("/storage/immutableTags", rules());
    let restored = registry.run_with("restore", &[backup, "--replace-tags"]);
    assert!(restored.stdout.contains("unless they are immutable"), "{restored:?}");
    registry.restart().await;
    assert_eq!(resolve(&registry.client(), "app", "v1").await, new.digest());
    assert_eq!(resolve(&registry.client(), "app", "latest").await, old.digest());
}

#[tokio::test]
async fn an_index_that_changed_while_the_registry_was_stopped_moves_no_immutable_tag() {
    let mut registry = Sandbox::builder().set("/storage/immutableTags", rules()).start().await;
    let [old, new] = [1, 2].map(Image::small);
    for (tag, image) in [("v1", &old), ("latest", &old), ("other", &new)] {
        registry.client().push_image("app", tag, image).await;
    }
    registry.terminate().await;
    let path = registry.root().join("app/index.json");
    let read_index = || std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, read_index().replace(&old.digest(), &new.digest()) + "\n").unwrap();

    registry.restart().await;
    assert_eq!(resolve(&registry.client(), "app", "v1").await, old.digest());
    assert_eq!(resolve(&registry.client(), "app", "latest").await, new.digest());
    wait::until("the index is corrected", async || {
        read_index().matches(&old.digest()).count() == 1
    })
    .await;
    assert_eq!(registry.logs().text().matches("ignored the change of an immutable tag").count(), 1);
}
