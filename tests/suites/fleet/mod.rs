//! The pull-through cache as a fleet of machines uses it, day after day and during outages.

mod cooldown;
mod reload;
mod usage;

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};
use zot_services::{Fault, Proxy};
use zot_tests::{
    Client, Image, PASSWORDS, Registry, Sandbox, content, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

const APP: &str = "there/app";
const CONTAINERD: &str = "containerd/v2.1.4";

/// Returns an entry of `registries` for the repositories below `there`, with `more` keys.
fn upstream(url: &str, more: Value) -> Value {
    let content = json!([{"prefix": "**", "destination": "there"}]);
    let mut entry =
        json!({"urls": [url], "onDemand": true, "retryDelay": "100ms", "content": content});
    entry.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    entry
}

/// Returns the settings of a cache with a web UI, whose administrator is alice.
fn cache(entries: &[Value]) -> Settings {
    let rules = json!({
        "repositories": {"**": {"anonymousPolicy": ["read"]}},
        "metrics": {"users": ["alice"]},
        "adminPolicy": {"users": ["alice"], "actions": ["read", "create", "update", "delete"]},
    });
    Settings::default()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/accessControl", rules)
        .set(
            "/extensions",
            json!({"sync": {"registries": entries}, "search": {}, "ui": {}, "metrics": {}}),
        )
}

/// Starts an upstream, and a proxy in front of it that can cut the connection.
async fn upstream_behind_proxy() -> (Sandbox, Proxy, String) {
    let there = Sandbox::start().await;
    let way = Proxy::start(there.address().port()).await;
    let url = format!("http://127.0.0.1:{}", way.port());
    (there, way, url)
}

async fn operations_page(client: &Client) -> String {
    client.get("/operations").basic("alice", "secret").await.expect(200).text()
}

/// Waits until the operations page has `text`, and returns the page. It leaves out what a node does
/// not report in time.
async fn shown_to_administrators(client: &Client, text: &str) -> String {
    let mut page = String::new();
    let is_shown = wait::within(wait::PATIENCE, async || {
        page = operations_page(client).await;
        page.contains(text)
    });
    assert!(is_shown.await, "`{text}` in {page}");
    page
}

async fn pull(client: &Client, repository: &str, reference: &str, image: &Image) {
    assert!(
        client.get_manifest(repository, reference).await.expect(200).body == image.manifest.bytes
    );
    for blob in image.blobs() {
        assert!(client.get_blob(repository, &digest_of(blob)).await.expect(200).body == blob);
    }
}

async fn stored(registry: &Registry, repository: &str, image: &Image) {
    let copied = format!("copied {} of {repository} from an upstream", image.digest());
    wait::until("the image is stored", async || registry.logs().contains(&copied)).await;
}

/// Lists the first two tags until the upstream is quick, and returns the link to the rest.
///
/// An upstream counts as away after 3 s. After a list that took more than 2.5 s, it counts as slow
/// instead, and the cache serves that list.
async fn first_page_of_quick_upstream(client: &Client) -> String {
    let (begun, mut quick, mut link) = (Instant::now(), 0, String::new());
    wait::until("the upstream lists its tags quickly", async || {
        let asked = Instant::now();
        let first = client.get(&format!("/v2/{APP}/tags/list?n=2")).await.expect(200);
        let is_merged = first.list("tags") == ["1.0.0", "1.1.0"];
        assert!(is_merged || begun.elapsed() >= Duration::from_secs(3), "{}", first.text());
        link = first.header("link").to_owned();
        // The first quick response may be the end of a slow list.
        quick = if is_merged && asked.elapsed() < Duration::from_secs(2) { quick + 1 } else { 0 };
        quick == 2
    })
    .await;
    link.split(['<', '>']).nth(1).unwrap().to_owned()
}

async fn tag_lists_have_the_upstream_s_tags_unless_it_is_away(shape: Shape) {
    let (there, way, url) = upstream_behind_proxy().await;
    let registry =
        shape.start(cache(&[upstream(&url, json!({"tagListCheckInterval": "0s"}))])).await;
    let (client, image) = (registry.client(), Image::small(1));
    for tag in ["1.1.0", "1.0.0", "2.0.0"] {
        there.client().push_image("app", tag, &image).await;
    }
    assert_eq!(client.tags(APP).await, ["1.0.0", "1.1.0", "2.0.0"]);
    client.get("/v2/there/other/tags/list").await.expect_error(404, "NAME_UNKNOWN");
    pull(&client, APP, "1.0.0", &image).await;
    stored(&registry, APP, &image).await;
    client.put_manifest(APP, "1.5-own", &image.manifest).basic("alice", "secret").await.expect(201);
    let next = first_page_of_quick_upstream(&client).await;

    way.set(Fault::Hang);
    assert_eq!(client.tags(APP).await, ["1.0.0", "1.5-own"], "a silent upstream is away too");
    way.set(Fault::Cut);
    let rest = client.get(&next).await.expect(200);
    assert_eq!(rest.list("tags"), ["1.5-own", "2.0.0"], "a list that has begun is not cut short");
    assert!(!rest.headers.contains_key("link"));
    assert_eq!(client.tags(APP).await, ["1.0.0", "1.5-own"]);
    registry.gateways()[0].get("/v2/there/other/tags/list").await.expect_error(503, "UNAVAILABLE");
}
in_each_shape!(tag_lists, tag_lists_have_the_upstream_s_tags_unless_it_is_away);

async fn administrators_see_what_the_cache_saves_and_which_tags_only_it_has(shape: Shape) {
    let there = Sandbox::start().await;
    let registry = shape.start(cache(&[upstream(&there.url(), json!({}))])).await;
    let (client, image) =
        (registry.client(), Image::with_layers(1, vec![content::bytes(1, 500_000)]));
    there.client().push_image("app", "v1", &image).await;
    for _ in 0..4 {
        pull(&client, APP, "v1", &image).await;
        stored(&registry, APP, &image).await;
    }
    let page = shown_to_administrators(&client, "(75 %)").await;
    assert!(page.contains("Cache savings"), "{page}");
    assert!(!page.contains("Tags deleted upstream"));
    if shape == Shape::AllInOne {
        let metrics = client.get("/metrics").basic("alice", "secret").await.expect(200).text();
        let size = image.manifest.bytes.len() + image.blobs().map(<[u8]>::len).sum::<usize>();
        for (name, value) in [("bytes", size), ("served_bytes", 4 * size), ("served_requests", 12)]
        {
            let line =
                format!("zot_upstream_{name}_total{{registry=\"{}\"}} {value}\n", there.address());
            assert!(metrics.contains(&line), "{line} in {metrics}");
        }
    }

    there.client().delete("/v2/app/manifests/v1").await.expect(202);
    let warning = async || {
        let served = client.get_manifest(APP, "v1").await.expect(200);
        assert!(
            served.body == image.manifest.bytes && served.headers.contains_key("last-modified")
        );
        served.all("warning").concat()
    };
    wait::until("clients are warned", async || {
        warning().await.contains("there/app:v1 was deleted at")
    })
    .await;
    shown_to_administrators(&client, "<code>there/app:v1</code>").await;
    if shape == Shape::AllInOne {
        let status = registry.run("sync status", &[]).stdout;
        assert!(status.contains("DELETED UPSTREAM, STILL SERVED\nthere/app:v1\n"), "{status}");
    }
    there.client().push_image("app", "v1", &image).await;
    wait::until("the warning ends", async || warning().await.is_empty()).await;
    assert!(!operations_page(&client).await.contains("Tags deleted upstream"));
}
in_each_shape!(savings, administrators_see_what_the_cache_saves_and_which_tags_only_it_has);

async fn scheduled_sync_keeps_to_its_bandwidth_and_clients_do_not(shape: Shape) {
    let there = Sandbox::start().await;
    // At the limit, it would take longer than any test waits.
    let image = Image::with_layers(1, vec![content::bytes(1, 12_000_000)]);
    there.client().push_image("app", "v1", &image).await;
    let limited = json!({"pollInterval": "1h", "syncBytesPerSec": "100KB"});
    let registry = shape.start(cache(&[upstream(&there.url(), limited)])).await;
    let (client, layer) = (registry.client(), digest_of(&image.layers[0]));
    let has_fetched = async |sizes: &[&str]| {
        let page = operations_page(&client).await;
        let table = page.split("Cache savings").nth(1).unwrap_or_default();
        sizes.iter().any(|size| table.contains(size))
    };
    // A cluster may begin after half a minute. The upstream's log is cheaper to poll than the page.
    wait::until_logged("/v2/app/manifests/", || there.logs()).await;
    wait::until("the layer is on its way", async || has_fetched(&[" kB<", " MB<"]).await).await;
    assert!(!has_fetched(&[">12.0 MB<"]).await && client.catalog().await.is_empty());
    let is_whole = async {
        assert!(client.get_blob(APP, &layer).await.expect(200).body == image.layers[0]);
    };
    tokio::time::timeout(wait::PATIENCE, is_whole).await.unwrap();
    let is_download =
        |line: &&Value| line["method"] == "GET" && line["path"].as_str().unwrap().ends_with(&layer);
    let downloads = || there.logs().with_message("HTTP API").iter().filter(is_download).count();
    wait::until("the download is logged", async || downloads() > 0).await;
    assert_eq!(downloads(), 1, "the client has taken over the download");
}
in_each_shape!(bandwidth, scheduled_sync_keeps_to_its_bandwidth_and_clients_do_not);

#[tokio::test]
async fn a_manifest_that_is_served_as_plain_text_is_stored() {
    let (listener, image) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Image::small(1));
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (manifest, blobs): (_, Vec<_>) =
        (image.manifest.bytes.clone(), image.blobs().map(<[u8]>::to_vec).collect());
    let serving = tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            let mut head = [0; 4096];
            let length = connection.read(&mut head).await.unwrap_or_default();
            let head = String::from_utf8_lossy(&head[..length]).into_owned();
            let body =
                blobs.iter().find(|blob| head.contains(&digest_of(blob))).unwrap_or(&manifest);
            let head = format!(
                "HTTP/1.1 200 OK\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
                body.len()
            );
            connection.write_all(&[head.as_bytes(), body.as_slice()].concat()).await.ok();
        }
    });
    let sync = json!({"registries": [upstream(&url, json!({}))]});
    let registry = Shape::AllInOne.start(Settings::default().set("/extensions/sync", sync)).await;
    let client = registry.client();
    let served = client.get_manifest(APP, "v1").await.expect(200);
    assert_eq!(served.header("content-type"), image.manifest.media_type);
    stored(&registry, APP, &image).await;
    serving.abort();
    pull(&client, APP, "v1", &image).await;
}
