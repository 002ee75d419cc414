//! New images of another registry wait, also when processes die, until their time is over or an
//! administrator accepts them.

use std::{cell::Cell, env};

use futures::future::{join, join_all};
use serde_json::{Value, json};
use zot_services::{Webhook, port};
use zot_tests::{
    Client, Cluster, Image, PASSWORDS, Registry, Sandbox,
    cluster::Services,
    in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

/// The clients that pull while a node dies.
const CLIENTS: usize = 8;

/// Returns the number of their pulls.
fn pulls_in_all() -> usize {
    if env::var("ZOT_TEST_FULL").as_deref() == Ok("1") { 10_000 } else { 800 }
}

/// Images wait for days, and those below `quick` for seconds.
fn section(url: &str) -> Value {
    let entry = |prefix: &str, cooldown: &str| json!({"prefix": prefix, "destination": "/there", "cooldown": cooldown});
    let content = json!([entry("quick/*", "2s"), entry("**", "72h")]);
    json!({"registries": [{"urls": [url], "onDemand": true, "listUpstreamTags": false, "content": content}]})
}

/// An image that is replaced by a new one.
struct Replaced {
    there: Sandbox,
    former: Image,
    new: Image,
}

impl Replaced {
    async fn start() -> Self {
        let (there, former) = (Sandbox::start().await, Image::small(1));
        for repository in ["team/app", "quick/app"] {
            there.client().push_image(repository, "v1", &former).await;
        }
        Self { there, former, new: Image::small(2) }
    }

    /// Pulls the former image, and replaces it there.
    async fn replace(&self, client: &Client) {
        for repository in ["team/app", "quick/app"] {
            let here = format!("there/{repository}");
            assert!(self.is_served(client, &here, &self.former).await);
            wait::until("the image is kept", async || {
                let tags = client.get(&format!("/v2/{here}/tags/list")).await;
                tags.status == 200 && tags.list("tags") == ["v1"]
            })
            .await;
            self.there.client().push_image(repository, "v1", &self.new).await;
        }
        self.waits(client).await;
    }

    async fn is_served(&self, client: &Client, repository: &str, image: &Image) -> bool {
        let pulled = client.retry(|client| client.get_manifest(repository, "v1")).await;
        pulled.reply.expect(200).body == image.manifest.bytes
    }

    /// Clients get the former image, and are told so.
    async fn waits(&self, client: &Client) {
        // If the other registry answers too late, the image is served without the warning.
        wait::until("clients are told that a new image waits", async || {
            let tagged = client.retry(|client| client.get_manifest("there/team/app", "v1")).await;
            let tagged = tagged.reply.expect(200);
            assert!(tagged.body == self.former.manifest.bytes);
            let warning = tagged.headers.get("warning").map(|text| text.to_str().unwrap());
            warning.is_some_and(|text| {
                text.starts_with("299 - \"there/team/app:v1 has a new upstream image")
            })
        })
        .await;
        let digest = self.new.digest();
        let new = client.retry(|client| client.get_manifest("there/team/app", &digest)).await;
        let refused = new.reply.expect_error(403, "DENIED").json();
        assert!(refused["errors"][0]["detail"]["until"].is_string(), "{refused}");
    }

    /// Pulls by tag and by digest, and counts in `done`. Each pull has to get the former image.
    async fn pull_many(&self, client: &Client, done: &Cell<usize>) {
        let references = ["v1".to_owned(), self.former.digest()];
        let pulls = async |reference: &str| {
            for _ in 0..pulls_in_all() / CLIENTS {
                let pulled = client.get_manifest("there/team/app", reference).await.expect(200);
                assert!(pulled.body == self.former.manifest.bytes);
                done.set(done.get() + 1);
            }
        };
        join_all(references.iter().cycle().take(CLIENTS).map(|reference| pulls(reference))).await;
    }

    /// The images come when their time is over, or after `accept`.
    async fn arrives(&self, client: &Client, accept: impl FnOnce(&[&str]) -> Option<i32>) {
        wait::until("the cooldown is over", async || {
            self.is_served(client, "there/quick/app", &self.new).await
        })
        .await;
        assert_eq!(accept(&["--accept", "there/team/app:v1"]), Some(0));
        assert!(self.is_served(client, "there/team/app", &self.new).await);
    }
}

#[tokio::test]
async fn a_new_image_waits_also_if_the_registry_restarts() {
    let images = Replaced::start().await;
    let mut registry =
        Sandbox::builder().set("/extensions/sync", section(&images.there.url())).start().await;
    images.replace(&registry.client()).await;
    registry.kill9();
    registry.restart().await;
    images.waits(&registry.client()).await;
    let status = registry.run_with("sync status", &["--json"]).stdout;
    let status: Value = serde_json::from_str(&status).unwrap();
    let waiting = &status[0]["waiting"];
    assert!(
        waiting.as_array().unwrap().iter().any(|tag| tag["image"] == "there/team/app:v1"
            && tag["digest"] == images.new.digest()
            && tag["until_unix_ms"].is_u64()),
        "{status}"
    );
    let accept = |arguments: &[&str]| registry.run_with("sync now", arguments).code;
    images.arrives(&registry.client(), accept).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn a_new_image_waits_also_if_the_node_dies_that_has_it() {
    let images = Replaced::start().await;
    let mut section = section(&images.there.url());
    let builder = Cluster::builder().sized(1, 3).shared(&Services::shared_with_postgresql().await);
    section["downloadDir"] = builder.directory().join("downloads").to_str().into();
    let mut cluster = builder.set("/extensions/sync", section).start().await;
    let client = cluster.gateways()[0].client().patient();
    images.replace(&client).await;
    let held = format!("there/team/app:v1 has a new image at {}", images.there.address());
    wait::until_logged(&held, || cluster.logs()).await;
    let owner = cluster.nodes().iter().position(|node| node.logs().text().contains(&held)).unwrap();
    let done = Cell::new(0);
    let kill = async {
        wait::until("clients pull", async || done.get() > pulls_in_all() / 8).await;
        cluster.node(owner).kill9();
    };
    join(images.pull_many(&client, &done), kill).await;
    images.waits(&client).await;
    let other = &cluster.nodes()[(owner + 1) % 3];
    images.arrives(&client, |arguments| other.run("sync now", arguments).code).await;
}

async fn administrators_learn_of_an_image_that_waits_and_accept_it(shape: Shape) {
    let (images, hook) = (Replaced::start().await, Webhook::start(port::free()));
    let sink = json!({"type": "http", "address": format!("http://127.0.0.1:{}/", hook.port())});
    let extensions = json!({
        "sync": section(&images.there.url()),
        "events": {"enable": true, "sinks": [sink]},
        "search": {},
        "ui": {},
    });
    let rules = json!({
        "repositories": {"**": {"anonymousPolicy": ["read"], "defaultPolicy": ["read", "create", "update"]}},
        "adminPolicy": {"users": ["alice"], "actions": ["read", "create", "update", "delete"]},
    });
    let settings = Settings::default()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/accessControl", rules)
        .set("/extensions", extensions);
    let test = |registry: Registry| async move {
        let client = registry.client();
        images.replace(&client).await;
        let event_received = || {
            hook.received().into_iter().find(|event| {
                event.headers["ce-type"] == "zotregistry.image.waiting"
                    && event.body["name"] == "there/team/app"
            })
        };
        wait::until("the event comes", async || event_received().is_some()).await;
        let event = event_received().unwrap().body;
        assert!(event["digest"] == images.new.digest() && event["until"].is_string(), "{event}");

        let path = format!("/v2/there/team/app/_zot/accepted/{}", images.new.digest());
        let is_listed = async || {
            let page = client.get("/operations").basic("alice", "secret").await;
            page.expect(200).text().contains(&path)
        };
        wait::until("the page lists the image", async || is_listed().await).await;
        client.put(&path).await.expect(401);
        client.put(&path).basic("bob", "secret").await.expect(403);
        let elsewhere = path.replace("there/", "own/");
        client.put(&elsewhere).basic("alice", "secret").await.expect_error(404, "NAME_UNKNOWN");
        images.waits(&client).await;
        client.put(&path).basic("alice", "secret").await.expect(204);
        wait::until("clients get the image", async || {
            images.is_served(&client, "there/team/app", &images.new).await
        })
        .await;
        assert!(!is_listed().await);
    };
    shape.run(settings, test).await;
}

in_each_shape!(administrators, administrators_learn_of_an_image_that_waits_and_accept_it);
