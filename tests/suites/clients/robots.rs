//! Clients that log in as a robot account.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
};

use serde_json::{Value, json};
use tokio::task::JoinSet;
use zot_tests::{
    Client, PASSWORDS, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use crate::{docker::Engine, docker_tls::lead, layout::Layout, program::Program};

/// The registry's address in the network of the engine.
const IN_ENGINE: &str = "127.0.0.1:5000";
const ROBOT: &str = "robot+team+ci";

async fn post(client: &Client, path: &str, body: &Value) -> Value {
    let call = client.post(&format!("/zot/api/v1/{path}")).basic("root", "secret");
    let call = call.header("content-type", "application/json").body(body.to_string());
    call.await.expect(201).json()
}

async fn with_clients(shape: Shape) {
    let [skopeo, crane, oras] = ["skopeo", "crane", "oras"].map(Program::find);
    let administrator = json!({"users": ["root"], "actions": ["read", "create", "update"]});
    let settings = Settings::default()
        .set("/http/externalUrl", format!("http://{IN_ENGINE}"))
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/accessControl/adminPolicy", administrator)
        .set("/http/compat", json!(["docker2s2"]))
        .set("/projects/enable", true);
    let registry = shape.start(settings).await;
    let (client, address) = (registry.client(), registry.address());
    let members = json!([{"user": "root", "role": "developer"}]);
    post(&client, "projects", &json!({"name": "team", "members": members})).await;
    post(&client, "projects", &json!({"name": "open", "visibility": "public"})).await;
    let scopes = json!([{"actions": ["read", "create"], "repositories": ["web/**"]}]);
    let made =
        post(&client, "projects/team/robots", &json!({"name": "ci", "scopes": scopes})).await;
    let secret = made["secret"].as_str().expect("a secret");
    for gateway in registry.gateways() {
        let is_known = async || gateway.get("/v2/").basic(ROBOT, secret).await.status == 200;
        wait::until("the robot is known", is_known).await;
    }

    let layout = Layout::with_image(skopeo.home().join("source"), "v1");
    let copy = |login: &str, name: &str| {
        let from = layout.path().display();
        format!(
            "--insecure-policy copy -q --preserve-digests --dest-tls-verify=false --dest-creds {login} oci:{from}:v1 docker://{address}/{name}:v1"
        )
    };
    let login = format!("{ROBOT}:{secret}");
    skopeo.run(&copy("root:secret", "open/base")).await;
    skopeo.run(&copy(&login, "team/web/app")).await;
    skopeo.refused(&copy(&login, "team/db")).await;
    crane.run(&format!("auth login -u {ROBOT} -p {secret} {address}")).await;
    crane.run(&format!("copy {address}/open/base:v1 {address}/team/web/base:v1")).await;
    crane.refused(&format!("delete {address}/team/web/base:v1")).await;
    fs::write(oras.home().join("file"), "of a robot").expect("a file");
    oras.run(&format!("login --plain-http -u {ROBOT} -p {secret} {address}")).await;
    oras.run(&format!("push --plain-http {address}/team/web/files:v1 file")).await;

    let mut forwarding = JoinSet::new();
    let engine = Engine::start_apart(|_| "export NO_PROXY='*'".to_owned()).await;
    let listener = engine.listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 5000)));
    forwarding.spawn(lead(listener, address));
    engine.run(&format!("pull {IN_ENGINE}/open/base:v1")).await;
    engine.refused(&format!("pull {IN_ENGINE}/team/web/app:v1")).await;
    engine.run(&format!("login -u {ROBOT} -p {secret} {IN_ENGINE}")).await;
    engine.make(&format!("{IN_ENGINE}/team/web/made:v1")).await;
    engine.run(&format!("push {IN_ENGINE}/team/web/made:v1")).await;

    let robot = "/zot/api/v1/projects/team/robots/ci";
    let current = client.get(robot).basic("root", "secret").await.expect(200);
    let disable = client.patch(robot).basic("root", "secret");
    let disable = disable.header("if-match", current.header("etag"));
    let disable = disable.header("content-type", "application/json");
    disable.body(r#"{"disabled": true}"#).await.expect(200);
    for gateway in registry.gateways() {
        let is_refused = async || gateway.get("/v2/").basic(ROBOT, secret).await.status == 401;
        wait::until("the robot is refused", is_refused).await;
    }
    let told = [
        crane.refused(&format!("manifest {address}/team/web/app:v1")).await,
        engine.refused(&format!("login -u {ROBOT} -p {secret} {IN_ENGINE}")).await,
    ];
    assert!(told.iter().all(|told| told.contains("is disabled")), "{told:?}");
}

in_each_shape!(
    #[ignore = "needs skopeo, crane, oras, Docker and root"]
    clients_push_and_pull_as_a_robot,
    with_clients
);
