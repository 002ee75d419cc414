//! A source follows the grants of its account, also if it never reports again.

use serde_json::{Value, json};
use zot_tests::{in_each_shape, shapes::Shape, wait};

use super::{assert_has, run, used};
use crate::{
    doctor,
    project_api::{ROOT, described::DescribedApi, push, settings},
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

async fn deleted_project(shape: Shape) {
    let registry = shape.start(settings(json!({}))).await;
    let api = DescribedApi::of(registry.client()).await;
    api.send(ROOT, "POST /projects", &json!({"name": "shop"})).await.expect(201);
    let robot = json!({"name": "prod", "scopes": [{"actions": ["reportUse"]}]});
    let robot = api.send(ROOT, "POST /projects/shop/robots", &robot).await.expect(201).json();
    let login = ("robot+shop+prod", robot["secret"].as_str().unwrap());
    api.send(login, "PUT /in-use/sources/prod", &json!({"images": []})).await.expect(200);
    until_scope(&api, &["shop/**"]).await;
    api.send(ROOT, "DELETE /projects/shop", &Value::Null).await.expect(204);
    until_scope(&api, &[]).await;
    doctor::assert_finds(&registry.url(), "warning revoked-source", "has lost `reportUse`").await;
}

in_each_shape!(a_source_is_revoked_with_the_project_of_its_robot, deleted_project);

async fn file_changes(shape: Shape) {
    let (login, rules) = ("robot+shop+prod", "/http/accessControl/repositories");
    let reporter = json!({"policies": [{"users": [login], "actions": ["reportUse"]}]});
    let settings = settings(json!({})).set(rules, json!({"app": reporter, "lib": reporter}));
    let registry = shape.start(settings).await;
    let (api, empty) = (DescribedApi::of(registry.client()).await, json!({"images": []}));
    api.send(ROOT, "POST /projects?adopt", &json!({"name": "shop"})).await.expect(201);
    let robot = json!({"name": "prod", "scopes": [{"actions": ["reportUse"]}]});
    let robot = api.send(ROOT, "POST /projects/shop/robots", &robot).await.expect(201).json();
    let login = (login, robot["secret"].as_str().unwrap());
    api.send(login, "PUT /in-use/sources/prod", &empty).await.expect(200);
    until_scope(&api, &["app", "lib", "shop/**"]).await;

    // The project's change applies after that of the file, which neither adds nor removes anything.
    registry.reconfigure(&[(rules, json!({"app": reporter, "new": reporter}))], &[]).await;
    let narrowed = json!({"scopes": [{"actions": ["read"]}]});
    api.send(ROOT, "PATCH /projects/shop/robots/prod", &narrowed).await.expect(200);
    until_scope(&api, &["app", "lib"]).await;
    api.send(login, "PUT /in-use/sources/prod", &empty).await.expect(200);
    until_scope(&api, &["app", "new"]).await;
}

in_each_shape!(a_changed_file_applies_only_with_the_next_report, file_changes);
