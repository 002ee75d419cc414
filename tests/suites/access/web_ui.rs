//! Conditions and API key scopes in the web UI.

use serde_json::json;
use zot_tests::{Image, Manifest, PASSWORDS, Sandbox, content::descriptor, in_both_shapes, wait};

use super::namespaces::push;

const README: &str = "for internal eyes";

/// A README that is attached to an image.
fn readme(subject: &Image) -> Image {
    let mut layer = descriptor("text/markdown", README.as_bytes());
    layer["annotations"] = json!({"org.opencontainers.image.title": "README.md"});
    let manifest = Manifest::new(&json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "artifactType": "text/markdown",
        "config": descriptor("application/vnd.oci.empty.v1+json", b"{}"),
        "layers": [layer],
        "subject": subject.manifest.descriptor(),
    }));
    Image { manifest, config: b"{}".to_vec(), layers: vec![README.into()] }
}

#[tokio::test]
async fn pages_show_no_content_that_the_client_cannot_pull() {
    // Repositories, alice's condition in each, and the status of the image's page for her.
    let cases = [
        ("network", "req.client.ip.startsWith('10.')", 404),
        ("no-blobs", "req.referenceType != ''", 404),
        ("no-tag", "req.tag != 'v1'", 404),
        ("no-digests", "req.referenceType != 'digest'", 200),
    ];
    let repositories = cases.map(|(name, expression, _)| {
        let conditions = json!([{"expression": expression}]);
        let alice = json!({"users": ["alice"], "actions": ["read"], "conditions": conditions});
        let bob = json!({"users": ["bob"], "actions": ["read", "create"]});
        (name.to_owned(), json!({"policies": [alice, bob]}))
    });
    let sandbox = Sandbox::builder()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
        .set("/http/accessControl/repositories", serde_json::Map::from_iter(repositories))
        .set("/extensions", json!({"search": {}, "ui": {}}))
        .start()
        .await;
    let client = sandbox.client();
    let create = client.post("/zot/auth/apikey").basic("bob", "secret");
    let key = create.body(r#"{"scopes": ["elsewhere"]}"#).await.expect(201).json();
    let key = key["apiKey"].as_str().unwrap();
    let image = Image::small(1);
    let readme = readme(&image);
    for (name, _, status) in cases {
        push(&client, "bob", name, "v1", &image).await;
        push(&client, "bob", name, &readme.digest(), &readme).await;
        let of_image = format!("/image/{name}/tag/v1");
        let attached = format!("{of_image}?attached={}", readme.digest());
        for page in [format!("/image/{name}"), format!("{attached}&file=0"), attached] {
            let shows = async |user, password| {
                client.get(&page).basic(user, password).await.text().contains(README)
            };
            wait::until("bob sees the README", async || shows("bob", "secret").await).await;
            assert!(!shows("alice", "secret").await && !shows("bob", key).await, "{page}");
        }
        let page = client.get(&format!("/image/{name}")).basic("bob", "secret").await.text();
        assert!(page.find(README).unwrap() < page.find("id=\"tags\"").unwrap(), "{page}");
        client.get(&of_image).basic("alice", "secret").await.expect(status);
        client.get(&of_image).basic("bob", key).await.expect(404);
    }
}

in_both_shapes!(
    shared: a_blocked_image_says_so_and_its_deletion_is_undone_without_a_pull,
    |settings| {
        let users =
            json!({"users": ["alice", "bob"], "actions": ["read", "create", "update", "delete"]});
        settings
            .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
            .set(
                "/http/accessControl/repositories",
                json!({"**": {"policies": [users], "requireSignature": true}}),
            )
            .set(
                "/extensions",
                json!({"search": {}, "ui": {}, "trust": {"enable": true, "cosign": true}}),
            )
            .shared()
    },
    |registry| async move {
        let (client, image) = (registry.client(), Image::small(1));
        let page = async |path: &str| client.get(path).basic("bob", "secret").await.text();
        push(&client, "alice", "team/api", "v1", &image).await;
        let star = "/v2/_zot/ext/userprefs?action=toggleStar&repo=team/api";
        client.put(star).basic("bob", "secret").await.expect(200);
        for path in ["/image/team/api", "/image/team/api?search=other", "/image/team/api/tag/v1"] {
            wait::until(path, async || page(path).await.contains("Pulls of v1 are blocked")).await;
        }
        let search = format!("/explore?search=api@{}", image.digest());
        wait::until("it is found", async || page(&search).await.contains("blocked</span>")).await;

        client.delete("/v2/team/api/manifests/v1").basic("bob", "secret").await.expect(202);
        let is_listed = async || page("/image/team/api").await.contains("Untagged images");
        wait::until("the image is listed without a tag", is_listed).await;
        let restore = |tag: &str| {
            let path = format!("/v2/team/api/_zot/restored/{tag}?digest={}", image.digest());
            client.put(&path).basic("bob", "secret")
        };
        restore("never").await.expect(404);
        restore("v1").await.expect(204);
        // The next request may go to a gateway whose index does not have the tag again yet.
        let mut shown = String::new();
        wait::until("the tag is back", async || {
            shown = page("/image/team/api").await;
            !shown.contains("Untagged images")
        })
        .await;
        assert!(shown.contains(" by alice") && shown.contains("0 pulls"), "{shown}");
        assert!(!shown.contains(" by bob") && !shown.contains("Tag history"), "{shown}");
    }
);

#[tokio::test]
async fn an_api_key_does_not_open_the_account_page() {
    let sandbox = Sandbox::builder()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
        .set("/http/accessControl", json!({"groups": {"<ops>": {"users": ["bob"]}}}))
        .set("/extensions", json!({"search": {}, "ui": {}}))
        .start()
        .await;
    let client = sandbox.client();
    for scopes in [json!([]), json!(["app:read"])] {
        let create = client.post("/zot/auth/apikey").basic("bob", "secret");
        let body = json!({"label": "deployments", "scopes": scopes}).to_string();
        let created = create.body(body).await.expect(201).json();
        for path in ["/user", "/user/apikey"] {
            let page = client.get(path).basic("bob", "secret").await.expect(200).text();
            assert!(page.contains("deployments") && page.contains("&lt;ops&gt;"), "{page}");
            let with_key = client.get(path).basic("bob", created["apiKey"].as_str().unwrap()).await;
            assert!(!with_key.expect(403).text().contains("deployments"));
        }
    }
    assert_eq!(client.get("/user").await.expect(303).header("location"), "/login?back=%2Fuser");
}
