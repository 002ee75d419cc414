//! Cached images that only clients with access to their upstream may read (`clientCredentials`).

use std::{
    fs,
    io::{BufReader, Write as _},
    net::TcpListener,
    sync::{Arc, Mutex},
    thread,
};

use serde_json::{Value, json};
use zot_services::{
    request::read_head,
    token_service::{READER, TokenService},
};
use zot_tests::{
    Client, Image, PASSWORDS, Sandbox, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

/// A password file with carol, whose password is `pw-alice`.
const CAROL: &str = "carol:$2y$04$4QX9o67odHjqIMEQDgiXM.9tgvuk5ZVS/m.qkaBHMQlF3jdl.4e5.\n";

/// Starts an upstream with `team/app:v1`, which only alice may read.
pub(super) async fn upstream(image: &Image) -> Sandbox {
    let alice = json!([{"users": ["alice"], "actions": ["read"]}]);
    let rules = json!({"repositories": {"**": {"anonymousPolicy": ["create"], "policies": alice}}});
    let builder = Sandbox::builder().set("/http/auth/htpasswd/path", PASSWORDS);
    let upstream = builder.set("/http/accessControl", rules).start().await;
    upstream.client().push_image("team/app", "v1", image).await;
    upstream
}

pub(super) fn sync(upstream: &Sandbox, cached_for: &str) -> Value {
    json!({"registries": [{
        "urls": [upstream.url()], "onDemand": true, "content": [{"prefix": "team/**"}],
        "clientCredentials": true, "clientCredentialsCache": cached_for,
    }]})
}

/// The number of requests to the upstream whose log line has this text.
fn requests(upstream: &Sandbox, text: &str) -> usize {
    let lines = upstream.logs().with_message("HTTP API");
    lines.iter().filter(|line| line.to_string().contains(text)).count()
}

pub(super) async fn search(client: &Client) -> String {
    let query = json!({"query": "{GlobalSearch(query: \":v1\") {Images {RepoName}}}"});
    client.post("/v2/_zot/ext/search").body(query.to_string()).await.expect(200).text()
}

async fn guards_everything(shape: Shape) {
    let image = Image::small(1);
    let mut upstream = upstream(&image).await;
    let settings = Settings::default()
        .set("/extensions/sync", sync(&upstream, "1s"))
        .set("/extensions/search", json!({"enable": true}))
        .set("/extensions/ui", json!({"enable": true}));
    let cache = shape.start(settings).await;
    let (client, layer) = (cache.client(), digest_of(&image.layers[0]));
    let paths = [
        "manifests/v1".to_owned(),
        format!("manifests/{}", image.digest()),
        format!("blobs/{layer}"),
        format!("referrers/{}", image.digest()),
        "tags/list".to_owned(),
    ]
    .map(|path| format!("/v2/team/app/{path}"));
    client.get(&paths[0]).basic("alice", "secret").await.expect(200);
    wait::until("the image is stored", async || cache.logs().contains("from an upstream")).await;
    client.push_image("own", "v1", &Image::small(2)).await;
    for path in &paths {
        let served = client.get(path).basic("alice", "secret").await.expect(200);
        assert!(served.all("cache-control").iter().all(|value| !value.contains("public")));
        let challenged = client.get(path).await.expect(401);
        assert!(challenged.header("www-authenticate").starts_with("Basic "));
        client.head(path).basic("bob", "secret").await.expect(401);
        client.get(path).basic("alice", "wrong").await.expect(401);
    }
    client.get_manifest("team/app", "v2").basic("alice", "secret").await.expect(404);
    let for_another = format!("{}?ns=other.example", paths[0]);
    client.get(&for_another).basic("alice", "secret").await.expect(401);

    for from in ["&from=team/app", ""] {
        client.post(&format!("/v2/own/blobs/uploads/?mount={layer}{from}")).await.expect(202);
    }
    let push = client.post("/v2/team/app/blobs/uploads/").await.expect(401);
    assert!(push.text().contains("push to the upstream"));
    assert_eq!(client.catalog().await, ["own"]);
    for gateway in cache.gateways() {
        wait::until("the search is current", async || search(&gateway).await.contains("own")).await;
        assert!(!search(&gateway).await.contains("team"));
        gateway.get("/image/own").await.expect(200);
        gateway.get("/image/team%2Fapp").await.expect(404);
        assert!(!gateway.get("/explore").await.expect(200).text().contains("team/app"));
    }

    upstream.kill9();
    for gateway in cache.gateways() {
        wait::until("the check fails closed", async || {
            gateway.get(&paths[2]).basic("alice", "secret").await.status == 503
        })
        .await;
    }
}

in_each_shape!(the_upstream_decides_about_every_way_to_a_cached_image, guards_everything);

async fn refuses_to_expose(shape: Shape) {
    const SYNC: &str = "/extensions/sync";
    let image = Image::small(1);
    let upstream = upstream(&image).await;
    let (private, none) = (sync(&upstream, "1h"), json!({"enable": false}));
    let mut moved = private.clone();
    moved["registries"][0]["content"][0]["destination"] = "/moved".into();
    let mut cache = shape.start(Settings::default().set(SYNC, private.clone())).await;
    cache.client().get_manifest("team/app", "v1").basic("alice", "secret").await.expect(200);
    wait::until("the image is stored", async || cache.logs().contains("from an upstream")).await;

    let reason = "cached private images would become readable";
    cache.expect_refused_restart(&[(SYNC, moved)], reason).await;
    wait::until_logged(reason, || cache.logs()).await;
    wait::until_logged("`team/app` from 127.0.0.1", || cache.logs()).await;
    cache.restart(&[(SYNC, private.clone())]).await;
    let manifest = format!("/v2/team/app/manifests/{}", image.digest());
    cache.client().get(&manifest).await.expect(401);
    cache.client().delete(&manifest).await.expect(202);
    // The layers are still there.
    cache.expect_refused_restart(&[(SYNC, none.clone())], reason).await;
    cache.restart(&[(SYNC, private)]).await;
    for blob in image.blobs() {
        cache.client().delete(&format!("/v2/team/app/blobs/{}", digest_of(blob))).await.expect(202);
    }

    cache.restart(&[(SYNC, none)]).await;
    cache.client().get(&manifest).await.expect(404);
    cache.client().get_blob("team/app", &digest_of(&image.layers[0])).await.expect(404);
    cache.client().push_image("team/app", "own", &Image::small(2)).await;
    cache.restart(&[]).await;
    cache.client().get_manifest("team/app", "own").await.expect(200);
}

in_each_shape!(an_entry_can_be_removed_only_after_its_cached_images, refuses_to_expose);

#[tokio::test]
async fn a_permission_is_cached_and_local_passwords_stay_here() {
    let image = Image::small(1);
    let mut upstream = upstream(&image).await;
    let builder = Sandbox::builder();
    let users = builder.directory().join("htpasswd");
    fs::write(&users, CAROL).unwrap();
    let rules =
        json!({"repositories": {"**": {"anonymousPolicy": ["read"], "defaultPolicy": ["read"]}}});
    let cache = builder
        .set("/http/auth/htpasswd/path", json!(users))
        .set("/http/accessControl", rules)
        .set("/extensions/sync", sync(&upstream, "1h"))
        .start()
        .await;
    let (client, layer) = (cache.client(), digest_of(&image.layers[0]));
    let refusal = client.get_manifest("team/app", "v1").basic("carol", "pw-alice").await;
    assert!(refusal.expect(403).text().contains("anonymously"));
    wait::until("the check is logged", async || requests(&upstream, "HEAD") > 0).await;
    assert_eq!(requests(&upstream, "uthorization"), 0);
    client.get_manifest("team/app", "v1").basic("alice", "secret").await.expect(200);
    wait::until("a password is logged", async || requests(&upstream, "uthorization") > 0).await;
    wait::until("the image is stored", async || cache.logs().text().contains("from an upstream"))
        .await;
    client.get_manifest("public", "v1").basic("alice", "secret").await.expect(404);

    let mut config: Value =
        serde_json::from_slice(&fs::read(cache.config_file()).unwrap()).unwrap();
    config["extensions"]["sync"]["registries"][0]["content"][0]["destination"] = "/moved".into();
    fs::write(cache.config_file(), config.to_string()).unwrap();
    wait::until("the change is applied", async || {
        let logs = cache.logs();
        logs.text().contains("stay private, and nodes refuse")
            && logs.text().contains("applied the new authentication")
    })
    .await;
    assert_ne!(client.get_blob("team/app", &layer).await.status, 200);
    assert!(client.catalog().await.is_empty());

    upstream.kill9();
    client.get_blob("team/app", &layer).basic("alice", "secret").await.expect(200);
    client.get_blob("team/app", &layer).basic("bob", "secret").await.expect(503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_share_no_tokens_of_the_upstream() {
    let (service, image) = (TokenService::start(), Image::small(1));
    let mut upstream = Sandbox::start().await;
    upstream.client().push_image("team/app", "v1", &image).await;
    upstream.set("/http/auth/bearer", service.section());
    upstream.restart().await;
    let cache = Sandbox::builder().set("/extensions/sync", sync(&upstream, "0s")).start().await;
    let client = cache.client();
    for _ in 0..2 {
        client.get_manifest("team/app", "v1").basic(READER.0, READER.1).await.expect(200);
        client.get_manifest("team/app", "v1").basic(READER.0, "wrong").await.expect(401);
        client.get_manifest("team/app", "v1").await.expect(401);
    }
}

/// Starts an upstream that serves `image` under every tag, with manifests as `text/plain`. It limits
/// alice's requests for the tag `limited`. Returns its URL, and the requests that it has limited.
fn limiting_upstream(image: Image) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let limited = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&limited);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(stream);
            let Some((request, headers)) = read_head(&mut reader) else { continue };
            let blob = image.blobs().find(|blob| request.contains(&digest_of(blob)));
            let (status, body) = match headers.get("authorization") {
                None => ("401 Unauthorized\r\nwww-authenticate: Basic realm=\"x\"", &[][..]),
                // `alice:` in base64.
                Some(login) if login.contains("YWxpY2U6") && request.contains("/limited") => {
                    seen.lock().unwrap().push(request.clone());
                    ("429 Too Many Requests\r\nretry-after: 600", &[][..])
                }
                Some(_) => (
                    "200 OK\r\ncontent-type: text/plain",
                    blob.unwrap_or(&image.manifest.bytes[..]),
                ),
            };
            let length = body.len();
            let head = format!(
                "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
            );
            let body = if request.starts_with("HEAD") { &[][..] } else { body };
            reader.into_inner().write_all(&[head.as_bytes(), body].concat()).ok();
        }
    });
    (url, limited)
}

#[tokio::test]
async fn a_rate_limit_holds_up_only_its_client_and_plain_text_manifests_are_stored() {
    let (url, limited) = limiting_upstream(Image::small(1));
    let entry = json!({"urls": [url], "onDemand": true, "clientCredentials": true});
    let cache =
        Sandbox::builder().set("/extensions/sync", json!({"registries": [entry]})).start().await;
    let client = cache.client();
    let pulled = client.get_manifest("app", "v1").basic("alice", "a").await.expect(200);
    assert_eq!(pulled.header("content-type"), zot_tests::content::media_type::MANIFEST);
    wait::until("the image is stored", async || cache.logs().text().contains("from an upstream"))
        .await;
    client.get_manifest("app", "limited").basic("alice", "a").await.expect(503);
    client.get_manifest("app", "v2").basic("bob", "b").await.expect(200);
    limited.lock().unwrap().clear();
    for _ in 0..3 {
        let refusal = client.get_manifest("other", "limited").basic("alice", "a").await.expect(503);
        assert_eq!(refusal.header("retry-after"), "600");
    }
    assert_eq!(limited.lock().unwrap().len(), 1, "one HEAD, and no GET");
}
