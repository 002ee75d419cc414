//! Namespaces of users and groups, and a catalog that needs a login.

use serde_json::{Value, json};
use zot_tests::{Client, Image, PASSWORDS, Sandbox, digest_of, in_both_shapes, wait};

const SEARCH: &str = "/v2/_zot/ext/search";
const REPOSITORIES: &str = r#"{"query": "{RepoListWithNewestImage {Results {Name}}}"}"#;

pub(super) async fn push(client: &Client, user: &str, name: &str, tag: &str, image: &Image) {
    for blob in image.blobs() {
        let path = format!("/v2/{name}/blobs/uploads/?digest={}", digest_of(blob));
        client.post(&path).basic(user, "secret").body(blob.to_vec()).await.expect(201);
    }
    client.put_manifest(name, tag, &image.manifest).basic(user, "secret").await.expect(201);
}

pub(super) async fn searched(client: &Client, user: &str) -> Vec<String> {
    let found = client.post(SEARCH).basic(user, "secret").body(REPOSITORIES).await.json();
    let found = found["data"]["RepoListWithNewestImage"]["Results"].as_array().into_iter();
    let name = |repository: &Value| repository["Name"].as_str().unwrap().to_owned();
    let mut names: Vec<String> = found.flatten().map(name).collect();
    names.sort();
    names
}

in_both_shapes!(
    shared: users_and_groups_have_their_own_namespaces,
    |settings| {
        let all = json!({"defaultPolicy": ["read", "create"]});
        let rules = json!({
            "repositories": {"home/${username}/**": all, "teams/${group}/**": all},
            "groups": {"web": {"users": ["alice", "bob"]}, "*": {"users": ["root"]}},
        });
        settings
            .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
            .set("/http/accessControl", rules)
            .set("/extensions", json!({"search": {}, "ui": {}}))
            .shared()
    },
    |registry| async move {
        let client = registry.gateways().remove(0);
        let private = Image::small(1);
        push(&client, "alice", "home/alice/app", "v1", &private).await;
        push(&client, "alice", "teams/web/app", "v1", &Image::small(2)).await;
        push(&client, "bob", "home/bob/app", "v1", &Image::small(3)).await;
        for (user, own) in [
            ("alice", &["home/alice/app", "teams/web/app"][..]),
            ("bob", &["home/bob/app", "teams/web/app"]),
            ("root", &[]),
        ] {
            let catalog = client.get("/v2/_catalog").basic(user, "secret").await.expect(200);
            assert_eq!(catalog.list("repositories"), own, "{user}");
            wait::until("search has them", async || searched(&client, user).await == own).await;
            for name in ["home/alice/app", "home/bob/app", "teams/web/app"] {
                let pull = client.get_manifest(name, "v1").basic(user, "secret").await;
                let page = client.get(&format!("/image/{name}")).basic(user, "secret").await;
                let expected = if own.contains(&name) { (200, 200) } else { (403, 404) };
                assert_eq!((pull.status.as_u16(), page.status.as_u16()), expected, "{user} {name}");
            }
        }
        // A mount that is refused opens an upload.
        let layer = digest_of(&private.layers[0]);
        for (user, from, status) in [
            ("bob", "&from=home/alice/app", 202),
            ("bob", "", 202),
            ("alice", "&from=home/alice/app", 201),
        ] {
            let path = format!("/v2/home/{user}/copy/blobs/uploads/?mount={layer}{from}");
            client.post(&path).basic(user, "secret").await.expect(status);
        }
        let create = client.post("/zot/auth/apikey").basic("bob", "secret");
        let created = create.body(r#"{"scopes": ["home/**"]}"#).await.expect(201).json();
        let key = created["apiKey"].as_str().unwrap();
        let catalog = client.get("/v2/_catalog").basic("bob", key).await.expect(200);
        assert_eq!(catalog.list("repositories"), ["home/bob/app"]);
    }
);

#[tokio::test]
async fn anonymous_clients_pull_but_cannot_enumerate() {
    let rules = json!({
        "repositories": {
            "public/**": {"anonymousPolicy": ["read"], "defaultPolicy": ["read", "create"]},
            "${username}/**": {"defaultPolicy": ["read", "create"]},
        },
        "disableAnonymousCatalog": true,
    });
    let sandbox = Sandbox::builder()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/externalUrl", "http://127.0.0.1")
        .set("/http/accessControl", rules)
        .set("/extensions", json!({"search": {}, "ui": {}}))
        .start()
        .await;
    let client = sandbox.client();
    let base = Image::small(1);
    let derived = Image::with_layers(2, vec![base.layers[0].clone(), b"more".to_vec()]);
    push(&client, "alice", "public/base", "v1", &base).await;
    push(&client, "alice", "public/unlisted", "v1", &derived).await;
    push(&client, "alice", "alice/app", "v1", &Image::small(3)).await;
    let page = "/image/public%2Fbase/tag/v1";
    wait::until("users see the derived image", async || {
        client.get(page).basic("bob", "secret").await.text().contains("unlisted")
    })
    .await;

    client.get_manifest("public/base", "v1").await.expect(200);
    client.get("/v2/public/base/tags/list").await.expect(200);
    client.get("/image/public%2Fbase").await.expect(200);
    assert!(!client.get(page).await.expect(200).text().contains("unlisted"));
    client.get("/v2/_catalog").await.expect_error(401, "UNAUTHORIZED");
    client.post(SEARCH).body(REPOSITORIES).await.expect_error(401, "UNAUTHORIZED");
    for list in ["/home", "/explore?search=public"] {
        let login = client.get(list).await.expect(303).header("location").to_owned();
        assert!(!client.get(&login).await.expect(200).text().contains("without a login"));
    }

    let bearer = |token: Value| format!("Bearer {}", token["token"].as_str().unwrap());
    let token = || client.get("/zot/auth/token?scope=registry:catalog:*");
    let anonymous = bearer(token().await.expect(200).json());
    client.get("/v2/_catalog").header("authorization", &anonymous).await.expect(401);
    for (user, count) in [("alice", 3), ("bob", 2)] {
        let of_user = bearer(token().basic(user, "secret").await.expect(200).json());
        let catalog = client.get("/v2/_catalog").header("authorization", &of_user).await;
        assert_eq!(catalog.expect(200).list("repositories").len(), count, "{user}");
    }
}
