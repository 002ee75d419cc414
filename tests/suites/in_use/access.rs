//! Who may report on what, see workloads, and force a deletion.

use std::fs;

use serde_json::{Value, json};
use zot_tests::{Client, Image, Sandbox, in_each_shape, shapes::Shape, wait};

use super::{assert_has, run, used};
use crate::project_api::{ALICE, BOB, ROOT, described::DescribedApi, push, settings};

/// The repositories that the robot reports, and whether its grants cover them.
const REPOSITORIES: [(&str, bool); 6] = [
    ("shop/web/app", true),
    ("shop/db", false),
    ("partner/app", true),
    ("open/app", false),
    ("base/os", true),
    ("base/secret/os", false),
];

async fn only_grants_protect(shape: Shape) {
    let directory = tempfile::tempdir().unwrap();
    let [audit, password] = ["audit.log", "password"].map(|name| directory.path().join(name));
    let reporters = json!([{"users": ["robot+shop+prod", "bob"], "actions": ["reportUse"]}]);
    let settings = settings(json!({"roles": [{"name": "reporter", "actions": ["reportUse"]}]}))
        .set(
            "/http/accessControl/repositories",
            json!({"base/**": {"policies": reporters}, "base/secret/**": {}}),
        )
        .set("/extensions", json!({"search": {}, "ui": {}}))
        .set("/log/audit", audit.to_str().unwrap());
    let registry = shape.start(settings).await;
    let (client, api) = (registry.client(), DescribedApi::of(registry.client()).await);
    let members = json!([{"user": "alice", "role": "owner"}, {"user": "bob", "role": "developer"}]);
    let shop = json!({"name": "shop", "visibility": "public", "members": members});
    api.send(ROOT, "POST /projects?adopt", &shop).await.expect(201);
    let scopes =
        json!([{"actions": ["read"]}, {"actions": ["reportUse"], "repositories": ["web/**"]}]);
    let robot = json!({"name": "prod", "scopes": scopes});
    let robot = api.send(ROOT, "POST /projects/shop/robots", &robot).await.expect(201).json();
    fs::write(&password, format!("{}\n", robot["secret"].as_str().unwrap())).unwrap();
    let partner =
        json!({"name": "partner", "members": [{"user": "robot+shop+prod", "role": "reporter"}]});
    for project in [partner, json!({"name": "open", "visibility": "public"})] {
        api.send(ROOT, "POST /projects", &project).await.expect(201);
    }
    for (name, _) in REPOSITORIES {
        push(&client, ROOT, &format!("{name}:v1"), 1).await.expect(201);
    }
    for gateway in registry.gateways() {
        gateway.get("/zot/api/v1/projects/open").basic(ROOT.0, ROOT.1).await.expect(200);
    }

    let list = REPOSITORIES.map(|(name, _)| format!("<till>=registry.test/{name}:v1\n")).concat();
    let line =
        format!("report prod - --login robot+shop+prod --password-file {}", password.display());
    assert_has(&run(&registry.url(), &line, list.as_bytes()).unwrap(), "3 ignored");
    let empty = json!({"images": []});
    api.send(ALICE, "PUT /in-use/sources/prod", &empty).await.expect(403);
    api.send(BOB, "PUT /in-use/sources/prod", &empty).await.expect(409);
    api.send(BOB, "POST /in-use/sources/prod/listings", &Value::Null).await.expect(409);
    api.send(BOB, "DELETE /in-use/sources/prod", &Value::Null).await.expect(404);
    api.send(ALICE, "DELETE /in-use/sources/prod", &Value::Null).await.expect(403);
    for (name, is_granted) in REPOSITORIES {
        let deletion = client.delete(&format!("/v2/{name}/manifests/v1")).basic(ROOT.0, ROOT.1);
        assert_eq!(deletion.await.status, if is_granted { 409 } else { 202 }, "{name}");
    }
    readers_see_only_their_part(&client, &api).await;

    let force = "DELETE /in-use/images?image=shop/web/app:v1";
    api.send(BOB, force, &Value::Null).await.expect(403);
    api.send(ALICE, force, &Value::Null).await.expect(204);
    client.get_manifest("shop/web/app", "v1").await.expect(404);
    api.send(ROOT, "DELETE /in-use/sources/prod", &Value::Null).await.expect(204);
    api.send(BOB, "PUT /in-use/sources/prod", &empty).await.expect(200);
    for parts in [
        ["robot+shop+prod", "in-use/sources/prod"],
        ["alice", "forced the deletion"],
        ["root", "removed a source"],
    ] {
        let is_it = |line: &str| parts.iter().all(|part| line.contains(part));
        wait::until(parts[1], async || fs::read_to_string(&audit).unwrap().lines().any(is_it))
            .await;
    }
}

async fn readers_see_only_their_part(client: &Client, api: &DescribedApi) {
    let get =
        async |login, request| api.send(login, request, &Value::Null).await.expect(200).json();
    let scope = json!([
        {"pattern": "base/**", "except": ["base/secret/**"]},
        {"pattern": "partner/**", "except": []},
        {"pattern": "shop/web/**", "except": []},
    ]);
    assert_eq!(get(ROOT, "GET /in-use/sources").await["sources"][0]["scope"], scope);
    assert_eq!(get(ALICE, "GET /in-use/sources").await["sources"][0]["scope"], json!([scope[2]]));
    assert_eq!(get(BOB, "GET /in-use/sources").await["sources"], json!([]));
    let image_page = "/image/shop%2Fweb%2Fapp/tag/v1";
    for (login, names) in [(ALICE, json!([{"source": "prod", "name": "<till>"}])), (BOB, json!([]))]
    {
        let images = get(login, "GET /in-use/images").await["images"].take();
        assert_eq!(
            json!([images[0]["workloadCount"], images[0]["workloads"], images[1]]),
            json!([1, names, null])
        );
        for path in ["/in-use", image_page] {
            let mut page = String::new();
            wait::until(path, async || {
                page = client.get(path).basic(login.0, login.1).await.text();
                page.contains("1 workload of 1 source")
            })
            .await;
            assert_eq!(page.contains("&lt;till&gt;"), login == ALICE, "{page}");
        }
    }
    wait::until("the public sees the image without its use", async || {
        let page = client.get(image_page).await;
        assert!(!page.text().contains("workload"));
        page.status == 200
    })
    .await;
    let proposal = json!({"retention": [{"keepTags": [{"patterns": ["x"]}]}]});
    let preview = api.send(ALICE, "POST /projects/shop/retention/preview", &proposal).await;
    assert_has(&preview.expect(200).text(), "in use by 1 workload");
}

in_each_shape!(a_source_protects_only_what_it_was_granted, only_grants_protect);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forcing_lifts_no_other_protection() {
    let immutable = json!([{"repositories": ["**"], "tags": ["v*"]}]);
    for (key, value, reason) in [
        ("/http/allowDelete", json!(false), "deletion is disabled"),
        ("/storage/immutableTags", immutable, "immutable"),
    ] {
        let sandbox = Sandbox::builder().set(key, value).start().await;
        let client = sandbox.client();
        client.push_image("app", "v1", &Image::small(1)).await;
        super::report(&client, "prod", json!([used("app:v1", &[])])).await;
        assert_has(&run(&sandbox.url(), "force-delete app:v1", b"").unwrap_err(), reason);
        client.get_manifest("app", "v1").await.expect(200);
    }
}
