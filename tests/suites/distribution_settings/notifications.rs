//! Notifications in Distribution's format.

use serde_json::{Value, json};
use zot_services::{Webhook, port};
use zot_tests::{
    Image, Manifest, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use super::{Deployment, Product};

/// The events so far, each once.
fn events(hook: &Webhook) -> Vec<Value> {
    let mut events: Vec<Value> = Vec::new();
    for received in hook.received() {
        for event in received.body["events"].as_array().unwrap() {
            if !events.iter().any(|known| known["id"] == event["id"]) {
                events.push(event.clone());
            }
        }
    }
    events
}

async fn until_deletion(hook: &Webhook) -> Vec<Value> {
    let has_deletion = async || events(hook).iter().any(|event| event["action"] == "delete");
    wait::until("the deletion is reported", has_deletion).await;
    events(hook)
}

/// Removes what differs between two runs, and sorts the events.
fn comparable(mut events: Vec<Value>, port: u16) -> Vec<String> {
    for event in &mut events {
        humantime::parse_rfc3339_weak(&event["timestamp"].as_str().unwrap()[..19]).unwrap();
        for varying in [
            "/id",
            "/timestamp",
            "/request/id",
            "/request/addr",
            "/source/addr",
            "/source/instanceID",
        ] {
            assert!(event.pointer_mut(varying).unwrap().take().is_string(), "{varying}");
        }
    }
    let text = |event: &Value| event.to_string().replace(&format!(":{port}"), ":PORT");
    let mut texts: Vec<String> = events.iter().map(text).collect();
    texts.sort();
    texts
}

async fn events_of_pulls_and_blobs(product: Product) -> Vec<String> {
    let image = Image::small(1);
    let layer = digest_of(&image.layers[0]);
    let (mut registry, hook) = (Deployment::new(product), Webhook::start(port::free()));
    let endpoints = format!("- name: all\n  url: http://127.0.0.1:{}\n  timeout: 20s", hook.port());
    let client = registry
        .serve(&[
            ("NOTIFICATIONS_ENDPOINTS", &endpoints),
            ("NOTIFICATIONS_EVENTCONFIG_INCLUDEREFERENCES", "true"),
            ("STORAGE_DELETE_ENABLED", "true"),
        ])
        .await;
    client.push_image("app", "v1", &image).await;
    let manifest = client.get("/v2/app/manifests/v1");
    let pulled = manifest.header("accept", &image.manifest.media_type).await;
    assert_eq!(digest_of(pulled.expect(200).text().as_bytes()), image.digest());
    client.get_blob("app", &layer).await.expect(200);
    client.get_blob("app", &layer).header("range", "bytes=0-9").await.expect(206);
    client.head(&format!("/v2/app/blobs/{layer}")).await.expect(200);
    client.get_blob("copy", &layer).await.expect(404);
    client.post(&format!("/v2/copy/blobs/uploads/?mount={layer}&from=app")).await.expect(201);
    client.delete(&format!("/v2/copy/blobs/{layer}")).await.expect(202);
    until_deletion(&hook).await;
    // Distribution reports a pull after its response, so the deletion need not be the last.
    wait::until("all requests are reported", async || events(&hook).len() >= 9).await;
    comparable(events(&hook), registry.port)
}

#[tokio::test]
async fn pulls_and_blobs_are_reported() {
    assert_eq!(events_of_pulls_and_blobs(Product::Ours).await.len(), 9);
}

#[tokio::test]
#[ignore = "needs Distribution"]
async fn pulls_and_blobs_have_the_bodies_of_distribution() {
    let expected = events_of_pulls_and_blobs(Product::Distribution).await;
    assert_eq!(events_of_pulls_and_blobs(Product::Ours).await, expected);
}

async fn events_of_pushes_and_deletions(product: Product) -> Vec<String> {
    let image = Image::small(1);
    let index = Manifest::index(&[image.manifest.descriptor()]);
    let (mut registry, hook) = (Deployment::new(product), Webhook::start(port::free()));
    let endpoints = format!(
        "- name: listener\n  url: http://127.0.0.1:{}/event\n  timeout: 20s\n  headers: {{Authorization: [Bearer 7]}}\n  \
             ignore: {{actions: [pull], mediatypes: [application/octet-stream]}}",
        hook.port()
    );
    let client = registry
        .serve(&[
            ("NOTIFICATIONS_ENDPOINTS", &endpoints),
            ("NOTIFICATIONS_EVENTCONFIG_INCLUDEREFERENCES", "true"),
            ("STORAGE_DELETE_ENABLED", "true"),
        ])
        .await;
    client.push_image("team/app", "v1", &image).await;
    client.put_manifest("team/app", &index.digest(), &index).await.expect(201);
    client.delete(&format!("/v2/team/app/manifests/{}", index.digest())).await.expect(202);
    let events = until_deletion(&hook).await;
    let headers = hook.received().remove(0).headers;
    assert_eq!(headers["content-type"], "application/vnd.docker.distribution.events.v1+json");
    assert_eq!((headers["authorization"].as_str(), headers.get("ce-id")), ("Bearer 7", None));
    let url =
        format!("http://127.0.0.1:{}/v2/team/app/manifests/{}", registry.port, image.digest());
    let pushed = &events[0]["target"];
    assert_eq!((&pushed["tag"], &pushed["url"]), (&json!("v1"), &json!(url)));
    assert_eq!(events[2]["target"], json!({"repository": "team/app", "digest": index.digest()}));
    comparable(events, registry.port)
}

#[tokio::test]
async fn pushes_and_deletions_are_reported() {
    assert_eq!(events_of_pushes_and_deletions(Product::Ours).await.len(), 3);
}

#[tokio::test]
#[ignore = "needs Distribution"]
async fn pushes_and_deletions_have_the_bodies_of_distribution() {
    let expected = events_of_pushes_and_deletions(Product::Distribution).await;
    assert_eq!(events_of_pushes_and_deletions(Product::Ours).await, expected);
}

async fn a_sink_of_zot_has_the_format_and_its_filters(shape: Shape) {
    let hook = Webhook::start(port::free());
    let (image, address) = (Image::small(1), format!("http://127.0.0.1:{}", hook.port()));
    let index = Manifest::index(&[image.manifest.descriptor()]);
    let ignored = json!([index.media_type, "application/octet-stream"]);
    let sink = json!({"type": "http", "address": address, "format": "distribution", "ignoreMediaTypes": ignored});
    let blobs = Webhook::start(port::free());
    let of_blobs = json!({
        "type": "http", "address": format!("http://127.0.0.1:{}", blobs.port()), "format": "distribution",
        "ignoreActions": ["pull", "delete"], "repositories": ["other"],
    });
    let section = json!({"enable": true, "sinks": [sink, of_blobs]});
    let registry = shape.start(Settings::default().set("/extensions/events", section)).await;
    let client = registry.client();
    client.push_image("app", "v1", &image).await;
    client.put_manifest("app", "all", &index).await.expect(201);
    client.get_manifest("app", "all").await.expect(200);
    client.head("/v2/app/manifests/v1").await.expect(200);
    client.delete("/v2/app/manifests/v1").await.expect(202);
    let blob = client.push_blob("other", b"content").await;
    client.get_blob("other", &blob).await.expect(200);
    until_deletion(&hook).await;
    let has_all = async || events(&hook).len() >= 3 && !events(&blobs).is_empty();
    wait::until("the gateways have reported too", has_all).await;
    let mut all = events(&hook);
    all.sort_by_key(|event| event["action"].to_string());
    let [delete, pull, push] = &all[..] else { panic!("{all:?}") };
    assert_eq!(push["target"]["size"], image.manifest.bytes.len());
    assert!(push["request"]["host"].as_str().unwrap().starts_with("127.0.0.1:"), "{push}");
    assert_eq!((&pull["target"], &pull["request"]["method"]), (&push["target"], &json!("HEAD")));
    assert_eq!(delete["target"], json!({"repository": "app", "tag": "v1"}));
    let [upload] = &events(&blobs)[..] else { panic!("{:?}", events(&blobs)) };
    assert_eq!((&upload["target"]["digest"], &upload["target"]["size"]), (&json!(blob), &json!(7)));
}

in_each_shape!(format_in_zots_configuration, a_sink_of_zot_has_the_format_and_its_filters);
