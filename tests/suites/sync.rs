//! Upstream registries: missing content is fetched from there once, at the first request, and
//! stays.

use std::{fs, time::Duration};

use futures::future::join_all;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use zot_services::{
    Fault, Proxy,
    token_service::{READER, TokenService},
};
use zot_tests::{
    Client, Image, Manifest, Sandbox,
    content::{self, descriptor, media_type},
    digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use crate::tls;

/// The prefix of repositories that come from the upstream registry.
const PREFIX: &str = "there";
const APP: &str = "there/team/app";

/// Returns the configuration section that makes the registry at `url` the upstream. Tag lists
/// show what is stored.
fn section(url: &str, more: Value) -> Value {
    let content = json!([{"prefix": "**", "destination": PREFIX}]);
    let mut registry = json!({"urls": [url], "onDemand": true, "listUpstreamTags": false, "retryDelay": "100ms", "content": content});
    registry.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    json!({"registries": [registry]})
}

/// Starts a registry of this shape with an upstream registry, and a proxy between them.
async fn before(shape: Shape, there: &Sandbox) -> (zot_tests::shapes::Registry, Proxy) {
    let way = Proxy::start(there.address().port()).await;
    let section = section(&format!("http://127.0.0.1:{}", way.port()), json!({}));
    // What comes from upstream is kept in any format, whatever clients may push.
    let settings = Settings::of(|settings| {
        settings.set("/extensions/sync", section).set("/http/compat", json!([]))
    });
    (shape.start(settings).await, way)
}

/// Returns how often the upstream registry has sent a blob completely.
fn sent(there: &Sandbox, digest: &str) -> usize {
    let is_pull = |line: &&Value| {
        line["method"] == "GET" && line["path"].as_str().is_some_and(|path| path.ends_with(digest))
    };
    there.logs().with_message("HTTP API").iter().filter(is_pull).count()
}

async fn pull(client: &Client, image: &Image) {
    let manifest = client.get_manifest(APP, "v1").await.expect(200);
    assert!(
        manifest.body == image.manifest.bytes
            && manifest.header("docker-content-digest") == image.manifest.digest()
    );
    for blob in image.blobs() {
        assert!(client.get_blob(APP, &digest_of(blob)).await.expect(200).body == blob);
    }
}

/// Waits until this registry has stored a tag.
async fn kept(client: &Client, tag: &str) {
    let tags = format!("/v2/{APP}/tags/list");
    let is_listed = async || {
        client
            .get(&tags)
            .await
            .body
            .windows(tag.len() + 2)
            .any(|text| text == format!("\"{tag}\"").as_bytes())
    };
    wait::until("the image is kept", is_listed).await;
}

async fn an_image_comes_once_for_all_and_is_served_when_the_others_are_away(shape: Shape) {
    let there = Sandbox::start().await;
    let (registry, way) = before(shape, &there).await;
    let (client, image) = (
        registry.client(),
        Image::with_layers(1, vec![content::bytes(1, 3_000_000), content::bytes(2, 100)]),
    );
    there.client().push_image("team/app", "v1", &image).await;
    there.client().put_manifest("team/app", "never-pulled", &image.manifest).await.expect(201);
    join_all((0..8).map(|_| pull(&client, &image))).await;
    kept(&client, "v1").await;
    assert_eq!(client.tags(APP).await, ["v1"], "`listUpstreamTags` is off");
    for digest in image.blobs().map(digest_of) {
        // A request is logged after its answer.
        wait::until("the request is logged", async || sent(&there, &digest) > 0).await;
        assert_eq!(sent(&there, &digest), 1);
    }
    way.set(Fault::Cut);
    pull(&client, &image).await;
    // Sent past the front, which would retry: the registry cannot know that the tag does not exist.
    let refused =
        registry.gateways()[0].get_manifest(APP, "v2").await.expect_error(503, "UNAVAILABLE");
    assert!(refused.header("retry-after").parse::<u64>().unwrap() > 0);
    client.push_image("there/team/own", "v1", &image).await;
    way.heal();
    wait::until("it is asked again", async || client.get_manifest(APP, "v2").await.status == 404)
        .await;
    client.get_manifest("team/app", "v1").await.expect(404);
}
in_each_shape!(
    an_image_comes_once,
    an_image_comes_once_for_all_and_is_served_when_the_others_are_away
);

async fn a_tag_is_followed_and_platforms_come_when_they_are_asked_for(shape: Shape) {
    let there = Sandbox::start().await;
    let (registry, way) = before(shape, &there).await;
    let (client, origin) = (registry.client(), there.client());
    let images = [Image::small(1), Image::small(2)];
    for image in &images {
        origin.push_image("team/app", &image.digest(), image).await;
    }
    let index =
        Manifest::index(&[images[0].manifest.descriptor(), images[1].manifest.descriptor()]);
    origin.put_manifest("team/app", "v1", &images[1].manifest).await.expect(201);
    let info = client.head(&format!("/v2/{APP}/manifests/v1")).await.expect(200);
    assert_eq!(info.header("docker-content-digest"), images[1].digest());
    origin.put_manifest("team/app", "v1", &index).await.expect(201);
    assert!(client.get_manifest(APP, "v1").await.expect(200).body == index.bytes);
    client.get_manifest(APP, &images[0].digest()).await.expect(200);
    kept(&client, "v1").await;
    let copied = format!("copied {} of {APP} from an upstream", images[0].digest());
    wait::until("the platform that was asked for is here", async || {
        registry.logs().contains(&copied)
    })
    .await;
    way.set(Fault::Cut);
    assert!(client.get_manifest(APP, "v1").await.expect(200).body == index.bytes);
    assert!(
        client.get_blob(APP, &digest_of(&images[0].config)).await.expect(200).body
            == images[0].config
    );
    registry.gateways()[0].get_blob(APP, &digest_of(&images[1].config)).await.expect(503);
}
in_each_shape!(a_tag_is_followed, a_tag_is_followed_and_platforms_come_when_they_are_asked_for);

async fn the_first_bytes_are_here_before_the_last_have_come(shape: Shape) {
    let there = Sandbox::start().await;
    let (registry, way) = before(shape, &there).await;
    let layer = content::bytes(1, 32_000_000);
    let digest = there.client().push_blob("team/app", &layer).await;
    way.set(Fault::Latency(Duration::from_millis(20)));
    let client = registry.client();
    let mut reply = client.get_blob(APP, &digest).start().await.unwrap();
    let mut bytes = reply.frame().await.unwrap().unwrap().into_data().unwrap().to_vec();
    assert_eq!(sent(&there, &digest), 0, "the other registry is still sending");
    way.heal();
    bytes.extend(reply.collect().await.unwrap().to_bytes());
    assert!(bytes == layer);
}
in_each_shape!(
    the_first_bytes_are_here_at_once,
    the_first_bytes_are_here_before_the_last_have_come
);

async fn a_pull_goes_on_where_the_cache_knows_nothing_of_it(shape: Shape) {
    let there = Sandbox::start().await;
    let (registry, way) = before(shape, &there).await;
    let (client, layers) = (registry.client(), [1, 2].map(|seed| content::bytes(seed, 100_000)));
    let path = |layer: &[u8]| format!("/v2/{APP}/blobs/{}", digest_of(layer));
    for layer in &layers {
        there.client().push_blob("team/app", layer).await;
    }
    assert_eq!(client.head(&path(&layers[0])).await.expect(200).header("content-length"), "100000");
    let rest = client.get(&path(&layers[1])).header("range", "bytes=1000-").await.expect(206);
    assert!(
        rest.body == layers[1][1000..] && rest.header("content-range") == "bytes 1000-99999/100000"
    );
    way.set(Fault::Cut);
    let gateway = &registry.gateways()[0];
    gateway.get(&path(b"another")).header("range", "bytes=1000-").await.expect(503);
    // Clients that push ask by HEAD what they have to send.
    gateway.head(&path(b"another")).await.expect(404);
}
in_each_shape!(a_pull_goes_on, a_pull_goes_on_where_the_cache_knows_nothing_of_it);

#[tokio::test]
async fn caches_behind_each_other_do_not_ask_in_circles() {
    let mut caches = [Sandbox::builder().prepare(), Sandbox::builder().prepare()];
    let urls = [caches[1].url(), caches[0].url()];
    for (cache, url) in caches.iter_mut().zip(&urls) {
        cache.set("/extensions/sync", json!({"registries": [{"urls": [url], "onDemand": true}]}));
        cache.spawn();
        cache.ready().await;
    }
    let [one, other] = [caches[0].client(), caches[1].client()];
    one.get_manifest("app", "v1").await.expect(404);
    one.get_blob("app", &digest_of(b"nothing")).await.expect(404);
    let image = Image::small(1);
    other.push_image("app", "v2", &image).await;
    assert!(one.get_manifest("app", "v2").await.expect(200).body == image.manifest.bytes);
}

#[tokio::test]
async fn docker_s_own_manifests_are_kept_as_they_are_also_where_nobody_may_push_them() {
    let there = Sandbox::builder().set("/http/compat", json!(["docker2s2"])).start().await;
    let origin = there.client();
    let (config, layer) = (b"{}", b"not really gzip");
    for blob in [&config[..], layer] {
        origin.push_blob("team/app", blob).await;
    }
    let manifest = Manifest::new(
        &json!({"schemaVersion": 2, "mediaType": media_type::DOCKER_MANIFEST,
        "config": descriptor(media_type::DOCKER_CONFIG, config), "layers": [descriptor(media_type::DOCKER_LAYER, layer)]}),
    );
    origin.put_manifest("team/app", "v1", &manifest).await.expect(201);
    let (registry, way) = before(Shape::AllInOne, &there).await;
    let client = registry.client();
    client.get_manifest(APP, "v1").await.expect(200);
    kept(&client, "v1").await;
    way.set(Fault::Cut);
    let here = client.get_manifest(APP, "v1").await.expect(200);
    assert_eq!(
        (here.header("content-type"), here.header("docker-content-digest")),
        (media_type::DOCKER_MANIFEST, &*manifest.digest())
    );
    client.put_manifest(APP, "v2", &manifest).await.expect(415);
}

#[tokio::test]
async fn a_registry_that_gives_tokens_is_shown_who_asks() {
    let tokens = TokenService::start();
    let there =
        Sandbox::builder().set("/http/auth", json!({"bearer": tokens.section()})).start().await;
    let (image, pushes) =
        (Image::small(1), format!("Bearer {}", tokens.issue("team/app", &["pull", "push"])));
    let origin = there.client();
    for blob in image.blobs() {
        let upload = origin
            .post("/v2/team/app/blobs/uploads/")
            .header("authorization", &pushes)
            .await
            .expect(202)
            .location();
        origin
            .finish_upload(&upload, &digest_of(blob), blob)
            .header("authorization", &pushes)
            .await
            .expect(201);
    }
    origin
        .put_manifest("team/app", "v1", &image.manifest)
        .header("authorization", &pushes)
        .await
        .expect(201);
    for (password, status) in [(READER.1, 200), ("not it", 503)] {
        let builder = Sandbox::builder();
        let credentials = builder.directory().join("credentials.json");
        fs::write(
            &credentials,
            json!({there.address().to_string(): {"username": READER.0, "password": password}})
                .to_string(),
        )
        .unwrap();
        let mut section = section(&there.url(), json!({}));
        section["credentialsFile"] = credentials.to_str().into();
        let here = builder.set("/extensions/sync", section).start().await;
        here.client().get_manifest(APP, "v1").await.expect(status);
        let is_refusal_logged =
            || here.logs().text().contains(&format!("refuses the credentials of {}", READER.0));
        if status == 200 {
            assert!(!is_refusal_logged(), "{}", here.logs().text());
        } else {
            wait::until("the refusal is logged", async || is_refusal_logged()).await;
        }
        assert!(!here.logs().text().contains(password), "a password was logged");
    }
}

#[tokio::test]
async fn a_registry_over_tls_must_be_certified_by_somebody_who_is_trusted() {
    let authority = tls::authority();
    let there = tls::builder(&authority).https(tls::trust(&authority)).start().await;
    there.client().push_image("team/app", "v1", &Image::small(1)).await;
    for (trusted, verified, status) in [(true, true, 200), (false, true, 503), (false, false, 200)]
    {
        let builder = Sandbox::builder();
        let certificates = builder.directory().join("certificates");
        fs::create_dir(&certificates).unwrap();
        if trusted {
            fs::write(certificates.join("ca.crt"), authority.pem()).unwrap();
        }
        let section =
            section(&there.url(), json!({"certDir": certificates, "tlsVerify": verified}));
        let here = builder.set("/extensions/sync", section).start().await;
        here.client().get_manifest(APP, "v1").await.expect(status);
    }
}
