//! Searches while images come and go, in both shapes.

use serde_json::{Value, json};
use zot_tests::{
    Client, Cluster, Image, Manifest, Sandbox,
    cluster::Services,
    content::{descriptor, media_type},
    in_both_shapes, wait,
};

const SEARCH: &str = "/v2/_zot/ext/search";

/// The data that answer a query.
async fn run_query(client: &Client, query: &str) -> Value {
    let answer =
        client.post(SEARCH).body(json!({ "query": query }).to_string()).await.expect(200).json();
    assert_eq!(answer.get("errors"), None, "{query}");
    answer["data"].clone()
}

/// The images that a text finds, as `repository:tag`.
async fn images(client: &Client, text: &str) -> Vec<String> {
    let found = run_query(
        client,
        &format!("{{GlobalSearch(query: \"{text}\") {{Images {{RepoName Tag}}}}}}"),
    )
    .await;
    let images = found["GlobalSearch"]["Images"].as_array().unwrap().iter();
    images
        .map(|image| {
            format!("{}:{}", image["RepoName"].as_str().unwrap(), image["Tag"].as_str().unwrap())
        })
        .collect()
}

in_both_shapes!(
    shared: every_change_is_found_soon_at_every_gateway,
    |settings| settings.set("/extensions/search", json!({ "enable": true })).shared(),
    |registry| async move {
        let client = registry.client();
        let image = Image::small(1);
        client.push_image("team/app", "v1", &image).await;
        client.push_image("other", "v1", &Image::small(2)).await;
        for gateway in registry.gateways() {
            wait::until("both images are found", async || {
                images(&gateway, ":v1").await == ["other:v1", "team/app:v1"]
            })
            .await;
            assert_eq!(images(&gateway, &image.digest()).await, ["team/app:v1"]);
        }
        let signature = Image::artifact(
            "application/vnd.dev.cosign.artifact.sig.v1+json",
            1,
            Some(&image.manifest.descriptor()),
        );
        client.push_image("team/app", &signature.digest(), &signature).await;
        client.get_manifest("team/app", "v1").await.expect(200);
        client.delete("/v2/other/manifests/v1").await.expect(202);
        for gateway in registry.gateways() {
            let query = "{Image(image: \"team/app:v1\") {IsSigned Manifests {Platform {Os Arch} History {Layer {Size}}}}}";
            wait::until("the signature is found", async || {
                run_query(&gateway, query).await["Image"]["IsSigned"] == true
            })
            .await;
            let manifests = json!([{ "Platform": { "Os": "linux", "Arch": "amd64" }, "History": [{ "Layer": { "Size": "1000" } }] }]);
            assert_eq!(run_query(&gateway, query).await["Image"]["Manifests"], manifests);
            wait::until("the other image is gone", async || {
                images(&gateway, ":v1").await == ["team/app:v1"]
            })
            .await;
        }
    }
);

in_both_shapes!(
    a_gateway_finds_the_changes_that_it_has_acknowledged,
    |settings| settings.set("/extensions/search", json!({})).set("/extensions/ui", json!({})),
    |registry| async move {
        let (client, image) = (registry.gateways().remove(0).patient(), Image::small(1));
        let manifest = |reference: &str| format!("/v2/app/manifests/{reference}");
        client.push_image("app", "v1", &image).await;
        assert_eq!(images(&client, "app:").await, ["app:v1"]);
        client.put_manifest("app", "second", &image.manifest).await.expect(201);
        client.get("/image/app/tag/second").header("accept", "text/html").await.expect(200);

        let query = "{Image(image: \"app:v1\") {Referrers {Digest}}}";
        let referrers = async || run_query(&client, query).await["Image"]["Referrers"].take();
        let sbom = Image::artifact("application/spdx+json", 2, Some(&image.manifest.descriptor()));
        client.push_image("app", &sbom.digest(), &sbom).await;
        assert_eq!(referrers().await, json!([{ "Digest": sbom.digest() }]));
        client.delete(&manifest(&sbom.digest())).await.expect(202);
        assert_eq!(referrers().await, json!([]));

        client.delete(&manifest("v1")).await.expect(202);
        assert_eq!(images(&client, "app:").await, ["app:second"]);
        let restore = format!("/v2/app/_zot/restored/v1?digest={}", image.digest());
        client.put(&restore).await.expect(204);
        assert_eq!(images(&client, "app:v1").await, ["app:v1"]);
        client.delete(&manifest(&image.digest())).await.expect(202);
        assert!(images(&client, "app:").await.is_empty());
    }
);

in_both_shapes!(
    small_requests_are_not_multiplied,
    |settings| settings.set("/extensions/search", json!({})).set("/extensions/ui", json!({})),
    |registry| async move {
        let client = registry.client();
        // One long command, a layer that is listed 1,000 times, and an image that is too.
        let history = json!([{ "created_by": "x".repeat(500_000) }]);
        let config = json!({ "os": "linux", "architecture": "amd64", "history": history });
        let (config, layer) = (config.to_string().into_bytes(), b"layer".to_vec());
        let manifest = Manifest::new(&json!({
            "schemaVersion": 2,
            "mediaType": media_type::MANIFEST,
            "config": descriptor(media_type::CONFIG, &config),
            "layers": vec![descriptor(media_type::LAYER, &layer); 1000],
        }));
        let index = Manifest::index(&vec![manifest.descriptor(); 1000]);
        client.push_image("app", "one", &Image { manifest, config, layers: vec![layer] }).await;
        client.put_manifest("app", "all", &index).await.expect(201);
        for gateway in registry.gateways() {
            wait::until("the images are found", async || images(&gateway, "app:").await.len() == 2)
                .await;
        }
        for path in ["/image/app/tag/all", "/image/app/tag/all?with=one"] {
            let page = client.get(path).header("accept", "text/html").await.expect(200);
            assert!(page.body.len() < 3 << 20, "{path}: {} bytes", page.body.len());
        }
        let doubling: String = (0..30)
            .map(|n| format!("fragment f{n} on Query {{...f{next} ...f{next}}}", next = n + 1))
            .collect();
        let aliases: String = (0..80).map(|n| format!("a{n}: CreatedBy ")).collect();
        let history = |tag: &str, fields: &str| {
            format!(
                "{{Image(image: \"app:{tag}\") {{Manifests {{History {{HistoryDescription {{{fields}}}}}}}}}}}"
            )
        };
        for (query, expected) in [
            (
                format!("{{...f0}} {doubling} fragment f30 on Query {{__typename}}"),
                "query cost exceeds",
            ),
            (format!("{{Image(image: {}", "[".repeat(50_000)), "query nesting exceeds"),
            (history("one", &aliases), "response exceeds 8 MiB"),
        ] {
            let refused = client.post(SEARCH).body(json!({ "query": query }).to_string()).await;
            let message = refused.expect(422).json()["errors"][0]["message"].take();
            assert!(message.as_str().unwrap().starts_with(expected), "{message}");
        }
        run_query(&client, &history("one", "CreatedBy")).await;
        let peak = registry.memory_peak_bytes();
        assert!(peak < 256 << 20, "{peak} bytes at the peak");
    }
);

#[tokio::test]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn a_node_that_dies_takes_nothing_out_of_the_search() {
    let servers = Services::shared_with_postgresql().await;
    let mut cluster =
        Cluster::builder().shared(&servers).set("/extensions/search", json!({})).start().await;
    let front = cluster.front().await;
    let client = Client::new(&format!("http://{}", front.address())).patient();
    let mut expected = Vec::new();
    // Each node owns some of them.
    for number in 10..22 {
        client.push_image(&format!("app{number}"), "v1", &Image::small(number)).await;
        expected.push(format!("app{number}:v1"));
    }
    let gateway = cluster.gateways()[0].client();
    wait::until("all images are found", async || images(&gateway, ":v1").await == expected).await;
    cluster.node(0).kill9();
    for number in 22..30 {
        client.push_image(&format!("app{number}"), "v1", &Image::small(number)).await;
        expected.push(format!("app{number}:v1"));
        let found = images(&gateway, ":v1").await;
        assert!(expected[..12].iter().all(|image| found.contains(image)), "{found:?}");
    }
    wait::until("the new images are found too", async || images(&gateway, ":v1").await == expected)
        .await;
}

#[tokio::test]
async fn the_built_interface_of_zot_shows_its_own_addresses() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("assets")).unwrap();
    std::fs::write(directory.path().join("index.html"), "<title>zui</title>").unwrap();
    std::fs::write(directory.path().join("assets/index.js"), "run()").unwrap();
    let ui = json!({ "directory": directory.path() });
    let sandbox = Sandbox::builder()
        .set("/extensions/search", json!({}))
        .set("/extensions/ui", ui)
        .start()
        .await;
    // Names of repositories have their slashes escaped, and tags may look like files.
    for path in ["/", "/home", "/image/team%2Fapp", "/image/team%2Fapp/tag/v1.2", "/user/apikey"] {
        assert_eq!(
            sandbox.client().get(path).await.expect(200).text(),
            "<title>zui</title>",
            "{path}"
        );
    }
    assert_eq!(sandbox.client().get("/assets/index.js").await.expect(200).text(), "run()");
    sandbox.client().get("/v2/team%2Fapp/tags/list").await.expect(400);
    // podman asks here first, and looks into the catalog only if there is no such endpoint.
    sandbox.client().get("/v1/search?n=25&q=app").await.expect_error(404, "UNSUPPORTED");
}
