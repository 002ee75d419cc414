//! Administrative changes need `update` in `adminPolicy`.

use std::{fs, path::Path};

use serde_json::{Value, json};
use zot_tests::{PASSWORDS, Sandbox, digest_of, wait};

const KEYS: &str = "/zot/auth/apikey";

#[tokio::test]
async fn an_administrator_without_update_sees_everything_and_changes_nothing() {
    let rules = json!({
        "repositories": {"**": {"defaultPolicy": ["read", "create", "update", "delete"]}},
        "adminPolicy": {"users": ["root"], "actions": ["read", "create", "delete"]},
    });
    let extensions = json!({"search": {}, "ui": {}, "trust": {"cosign": true, "notation": true}});
    let sandbox = Sandbox::builder()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
        .set("/http/accessControl", rules)
        .set("/extensions", extensions)
        .start()
        .await;
    let client = sandbox.client();
    let create = async |user| {
        let created = client.post(KEYS).basic(user, "secret").body("{}").await.expect(201);
        created.json()["uuid"].as_str().unwrap().to_owned()
    };
    let (own, of_bob) = (create("root").await, create("bob").await);
    let digest = digest_of(b"unknown");
    // With the statuses that they have for an administrator with `update`.
    let changes = || {
        [
            (client.post("/v2/_zot/ext/cosign").body("no key"), 400),
            (client.post("/v2/_zot/ext/notation").body("no certificate"), 400),
            (client.delete(&format!("/v2/_zot/ext/cosign?id={digest}")), 404),
            (client.delete(&format!("/v2/_zot/ext/notation?id={digest}")), 404),
            (client.put(&format!("/v2/app/_zot/accepted/{digest}")), 404),
            (client.delete(&format!("{KEYS}?user=bob&id={of_bob}")), 200),
        ]
    };
    let has_form = async || {
        let page = client.get("/operations").basic("root", "secret").await.expect(200).text();
        assert!(page.contains("id=\"keys\""), "{page}");
        page.contains("data-trust")
    };

    for (change, _) in changes() {
        let refused = change.basic("root", "secret").await.expect_error(403, "DENIED").text();
        assert!(refused.contains("need the action `update`"), "{refused}");
    }
    for path in ["/v2/_zot/ext/cosign", "/v2/_zot/ext/notation", "/zot/auth/apikey?user=bob"] {
        client.get(path).basic("root", "secret").await.expect(200);
    }
    client.delete(&format!("{KEYS}?id={own}")).basic("root", "secret").await.expect(200);
    assert!(!has_form().await);

    grant_update(&sandbox.config_file());
    wait::until("the new policy applies", async || has_form().await).await;
    for (change, status) in changes() {
        change.basic("root", "secret").await.expect(status);
    }
}

fn grant_update(file: &Path) {
    let mut config: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    config["http"]["accessControl"]["adminPolicy"]["actions"] = json!(["update"]);
    fs::write(file, config.to_string()).unwrap();
}
