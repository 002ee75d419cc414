//! A source follows the grants of its account, also if it never reports again.

use std::fs;

use serde_json::{Value, json};
use zot_tests::{PASSWORDS, Sandbox, in_each_shape, shapes::Shape, wait};

use super::{assert_has, run, used};
use crate::{
    doctor,
    project_api::{BOB, ROOT, described::DescribedApi, push, settings},
};

async fn until_scope(api: &DescribedApi, patterns: &[&str]) {
    let scope: Value = patterns.iter().map(|it| json!({"pattern": it, "except": []})).collect();
    wait::until(&format!("the scope is {patterns:?}"), async || {
        let list = api.send(ROOT, "GET /in-use/sources", &Value::Null).await.expect(200).json();
        list["sources"][0]["scope"] == scope
    })
    .await;
}

async fn projects_revoke(shape: Shape) {
    let reporters = json!([{"users": ["robot+shop+prod"], "actions": ["reportUse"]}]);
    let settings = settings(json!({"roles": [{"name": "reporter", "actions": ["reportUse"]}]}))
        .set("/http/accessControl/repositories", json!({"base/**": {"policies": reporters}}));
    let registry = shape.start(settings).await;
    let (client, api) = (registry.client(), DescribedApi::of(registry.client()).await);
    api.send(ROOT, "POST /projects?adopt", &json!({"name": "shop"})).await.expect(201);
    let robot = json!({"name": "prod", "scopes": [{"actions": ["reportUse"]}]});
    let robot = api.send(ROOT, "POST /projects/shop/robots", &robot).await.expect(201).json();
    let login = ("robot+shop+prod", robot["secret"].as_str().unwrap());
    let partner = json!({"name": "partner", "members": [{"user": login.0, "role": "reporter"}]});
    api.send(ROOT, "POST /projects", &partner).await.expect(201);
    for gateway in registry.gateways() {
        gateway.get("/zot/api/v1/projects/partner").basic(ROOT.0, ROOT.1).await.expect(200);
    }
    let images = ["partner/app:v1", "shop/app:v1"];
    for image in images {
        push(&client, ROOT, image, 1).await.expect(201);
    }
    let report = json!({"images": images.map(|image| used(image, &[]))});
    api.send(login, "PUT /in-use/sources/prod", &report).await.expect(200);
    let delete = async |project: &str| {
        client.delete(&format!("/v2/{project}/app/manifests/v1")).basic(ROOT.0, ROOT.1).await.status
    };
    assert_eq!(delete("partner").await, 409);

    api.send(ROOT, "PATCH /projects/shop/robots/prod", &json!({"disabled": true}))
        .await
        .expect(200);
    let removal = "DELETE /projects/partner/members?user=robot%2Bshop%2Bprod";
    api.send(ROOT, removal, &Value::Null).await.expect(204);
    until_scope(&api, &["base/**", "shop/**"]).await;
    wait::until("the partner's image is free", async || delete("partner").await == 202).await;
    assert_eq!(delete("shop").await, 409);

    api.send(ROOT, "DELETE /projects/shop/robots/prod", &Value::Null).await.expect(204);
    until_scope(&api, &[]).await;
    wait::until("the shop's image is free", async || delete("shop").await == 202).await;
    let sources = run(&registry.url(), "sources --login root --password-stdin", b"secret");
    assert_has(&sources.unwrap(), "revoked");
}

in_each_shape!(a_source_loses_what_a_project_revokes, projects_revoke);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_loses_what_the_file_revokes_and_frees_its_name() {
    let rules = json!({
        "adminPolicy": {"users": ["root"], "actions": ["read", "create", "update", "delete", "reportUse"]},
        "groups": {"fleet": {"users": ["bob"]}},
        "repositories": {"app": {"policies": [{"groups": ["fleet"], "actions": ["reportUse"]}]}},
    });
    let builder = Sandbox::builder().set("/http/auth/htpasswd/path", PASSWORDS);
    let sandbox = builder.set("/http/accessControl", rules).start().await;
    let (api, empty) = (DescribedApi::of(sandbox.client()).await, json!({"images": []}));
    api.send(BOB, "PUT /in-use/sources/prod", &empty).await.expect(200);
    until_scope(&api, &["app"]).await;
    let file = sandbox.config_file();
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("\"bob\"", "\"alice\"")).unwrap();
    until_scope(&api, &[]).await;
    doctor::assert_finds(&sandbox.url(), "warning revoked-source", "has lost `reportUse`").await;
    api.send(ROOT, "PUT /in-use/sources/prod", &empty).await.expect(200);
}
