//! Notifications in Distribution's format.

use serde_json::{Value, json};
use zot_services::{Webhook, port};
use zot_tests::{
    Image, Manifest, in_each_shape,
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

#[tokio::test]
async fn pushes_and_deletions_have_the_bodies_of_distribution() {
    let image = Image::small(1);
    let index = Manifest::index(&[image.manifest.descriptor()]);
    let mut bodies = Vec::new();
    for product in Product::all("notifications") {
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
        let mut events = until_deletion(&hook).await;
        let headers = hook.received().remove(0).headers;
        assert_eq!(headers["content-type"], "application/vnd.docker.distribution.events.v1+json");
        assert_eq!((headers["authorization"].as_str(), headers.get("ce-id")), ("Bearer 7", None));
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
        bodies.push(json!(events).to_string().replace(&format!(":{}", registry.port), ":PORT"));
    }
    let ours: Value = serde_json::from_str(bodies.last().unwrap()).unwrap();
    let url = format!("http://127.0.0.1:PORT/v2/team/app/manifests/{}", image.digest());
    assert_eq!((&ours[0]["target"]["tag"], &ours[0]["target"]["url"]), (&json!("v1"), &json!(url)));
    assert_eq!(ours[2]["target"], json!({"repository": "team/app", "digest": index.digest()}));
    assert_eq!(bodies.first(), bodies.last());
}

async fn a_sink_of_zot_has_the_format_and_its_filters(shape: Shape) {
    let hook = Webhook::start(port::free());
    let (image, address) = (Image::small(1), format!("http://127.0.0.1:{}", hook.port()));
    let index = Manifest::index(&[image.manifest.descriptor()]);
    let sink = json!({"type": "http", "address": address, "format": "distribution", "ignoreMediaTypes": [index.media_type]});
    let section = json!({"enable": true, "sinks": [sink]});
    let registry = shape.start(Settings::default().set("/extensions/events", section)).await;
    let client = registry.client();
    client.push_image("app", "v1", &image).await;
    client.put_manifest("app", "all", &index).await.expect(201);
    client.delete("/v2/app/manifests/v1").await.expect(202);
    let [push, delete] = &until_deletion(&hook).await[..] else { panic!("{:?}", events(&hook)) };
    assert_eq!(push["target"]["size"], image.manifest.bytes.len());
    assert!(push["request"]["host"].as_str().unwrap().starts_with("127.0.0.1:"), "{push}");
    assert_eq!(delete["target"], json!({"repository": "app", "tag": "v1"}));
}

in_each_shape!(format_in_zots_configuration, a_sink_of_zot_has_the_format_and_its_filters);
