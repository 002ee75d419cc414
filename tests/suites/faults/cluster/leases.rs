//! A tag stays linearizable while gateways and nodes serve it from memory, whatever happens to the
//! holders of read leases.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;
use zot_services::{Fault, Postgres, Proxy, port};
use zot_tests::{
    Client, Cluster, Image,
    cluster::{Builder, Services},
    print_note,
    sandbox::{OUTAGE, Signal},
    wait,
};

use super::partition;

/// The node that owns the repository.
const OWNER: usize = 0;
/// The number of different images.
const VERSIONS: usize = 16;
/// The pause between two reads of a client.
const PAUSE: Duration = Duration::from_millis(15);

/// The metric for the calls that a gateway served from memory.
const GATEWAY_HITS: &str = r#"zot_cache_reads_total{cache="responses",result="hit"}"#;

/// One tag, which one client moves from version to version.
struct Rollout {
    repository: String,
    gateways: Vec<Client>,
    images: Vec<Image>,
    /// The newest version whose push was acknowledged, or that any client has read.
    known: Cell<usize>,
}

/// Returns the value of the first sample that starts with `name`.
async fn sample(client: &Client, name: &str) -> u64 {
    let text = client.get("/metrics").await.expect(200).text();
    let value = text.lines().find(|line| line.starts_with(name)).and_then(|it| it.rsplit_once(' '));
    value.map_or(0, |(_, value)| value.parse().unwrap())
}

/// Returns a repository whose reads go to the node with these metrics.
async fn repository_of(node: &Client, gateway: &Client) -> String {
    for number in 0..100 {
        let repository = format!("app-{number}");
        gateway.patient().get_manifest(&repository, "latest").await.expect(404);
        if sample(node, r#"zot_cache_reads_total{cache="metadata",result="miss"}"#).await > 0 {
            return repository;
        }
    }
    panic!("the node owns no repository");
}

impl Rollout {
    async fn read(&self, gateway: &Client) {
        let known = self.known.get();
        let tried = gateway.retry(|client| client.get_manifest(&self.repository, "latest")).await;
        let body = tried.reply.expect(200).body;
        let version = self.images.iter().position(|image| body == image.manifest.bytes).unwrap();
        assert!(version >= known, "{} returned {version} after {known}", gateway.base());
        self.known.set(self.known.get().max(version));
    }

    async fn keep_reading(&self) {
        let readers = self.gateways.iter().map(|gateway| async move {
            loop {
                self.read(gateway).await;
                sleep(PAUSE).await;
            }
        });
        join_all(readers).await;
    }

    /// Waits until every gateway serves the tag from memory.
    async fn until_cached(&self) {
        for gateway in &self.gateways {
            let before = sample(gateway, GATEWAY_HITS).await;
            wait::until("the gateway serves from memory", async || {
                sample(gateway, GATEWAY_HITS).await > before
            })
            .await;
        }
    }

    /// Moves the tag through the first gateway. Returns how long that took.
    async fn push_next(&self) -> Duration {
        let (version, begun) = (self.known.get() + 1, Instant::now());
        let manifest = &self.images[version].manifest;
        let put = self.gateways[0]
            .retry(|client| client.put_manifest(&self.repository, "latest", manifest));
        put.await.reply.expect(201);
        self.known.set(version);
        begun.elapsed()
    }

    async fn read_everywhere(&self) {
        join_all(self.gateways.iter().map(|gateway| self.read(gateway))).await;
    }

    /// Pushes during each fault. Returns how long the pushes took.
    async fn survive(&self, cluster: &mut Cluster, proxies: &[Proxy]) -> Vec<(&str, Duration)> {
        self.until_cached().await;
        let mut times = vec![("hot", self.push_next().await), ("cold", self.push_next().await)];
        self.read_everywhere().await;

        self.until_cached().await;
        cluster.gateway(1).signal(Signal::STOP);
        times.push(("frozen gateway", self.push_next().await));
        cluster.gateway(1).signal(Signal::CONT);
        self.read_everywhere().await;

        self.until_cached().await;
        cluster.node(OWNER).signal(Signal::STOP);
        times.push(("frozen owner", self.push_next().await));
        cluster.node(OWNER).signal(Signal::CONT);
        self.read_everywhere().await;

        // The owner still reaches the database and the gateways, but no writer reaches it.
        cluster.all_nodes_up().await;
        self.until_cached().await;
        proxies.iter().for_each(|proxy| proxy.set(Fault::Hang));
        // The freeze may have had it marked as down only just now. Then nothing more is logged.
        let owner = cluster.nodes()[OWNER].name();
        cluster.status_in_which("the others take over", |it| it.states[owner] == "down").await;
        times.push(("partitioned owner", self.push_next().await));
        self.read_everywhere().await;
        proxies.iter().for_each(Proxy::heal);

        cluster.all_nodes_up().await;
        self.until_cached().await;
        cluster.node(OWNER).kill9();
        times.push(("killed owner", self.push_next().await));
        self.read_everywhere().await;
        times
    }
}

async fn tags_stay_linearizable(test: &str, database: Option<Value>) {
    let builder = Cluster::builder().shared(&Services::shared().await.endpoints());
    let builder = OUTAGE.into_iter().fold(builder, Builder::tolerate_errors);
    let mut cluster = builder.set("/extensions/metrics/enable", true).prepare();
    if let Some(database) = database {
        cluster.set("/storage/cacheDriver", database);
    }
    let metrics = format!("127.0.0.1:{}", port::free());
    cluster.node(OWNER).set("/extensions/metrics/prometheus/listen", metrics.as_str());
    let proxies = partition::start_with(&mut cluster, OWNER, false).await;
    cluster.all_nodes_up().await;
    let gateways: Vec<Client> = cluster.gateways().iter().map(|it| it.client()).collect();
    let repository = repository_of(&Client::new(&format!("http://{metrics}")), &gateways[0]).await;
    let images: Vec<Image> = (0..VERSIONS as u64)
        .map(|it| Image::artifact("application/vnd.example", it, None))
        .collect();
    gateways[0].patient().push_image(&repository, "latest", &images[0]).await;

    let rollout = Rollout { repository, gateways, images, known: Cell::new(0) };
    let times = tokio::select! {
        times = rollout.survive(&mut cluster, &proxies) => times,
        () = rollout.keep_reading() => unreachable!(),
    };
    print_note(&format!("{test}: pushes took {times:.2?}"));

    let refused = cluster.nodes()[1].run("downgrade", &[]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    wait::until_logged("format version 4 for read leases", || cluster.logs()).await;
    cluster.kill9();
    // A port that accepts connections counts as a running node.
    drop(proxies);
    let downgrade = || cluster.nodes()[1].run("downgrade", &[]);
    wait::until("the proxies have ended", async || downgrade().code == Some(0)).await;
    let lowered = downgrade();
    let text = format!("{}{}", lowered.stdout, lowered.stderr);
    assert!(lowered.code == Some(0) && text.contains("has format 2"), "{lowered:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn cached_tags_stay_linearizable_with_dynamodb() {
    let test = "cluster::leases::cached_tags_stay_linearizable_with_dynamodb";
    tags_stay_linearizable(test, None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn cached_tags_stay_linearizable_with_postgresql() {
    let test = "cluster::leases::cached_tags_stay_linearizable_with_postgresql";
    let server = Postgres::start().await;
    let database = json!({"name": "postgresql", "url": server.url("postgres")});
    tags_stay_linearizable(test, Some(database)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn cached_tags_stay_linearizable_with_redis() {
    let test = "cluster::leases::cached_tags_stay_linearizable_with_redis";
    let url = Services::shared().await.endpoints().redis;
    let database = json!({"name": "redis", "url": url, "keyprefix": "leases"});
    tags_stay_linearizable(test, Some(database)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn shared_and_cached_pulls_of_a_gateway_are_counted() {
    let server = Postgres::start().await;
    let builder = Cluster::builder().sized(1, 1).shared(&Services::shared().await.endpoints());
    let database = json!({"name": "postgresql", "url": server.url("postgres")});
    let mut cluster = builder.set("/extensions/metrics/enable", true).prepare();
    cluster.set("/storage/cacheDriver", database);
    cluster.start().await;
    let client = cluster.gateways()[0].client();
    client.patient().push_image("app", "v1", &Image::small(1)).await;
    let mut pulls = 0_u64;
    wait::until("the gateway serves from memory", async || {
        // Concurrent pulls share their calls.
        for _ in 0..10 {
            join_all((0..20).map(async |_| client.get_manifest("app", "v1").await.expect(200)))
                .await;
        }
        pulls += 200;
        sample(&client, GATEWAY_HITS).await > 0
    })
    .await;
    // The statistics of `app:v1` begin with the count, as a protobuf varint of two bytes.
    let row = r"FROM zot.metadata WHERE key = '\x10617070007631'";
    let count = format!("SELECT get_byte(value, 1) % 128 + get_byte(value, 2) * 128 {row}");
    wait::until("all pulls are counted", async || server.query(&count) == pulls.to_string()).await;
}
