//! Fair queuing for the database. The tests compare counts of requests, and no times.

use std::slice;

use futures::future::join_all;
use serde_json::{Value, json};
use zot_tests::{Client, shapes::Shape, wait};

use super::{
    flood::{BACKLOG, RequestFlood, TenantClient},
    slow_registry::{POOL_SIZE, SlowRegistry, metric},
};

const WAITING: &str = r#"zot_queue_waiting{resource="database"}"#;

#[tokio::test]
#[ignore = "needs PostgreSQL and S3"]
async fn tenants_share_the_database_of_one_process() {
    tenants_share_the_database(Shape::AllInOne).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL and S3"]
async fn tenants_share_the_database_behind_two_gateways() {
    tenants_share_the_database(Shape::Cluster).await;
}

async fn tenants_share_the_database(shape: Shape) {
    let registry = SlowRegistry::start(shape).await;
    let robots = create_robots(&registry).await;
    registry.delay(25);
    let alice = TenantClient::user(&registry.gateways[0], "alice", "secret");

    let flood = RequestFlood::start(slice::from_ref(&alice)).await;
    wait::until("a lone tenant uses the whole pool", async || registry.connections() >= POOL_SIZE)
        .await;
    the_doctor_and_probes_do_not_queue(&registry, &flood).await;
    // Six robots on both gateways are one tenant.
    RequestFlood::start(&robots).await.gets_share(1, &flood).await;
    let weighted = TenantClient::user(&registry.gateways[1], "bob", "secret");
    RequestFlood::start(&[weighted]).await.gets_share(4, &flood).await;
    drop(flood);

    operators_see_verified_names_only(&registry, shape).await;
    streams_of_one_connection_take_turns(&registry).await;
    work_for_clients_that_left_is_dropped(&registry, &alice).await;
}

/// Creates a public project with robots, which use the gateways in turn.
async fn create_robots(registry: &SlowRegistry) -> Vec<TenantClient> {
    let client = registry.gateways[0].patient();
    let create = async |path: &str, body: Value| {
        let call = client.post(&format!("/zot/api/v1/{path}")).basic("root", "secret");
        call.header("content-type", "application/json")
            .body(body.to_string())
            .await
            .expect(201)
            .json()
    };
    create("projects", json!({"name": "team", "visibility": "public"})).await;
    let mut robots = Vec::new();
    for number in 0..6 {
        let robot = json!({"name": format!("ci{number}"), "scopes": [{"actions": ["read"]}]});
        let made = create("projects/team/robots", robot).await;
        let [login, secret] = ["login", "secret"].map(|key| made[key].as_str().unwrap());
        robots.push(TenantClient::user(&registry.gateways[number % 2], login, secret));
    }
    for robot in &robots {
        wait::until("the robot is known", async || robot.get("/v2/").await.status == 200).await;
    }
    robots
}

async fn the_doctor_and_probes_do_not_queue(registry: &SlowRegistry, flood: &RequestFlood) {
    let root = TenantClient::user(&registry.gateways[0], "root", "secret");
    flood.is_overtaken_by("a probe", async || root.get("/readyz").await.status == 200).await;
    // In its user's flow, the doctor's calls would wait as lists.
    root.get("/zot/api/v1/admin/doctor").await.expect(200);
    let waits = async |class| {
        registry.node_metric(&format!("zot_queue_wait_seconds_count{{class=\"{class}\"")).await
    };
    assert_eq!(waits("list").await, 0);
    wait::until("pulls wait", async || waits("pull").await > 0).await;
}

async fn operators_see_verified_names_only(registry: &SlowRegistry, shape: Shape) {
    let gateway = &registry.gateways[0];
    let impostor = TenantClient { address: 9, ..TenantClient::user(gateway, "mallory", "wrong") };
    impostor.get("/v2/").await.expect(401);
    let consumers = [
        ("project", "team"),
        ("identity", "alice"),
        ("identity", "robot+team+ci0"),
        ("address", "192.0.2.9"),
    ];
    for (kind, name) in consumers {
        let series = format!(r#"zot_top_consumer_requests{{kind="{kind}",name="{name}"}}"#);
        wait::until(&series, async || metric(gateway, &series).await > 0).await;
    }
    let page =
        gateway.patient().get("/operations").basic("root", "secret").await.expect(200).text();
    let (_, table) = page.split_once("Top consumers").unwrap();
    assert!(
        consumers.iter().all(|(_, name)| table.contains(name)) && !table.contains("mallory"),
        "{table}"
    );
    for label in [" of the gateway on ", "other gateways are not included"] {
        assert_eq!(table.contains(label), shape == Shape::Cluster, "{table}");
    }
}

/// A proxy sends the requests of all its clients over one HTTP/2 connection.
async fn streams_of_one_connection_take_turns(registry: &SlowRegistry) {
    let proxy = Client::http2(registry.gateways[0].base());
    let flood = RequestFlood::start(&[TenantClient::anonymous(&proxy, 1)]).await;
    for (what, quiet) in [
        ("another address", TenantClient::anonymous(&proxy, 2)),
        ("a user at the same address", TenantClient::user(&proxy, "alice", "secret")),
        ("a client of another gateway", TenantClient::anonymous(&registry.gateways[1], 3)),
    ] {
        flood.is_overtaken_by(what, async || quiet.crawl().await).await;
    }
}

async fn work_for_clients_that_left_is_dropped(registry: &SlowRegistry, client: &TenantClient) {
    registry.delay(150);
    wait::until("the backlog ends without its calls", async || {
        let queued =
            wait::until("calls wait", async || registry.node_metric(WAITING).await > 2 * BACKLOG);
        tokio::select! {
            _ = join_all((0..3 * BACKLOG).map(|_| client.crawl())) => return false,
            () = queued => {}
        }
        // Behind the backlog, the next request would take longer than two of another tenant.
        let other = TenantClient::anonymous(&client.client, 4);
        tokio::select! {
            is_served = client.crawl() => is_served,
            _ = async { (other.crawl().await, other.crawl().await) } => false,
        }
    })
    .await;
}
