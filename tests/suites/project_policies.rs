//! The immutable tags, retention policies, quotas and image audit log of projects, as nodes apply them.

use serde_json::{Value, json};
use zot_tests::{
    Client, Image, PASSWORDS, content, digest_of, in_both_shapes, in_each_shape, shapes::Settings,
    shapes::Shape, wait,
};

const PROJECT: &str = "/zot/api/v1/projects/team";

fn settings(settings: Settings) -> Settings {
    let all = json!(["read", "create", "update", "delete"]);
    let access = json!({
        "adminPolicy": {"users": ["root"], "actions": all},
        "repositories": {"team/**": {"anonymousPolicy": all}},
    });
    let keep = json!([{"patterns": ["^(v|build-)"]}]);
    let policies = json!([{"repositories": ["team/web"], "keepTags": keep}]);
    settings
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/accessControl", access)
        .set(
            "/projects",
            json!({"enable": true, "defaultQuota": "1GB", "limits": {"minRetention": "1h"}}),
        )
        .set("/storage/gc", true)
        .set("/storage/gcInterval", "1s")
        .set("/storage/retention", json!({"policies": policies, "holdFor": "0s"}))
        .shared()
}

/// Changes keys of the project as a user.
async fn change(client: &Client, user: &str, keys: Value) {
    let read = client.get(PROJECT).basic(user, "secret").await.expect(200);
    let request =
        client.patch(PROJECT).basic(user, "secret").header("if-match", read.header("etag"));
    request.header("content-type", "application/json").body(keys.to_string()).await.expect(200);
}

/// Returns the preview for `team/web`, and the tags that it removes.
async fn preview(client: &Client, body: &Value) -> (Value, Vec<Value>) {
    let request = client.post(&format!("{PROJECT}/retention/preview")).basic("alice", "secret");
    let request = request.header("content-type", "application/json").body(body.to_string());
    let preview = request.await.expect(200).json()["repositories"][0].take();
    let tags = preview["removals"].as_array().unwrap().iter().map(|it| it["tag"].clone()).collect();
    (preview, tags)
}

in_both_shapes!(
    shared: an_owner_sets_policies_within_the_limits_of_the_file,
    settings,
    |registry| async move {
        let (client, images) = (registry.client(), [1, 2, 3].map(Image::small));
        for (tag, image) in ["v1", "build-1", "build-2"].into_iter().zip(&images) {
            client.push_image("team/web", tag, image).await;
        }
        let project = json!({"name": "team", "members": [{"user": "alice", "role": "owner"}]});
        let create = client.post("/zot/api/v1/projects?adopt=true").basic("root", "secret");
        create
            .header("content-type", "application/json")
            .body(project.to_string())
            .await
            .expect(201);

        // The rule holds at once, also for administrators.
        change(
            &client,
            "alice",
            json!({"immutableTags": [{"repositories": ["web"], "tags": ["v*"]}]}),
        )
        .await;
        let moving =
            client.put_manifest("team/web", "v1", &images[1].manifest).basic("root", "secret");
        assert!(
            moving.await.expect_error(403, "DENIED").text().contains("team/web:v1 is immutable")
        );

        let proposed =
            json!({"retention": [{"keepTags": [{"patterns": ["^build-2$", "^other$"]}]}]});
        assert_eq!(preview(&client, &proposed).await.1, [""; 0], "all tags are too young");
        registry.reconfigure(&[("/projects/limits/minRetention", json!("0s"))], &[]).await;
        wait::until("the limit is gone", async || {
            preview(&client, &proposed).await.1 == ["build-1"]
        })
        .await;
        let (stored, _) = preview(&client, &json!({})).await;
        assert_eq!(
            (&stored["keptTags"], &stored["projectRules"]),
            (&json!(3), &json!([])),
            "{stored}"
        );

        // The project's policy does not keep what that of the file removes.
        change(&client, "alice", proposed).await;
        client.push_image("team/web", "other", &images[0]).await;
        wait::until("retention has run", async || {
            client.tags("team/web").await == ["build-2", "v1"]
        })
        .await;

        let blobs: std::collections::BTreeSet<&[u8]> =
            images.iter().flat_map(Image::blobs).collect();
        let used: usize = blobs.iter().map(|blob| blob.len()).sum();
        let manifests: usize = images.iter().map(|image| image.manifest.bytes.len()).sum();
        let expected = json!({"kind": "project", "name": "team", "usedBytes": used, "limitBytes": 1_000_000_000,
            "manifestBytes": manifests, "manifestLimitBytes": 1_000_000_000});
        wait::until("the usage is counted", async || {
            let usage = client.get(&format!("{PROJECT}/usage")).basic("alice", "secret").await;
            usage.expect(200).json()["quotas"] == json!([expected])
        })
        .await;
        change(&client, "root", json!({"quota": used})).await;
        let mut seed = 0;
        wait::until("the new quota is full", async || {
            seed += 1;
            let (upload, bytes) =
                (client.start_upload("team/new").await, content::bytes(seed, 100));
            let pushed = client.finish_upload(&upload, &digest_of(&bytes), &bytes).await;
            pushed.text().contains("no room in the quota of project team")
        })
        .await;
    }
);

/// Reads the audit log of the project as a user, two entries at a time.
async fn audit_log(client: &Client, user: &str, filter: &str) -> Vec<String> {
    let (mut lines, mut cursor) = (Vec::new(), String::new());
    loop {
        let request = client.get(&format!("{PROJECT}/audit?limit=2{filter}{cursor}"));
        let page = request.basic(user, "secret").await.expect(200).json();
        for entry in page["entries"].as_array().unwrap() {
            let fields = ["actor", "action", "target", "detail"];
            lines.push(fields.map(|key| entry[key].as_str().unwrap()).join(" "));
        }
        let Some(next) = page["next"].as_str() else { return lines };
        cursor = format!("&cursor={next}");
    }
}

async fn pushes_and_deletions(shape: Shape) {
    let admins = json!({"users": ["root"], "actions": ["read", "create", "update", "delete"]});
    let roles = json!([{"name": "log-reader", "actions": ["viewAuditLog"]}]);
    let settings = Settings::default()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/accessControl", json!({"adminPolicy": admins}))
        .set("/projects", json!({"enable": true, "roles": roles}));
    let registry = shape.start(settings).await;
    let client = registry.client();
    let members =
        json!([{"user": "alice", "role": "owner"}, {"user": "bob", "role": "log-reader"}]);
    let create = client.post("/zot/api/v1/projects").basic("root", "secret");
    let project = json!({"name": "team", "members": members}).to_string();
    create.header("content-type", "application/json").body(project).await.expect(201);
    let settings_before = audit_log(&client, "alice", "").await;

    let index = zot_tests::Manifest::index(&[]);
    let (digest, mut expected) = (index.digest(), Vec::new());
    // In a cluster, these are on different nodes.
    for name in ["team/a", "team/b", "team/c", "team/d", "other"] {
        client.put_manifest(name, "v1", &index).basic("root", "secret").await.expect(201);
        expected.push(format!("root image.push {name}:v1 {digest}"));
    }
    expected.pop();
    for (name, separator, reference) in [("team/a", ':', "v1"), ("team/b", '@', digest.as_str())] {
        let path = format!("/v2/{name}/manifests/{reference}");
        client.delete(&path).basic("alice", "secret").await.expect(202);
        expected.push(format!("alice image.delete {name}{separator}{reference} {digest}"));
    }
    expected.reverse();
    assert_eq!(audit_log(&client, "alice", "&action=image").await, expected);
    assert_eq!(audit_log(&client, "alice", "&action=image.delete").await, expected[..2]);
    assert_eq!(audit_log(&client, "bob", "&action=image").await, [""; 0], "he cannot pull");
    assert_eq!(audit_log(&client, "bob", "").await, settings_before);
}

in_each_shape!(the_audit_log_has_pushes_and_deletions, pushes_and_deletions);
