//! Metrics: their names and form, and what Prometheus makes of them with the rules and the
//! dashboard in `deploy/monitoring`.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use zot_services::{Prometheus, port, prometheus};
use zot_tests::{
    Client, Cluster, Image, Sandbox,
    cluster::Services,
    in_both_shapes, repository,
    shapes::{Registry, Settings, Shape},
    wait,
};

/// zot's metrics of requests.
const OF_REQUESTS: [&str; 6] = [
    "zot_http_requests_total",
    "zot_http_method_latency_seconds_bucket",
    "zot_http_repo_latency_seconds_sum",
    "zot_repo_uploads_total",
    "zot_repo_downloads_total",
    "zot_info",
];
/// zot's metrics of stores and jobs.
const OF_STORES: [&str; 12] = [
    "zot_repo_storage_bytes",
    "zot_storage_lock_latency_seconds_bucket",
    "zot_scheduler_generators_total",
    "zot_scheduler_generators_status",
    "zot_scheduler_workers_total",
    "zot_scheduler_workers",
    "zot_scheduler_tasksqueue_length",
    "zot_scheduler_workers_tasks_duration_seconds_bucket",
    "zot_gc_runs_total",
    "zot_gc_duration_seconds_sum",
    "zot_gc_deleted_total",
    "process_resident_memory_bytes",
];

/// Metrics of zot whose names break the rules for names.
const ODD: [&str; 3] =
    ["zot_info ", "zot_scheduler_workers_total ", "zot_storage_lock_latency_seconds "];

fn settings(settings: Settings) -> Settings {
    let gc = [("gc", json!(true)), ("gcDelay", json!("3s")), ("gcInterval", json!("1s"))];
    let settings = gc
        .into_iter()
        .fold(settings, |settings, (key, value)| settings.set(&format!("/storage/{key}"), value));
    // As in zot's first examples.
    settings
        .set("/extensions/metrics", json!({"enable": "true", "prometheus": {"path": "/metrics"}}))
}

/// Pushes and pulls an image. Returns the metrics of each gateway, once all have a value.
async fn metrics_after_requests(registry: &Registry) -> Vec<String> {
    let mut texts = Vec::new();
    registry.client().push_despite_gc("app", "v1", &Image::small(1)).await;
    for gateway in registry.gateways() {
        let gateway = if registry.shape() == Shape::Cluster { gateway.patient() } else { gateway };
        gateway.get_manifest("app", "v1").await.expect(200);
        gateway.get_manifest("app", "v2").await.expect(404);
    }
    let of_stores = if registry.shape() == Shape::AllInOne { &OF_STORES[..] } else { &[] };
    for gateway in registry.gateways() {
        // Repositories are measured every 30 s. If the measurement at the start took more than
        // 0.3 s, the next one comes after a minute.
        let all_there = wait::within(2 * wait::PATIENCE, async || {
            let text = gateway.get("/metrics").await.expect(200).text();
            let has = |name: &&str| {
                text.lines().any(|line| {
                    line.starts_with(&format!("{name}{{")) || line.starts_with(&format!("{name} "))
                })
            };
            OF_REQUESTS.iter().chain(of_stores).all(has)
        });
        assert!(all_there.await, "not all metrics have a value");
        let answer = gateway.get("/metrics").await.expect(200);
        assert!(
            answer.header("content-type").starts_with("text/plain; version=0.0.4"),
            "{}",
            answer.header("content-type")
        );
        texts.push(answer.text());
    }
    texts
}

in_both_shapes!(
    the_metrics_of_zot_have_its_names_and_true_values,
    settings,
    |registry| async move {
        for text in metrics_after_requests(&registry).await {
            for line in [
                r#"zot_repo_downloads_total{repo="app"} 1"#,
                r#"zot_http_requests_total{code="404",method="GET"} 1"#,
            ] {
                assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
            }
        }
    }
);

in_both_shapes!(
    #[ignore = "needs promtool"]
    promtool_accepts_the_metrics,
    settings,
    |registry| async move {
        for text in metrics_after_requests(&registry).await {
            let findings = prometheus::check(&text);
            let others: Vec<&str> = findings
                .lines()
                .filter(|finding| !ODD.iter().any(|name| finding.starts_with(name)))
                .collect();
            assert!(others.is_empty(), "{others:#?}");
        }
    }
);

/// Answers every request with 500, and says how many are left.
async fn tired_registry() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            tokio::spawn(async move {
                let answer = "HTTP/1.1 500 Oh\r\nratelimit-limit: 100;w=21600\r\nratelimit-remaining: 5;w=21600\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
                let _head = connection.read(&mut [0; 4096]).await;
                connection.write_all(answer.as_bytes()).await.ok();
            });
        }
    });
    address
}

/// A process of its own with two upstreams, of which only the one at `url` works.
async fn alone(listen: &str, url: &str) -> Sandbox {
    let content = json!([{"prefix": "**", "destination": "there"}]);
    let working = json!({"urls": [url], "onDemand": true, "content": content});
    let registry = json!({"urls": [format!("http://{}", tired_registry().await)], "onDemand": true, "pollInterval": "1s", "content": [{"prefix": "**"}]});
    let gc = [("gc", json!(true)), ("gcDelay", json!("3s")), ("gcInterval", json!("1s"))];
    let builder = gc.into_iter().fold(Sandbox::builder(), |builder, (key, value)| {
        builder.set(&format!("/storage/{key}"), value)
    });
    let builder = builder.set("/extensions/sync", json!({"registries": [working, registry]}));
    builder.set("/extensions/metrics/prometheus/listen", listen).start().await
}

fn deployed(name: &str) -> std::path::PathBuf {
    repository().join("deploy/monitoring").join(name)
}

/// Returns the queries of the dashboard, with the titles of their panels.
fn queries() -> Vec<(String, String)> {
    let dashboard: Value =
        serde_json::from_str(&std::fs::read_to_string(deployed("dashboard.json")).unwrap())
            .unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.flat_map(|panel| {
        panel["targets"].as_array().into_iter().flatten().map(move |target| (panel, target))
    });
    let query =
        |target: &Value| target["expr"].as_str().unwrap().replace("$__rate_interval", "15s");
    targets
        .map(|(panel, target)| (panel["title"].as_str().unwrap().to_owned(), query(target)))
        .collect()
}

/// Whether Prometheus has a number for a query.
async fn has_data(prometheus: &Client, query: &str) -> bool {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let found = prometheus.get(&format!("/api/v1/query?query={encoded}")).await.expect(200).json();
    found["data"]["result"].as_array().unwrap().iter().any(|series| series["value"][1] != "NaN")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Prometheus, PostgreSQL, S3 and Redis"]
async fn prometheus_finds_data_for_every_panel_of_the_dashboard() {
    let servers = Services::shared_with_postgresql().await;
    let mut cluster = Cluster::builder().shared_with_redis(&servers).sized(1, 2).prepare();
    let ports: Vec<u16> = (0..4).map(|_| port::free()).collect();
    let listen = |number: usize| format!("127.0.0.1:{}", ports[number]);
    cluster.gateway(0).set("/extensions/metrics/prometheus/listen", listen(0));
    cluster.node(0).set("/extensions/metrics/prometheus/listen", listen(1));
    cluster.node(1).set("/extensions/metrics/prometheus/listen", listen(2));
    let directory = cluster.gateways()[0].directory().to_owned();
    cluster.gateway(0).set("/log/audit", directory.join("audit.log").to_str().unwrap());
    cluster.start().await;
    let shown = format!("zot_disk_free_bytes{{directory=\"{}\"}}", directory.display());
    let metrics = Client::new(&format!("http://{}", listen(0)));
    wait::until("the gateway shows the disk of its logs", async || {
        metrics.get("/metrics").await.expect(200).text().contains(&shown)
    })
    .await;
    let alone = alone(&listen(3), &cluster.gateways()[0].url()).await;
    let targets: Vec<SocketAddr> =
        ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect();
    let prometheus = Prometheus::start(&targets, &deployed("rules.yml")).await;
    let (prometheus, clients) = (
        Client::new(&prometheus.url()),
        [cluster.gateways()[0].client().patient(), alone.client()],
    );
    // The metrics have a port of their own, so clients do not see them.
    clients[1].get("/metrics").await.expect(404);
    let mut next_requests = Instant::now();
    for (title, query) in queries() {
        wait::until(&format!("{title} has data: {query}"), async || {
            // Once for each scrape is enough.
            if Instant::now() >= next_requests {
                for client in &clients {
                    let image = Image::small(1);
                    client.push_despite_gc("app", "v1", &image).await;
                    client.get_manifest("app", &image.digest()).await.expect(200);
                }
                clients[1].get_manifest("there/app", "v1").await;
                next_requests = Instant::now() + Duration::from_secs(1);
            }
            has_data(&prometheus, &query).await
        })
        .await;
    }
    let groups = prometheus.get("/api/v1/rules").await.expect(200).json();
    let rules = groups["data"]["groups"][0]["rules"].as_array().unwrap().clone();
    assert!(rules.len() >= 8 && rules.iter().all(|rule| rule["health"] == "ok"), "{rules:#?}");
    let is_firing = async || {
        let alerts = prometheus.get("/api/v1/alerts").await.expect(200).json();
        alerts["data"]["alerts"].as_array().unwrap().iter().any(|alert| {
            alert["labels"]["alertname"] == "ZotUpstreamLimit" && alert["state"] == "firing"
        })
    };
    wait::until("the alert for the limit of the other registry fires", is_firing).await;
}
