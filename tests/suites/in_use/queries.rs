//! Which workloads have a vulnerability, or fail a pull policy; and the search filter.

use serde_json::{Value, json};
use zot_tests::{Client, Image, Manifest, Sandbox, in_each_shape, shapes::Shape, wait};

use super::{assert_has, report, run, used};
use crate::{
    project_api::{ROOT, described::DescribedApi, settings},
    scans::{Trivy, WEAK, image},
};

/// The workloads of all result pages of one image each, and the number of unscanned images.
async fn workloads(api: &DescribedApi, query: &str) -> (String, u64) {
    let (mut names, mut unscanned, mut cursor) = (Vec::new(), 0, String::new());
    loop {
        let request = format!("GET /in-use/images?limit=1&{query}{cursor}");
        let page = api.send(ROOT, &request, &Value::Null).await.expect(200).json();
        let named = page["images"][0]["workloads"].as_array().into_iter().flatten();
        names.extend(named.map(|it| it["name"].as_str().unwrap().to_owned()));
        unscanned += page["unscanned"].as_u64().unwrap();
        let Some(next) = page["next"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    names.sort();
    (names.join(" "), unscanned)
}

async fn until_page(client: &Client, path: &str, present: &str, absent: &str) {
    wait::until(&format!("{path} has {present}"), async || {
        let page = client.get(path).basic(ROOT.0, ROOT.1).await.text();
        assert!(!page.contains(absent), "{page}");
        page.contains(present)
    })
    .await;
}

async fn workloads_are_found(shape: Shape) {
    let (trivy, actions) = (Trivy::install(), ["read", "create", "update"]);
    let rules = json!({
        "**": {"anonymousPolicy": actions},
        "app": {"anonymousPolicy": actions, "vulnerabilities": {"refuseFrom": "high"}, "dryRun": ["vulnerabilities"]},
    });
    let settings = settings(json!({}))
        .set("/http/accessControl/repositories", rules)
        .set(
            "/http/accessControl/adminPolicy/actions",
            json!(["read", "update", "delete", "reportUse"]),
        )
        .set("/extensions", trivy.extensions());
    let registry = shape.start(settings).await;
    let (client, api) = (registry.client(), DescribedApi::of(registry.client()).await);
    // The tag has moved to a fixed image, but one workload still runs the old one.
    let mut stale = used("app:v1", &["stale"]);
    stale["digest"] = client.push_image("app", "v1", &image(1, WEAK)).await.into();
    client.push_image("app", "v1", &image(2, "fixed")).await;
    client.push_image("app", "idle", &image(3, WEAK)).await;
    client.push_image("idle", "v1", &image(3, WEAK)).await;
    let platform = image(4, WEAK);
    client.push_image("multi", &platform.digest(), &platform).await;
    let index = Manifest::index(&[platform.manifest.descriptor()]);
    client.put_manifest("multi", "v1", &index).await.expect(201);
    let images = json!([
        stale,
        used("app:v1", &["fresh"]),
        used("multi:v1", &["arm"]),
        used("slow:v1", &["slow"])
    ]);
    api.send(ROOT, "PUT /in-use/sources/prod", &json!({ "images": images })).await.expect(200);

    let (query, affected) = ("vulnerability=cve-2026-1", "arm stale".to_owned());
    wait::until("all are scanned", async || workloads(&api, query).await == (affected.clone(), 0))
        .await;
    assert_eq!(workloads(&api, "vulnerability=CVE-2026-2").await.0, "");
    assert_eq!(workloads(&api, "blocked=true").await.0, "stale");
    assert_eq!(workloads(&api, "image=app:v1").await.0, "fresh stale");
    for (query, status) in [
        ("vulnerability=log4j", 400),
        ("vulnerability=", 400),
        ("image=ap", 404),
        ("image=app:v9", 404),
    ] {
        api.send(ROOT, &format!("GET /in-use/images?{query}"), &Value::Null).await.expect(status);
    }
    until_page(&client, "/in-use?vulnerability=CVE-2026-1", ">stale<", ">fresh<").await;
    until_page(&client, "/in-use?blocked=on", "would be blocked", ">arm<").await;
    until_page(&client, "/explore?search=CVE-2026-1&used=on", "in use by 1", "idle").await;
    until_page(&client, "/explore?used=on", ">multi<", "idle").await;

    // The tag is clean, but nothing is known of what this workload runs.
    let mut lost = used("app:v1", &["lost"]);
    lost["digest"] = image(6, WEAK).digest().into();
    for (images, unknown) in [(json!([lost]), 1), (json!([]), 0)] {
        api.send(ROOT, "PUT /in-use/sources/edge", &json!({ "images": images })).await.expect(200);
        assert_eq!(workloads(&api, query).await, (affected.clone(), unknown));
    }

    client.push_image("slow", "v1", &image(5, "large software")).await;
    let zot = |line: &str| {
        run(&registry.url(), &format!("{line} --login root --password-stdin"), b"secret").unwrap()
    };
    let table = zot("workloads --cve CVE-2026-1");
    trivy.finish();
    assert_has(&table, "multi:v1");
    assert_has(&table, "may be affected too: 1");
    assert_has(&zot("workloads --blocked"), "would block: ");
    zot("force-delete app:v1");
    client.get_manifest("app", "v1").await.expect(404);
}

in_each_shape!(workloads_are_found_by_vulnerability_and_policy, workloads_are_found);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upstreams_name_means_its_cached_copy() {
    let upstream = Sandbox::start().await;
    upstream.client().push_image("app", "v1", &Image::small(1)).await;
    let content = json!([{"prefix": "**", "destination": "/cache"}]);
    let sync =
        json!({"registries": [{"urls": [upstream.url()], "onDemand": true, "content": content}]});
    let cache = Sandbox::builder().set("/extensions/sync", sync).start().await;
    cache.client().get_manifest("cache/app", "v1").await.expect(200);
    let reference = format!("{}/app:v1", upstream.url().trim_start_matches("http://"));
    report(&cache.client(), "prod", json!([{ "reference": reference }])).await;
    let is_listed = async || run(&cache.url(), "workloads", b"").unwrap().contains("cache/app:v1");
    wait::until("the copy is in use", is_listed).await;
    assert_has(
        &run(&cache.url(), "workloads --cve CVE-2026-1", b"").unwrap_err(),
        "scanning is off",
    );
}
