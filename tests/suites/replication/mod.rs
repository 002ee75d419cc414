//! `extensions.replication`: sites keep in step, and targets follow.

mod between_sites;
mod immutable_tags;
mod operating;
mod rights;
mod target_quirks;
mod targets;
mod used_images;

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use zot_services::{Fault, Proxy};
use zot_tests::{Client, Cluster, Image, Sandbox, cluster::merge, digest_of, shapes::Shape, wait};

/// A registry of either shape, whose address is known before it starts.
pub(crate) struct TestSite {
    name: &'static str,
    processes: SiteProcesses,
    /// Other sites reach it by this.
    line: Proxy,
}

enum SiteProcesses {
    One(Box<Sandbox>),
    Many(Box<Cluster>),
}

impl TestSite {
    pub(crate) async fn prepare(name: &'static str, shape: Shape) -> Self {
        Self::of(
            name,
            match shape {
                Shape::AllInOne => SiteProcesses::One(Box::new(Sandbox::builder().prepare())),
                Shape::Cluster => {
                    SiteProcesses::Many(Box::new(Cluster::builder().sized(1, 2).prepare()))
                }
            },
        )
        .await
    }

    async fn of(name: &'static str, processes: SiteProcesses) -> Self {
        let line = Proxy::start(processes.address().port()).await;
        Self { name, processes, line }
    }

    /// The entry of `sites` with which another site names this one.
    fn entry(&self, more: Value) -> Value {
        let mut entry = json!({"name": self.name, "url": format!("http://{}", self.host())});
        merge(&mut entry, more);
        entry
    }

    fn host(&self) -> String {
        format!("127.0.0.1:{}", self.line.port())
    }

    fn set(&mut self, path: &str, value: impl Into<Value>) {
        match &mut self.processes {
            SiteProcesses::One(sandbox) => sandbox.set(path, value),
            SiteProcesses::Many(cluster) => cluster.set(path, value),
        }
    }

    async fn start(&mut self, sites: Vec<Value>) {
        self.set("/extensions/replication/name", self.name);
        self.set("/extensions/replication/sites", sites);
        match &mut self.processes {
            SiteProcesses::One(sandbox) => sandbox.restart().await,
            SiteProcesses::Many(cluster) => {
                cluster.start().await;
                cluster.all_nodes_up().await;
            }
        }
    }

    fn sandbox(&mut self) -> &mut Sandbox {
        let SiteProcesses::One(sandbox) = &mut self.processes else { panic!("it is a cluster") };
        sandbox
    }

    pub(crate) fn client(&self) -> Client {
        let client = Client::new(&format!("http://{}", self.processes.address()));
        if matches!(self.processes, SiteProcesses::Many(_)) { client.patient() } else { client }
    }

    pub(crate) fn logs(&self) -> String {
        match &self.processes {
            SiteProcesses::One(sandbox) => sandbox.logs().to_string(),
            SiteProcesses::Many(cluster) => cluster.logs(),
        }
    }

    /// Waits until it stores exactly these tags. Lists never ask other sites.
    async fn has(&self, repository: &str, tags: &[&str]) {
        has(&self.client(), repository, tags).await;
    }
}

impl SiteProcesses {
    fn address(&self) -> SocketAddr {
        match self {
            Self::One(sandbox) => sandbox.address(),
            Self::Many(cluster) => cluster.gateway_addresses()[0],
        }
    }
}

/// Starts two sites that name each other with these further keys.
pub(crate) async fn pair(west: &mut TestSite, east: &mut TestSite, more: Value) {
    let (of_west, of_east) = (west.entry(more.clone()), east.entry(more));
    tokio::join!(west.start(vec![of_east]), east.start(vec![of_west]));
}

fn cut(sites: &[&TestSite]) {
    sites.iter().for_each(|site| site.line.set(Fault::Cut));
}

fn heal(sites: &[&TestSite]) {
    sites.iter().for_each(|site| site.line.set(Fault::Latency(Duration::from_millis(5))));
}

async fn tags(client: &Client, repository: &str) -> Vec<String> {
    let reply = client.get(&format!("/v2/{repository}/tags/list")).await;
    let mut tags = if reply.status == 200 && reply.json()["tags"].is_array() {
        reply.list("tags")
    } else {
        Vec::new()
    };
    tags.sort();
    tags
}

async fn has(client: &Client, repository: &str, expected: &[&str]) {
    let mut found = Vec::new();
    let came = wait::within(wait::PATIENCE, async || {
        found = tags(client, repository).await;
        found == expected
    });
    assert!(came.await, "{repository} at {} has {found:?}, not {expected:?}", client.base());
}

/// Returns the digest that a reference leads to; empty if there is none.
async fn digest(client: &Client, repository: &str, reference: &str) -> String {
    let accepted =
        "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json";
    let reply = client.get_manifest(repository, reference).header("accept", accepted).await;
    if reply.status == 404 { String::new() } else { digest_of(&reply.expect(200).body) }
}

/// Expects that a tag which is at a site follows the other site with the next pull. `expected` is
/// empty for a deletion.
async fn follows_at_once(client: &Client, repository: &str, tag: &str, expected: &str) {
    let begun = Instant::now();
    let first = digest(client, repository, tag).await;
    // A site serves its own image if the other one does not respond within two seconds.
    if first != expected {
        assert!(begun.elapsed() >= Duration::from_secs(2), "{repository}:{tag} is `{first}`");
        let follows = async || digest(client, repository, tag).await == expected;
        wait::until("the tag follows", follows).await;
    }
}

/// Waits until a site serves an image with all its blobs.
async fn serves(client: &Client, repository: &str, reference: &str, image: &Image) {
    let what = format!("{} serves {} as {repository}:{reference}", client.base(), image.digest());
    wait::until(&what, async || {
        let mut is_whole =
            client.get_manifest(repository, reference).await.body == image.manifest.bytes;
        for blob in image.blobs() {
            is_whole &= client.get_blob(repository, &digest_of(blob)).await.body == blob;
        }
        is_whole
    })
    .await;
}

/// Pulls an image with all its blobs.
async fn pull(client: &Client, repository: &str, reference: &str, image: &Image) {
    assert_eq!(
        digest(client, repository, reference).await,
        image.digest(),
        "{repository}:{reference}"
    );
    for blob in image.blobs() {
        assert!(client.get_blob(repository, &digest_of(blob)).await.expect(200).body == blob);
    }
}
