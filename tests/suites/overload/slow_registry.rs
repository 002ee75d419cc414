//! A registry whose database is its bottleneck.

use std::{any::Any, time::Duration};

use serde_json::{Value, json};
use zot_services::{
    port, postgres,
    proxy::{Fault, Proxy},
};
use zot_tests::{
    Client, Cluster, PASSWORDS, Sandbox,
    cluster::{Endpoints, Services},
    shapes::Shape,
};

/// The smallest pool that has a reserve.
pub(super) const POOL_SIZE: usize = 12;

/// One process, or two gateways and a node. Everybody may read, and `bob` has the weight 4.
pub(super) struct SlowRegistry {
    _processes: Box<dyn Any>,
    pub(super) gateways: [Client; 2],
    /// The metrics of the process that has the database connections.
    node_metrics: Client,
    proxy: Proxy,
    database_url: String,
}

impl SlowRegistry {
    pub(super) async fn start(shape: Shape) -> Self {
        let (servers, proxy, database_url) = distant_database().await;
        let (_processes, gateways, node_metrics): (Box<dyn Any>, _, _) = if shape == Shape::Cluster
        {
            let builder = Cluster::builder().shared(&servers).sized(2, 1);
            let mut cluster =
                settings().fold(builder, |it, (path, value)| it.set(path, value)).prepare();
            let listen = format!("127.0.0.1:{}", port::free());
            cluster.node(0).set("/extensions/metrics/prometheus/listen", &*listen);
            cluster.start().await;
            let gateways = [0, 1].map(|number| cluster.gateways()[number].client());
            (Box::new(cluster), gateways, Client::new(&format!("http://{listen}")))
        } else {
            let builder = Sandbox::builder().shared(&servers);
            let sandbox =
                settings().fold(builder, |it, (path, value)| it.set(path, value)).start().await;
            let client = sandbox.client();
            (Box::new(sandbox), [client.clone(), client.clone()], client)
        };
        Self { _processes, gateways, node_metrics, proxy, database_url }
    }

    /// Delays the database in each direction.
    pub(super) fn delay(&self, milliseconds: u64) {
        self.proxy.set(Fault::Latency(Duration::from_millis(milliseconds)));
    }

    /// Returns the number of connections that the database sees.
    pub(super) fn connections(&self) -> usize {
        let name = format!("slow{}", self.proxy.port());
        let sql =
            format!("SELECT count(*) FROM pg_stat_activity WHERE application_name = '{name}'");
        postgres::query(&self.database_url, &sql).trim().parse().unwrap()
    }

    /// Returns the sum of the node's series that begin with a text.
    pub(super) async fn node_metric(&self, prefix: &str) -> usize {
        metric(&self.node_metrics, prefix).await
    }
}

/// Returns services whose database is behind a proxy, that proxy, and the database's direct URL.
pub(super) async fn distant_database() -> (Endpoints, Proxy, String) {
    let mut servers = Services::shared_with_postgresql().await;
    let database_url = servers.postgresql.take().unwrap();
    let (server, database) = database_url.rsplit_once('/').unwrap();
    let mut server = server.to_owned();
    let proxy = Proxy::before(&mut server).await;
    servers.postgresql = Some(format!("{server}/{database}&application_name=slow{}", proxy.port()));
    (servers, proxy, database_url)
}

/// Returns the sum of the series that begin with a text.
pub(super) async fn metric(client: &Client, prefix: &str) -> usize {
    let text = client.get("/metrics").await.expect(200).text();
    let series = text.lines().filter(|line| line.starts_with(prefix));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()).sum()
}

fn settings() -> impl Iterator<Item = (&'static str, Value)> {
    let access = json!({
        "adminPolicy": {"users": ["root"], "actions": ["read", "create", "update", "delete"]},
        "metrics": {"anonymousPolicy": ["read"]},
    });
    let enabled = json!({"enable": true});
    [
        ("/storage/cacheDriver/pool_size", json!(POOL_SIZE)),
        ("/http/auth/htpasswd/path", json!(PASSWORDS)),
        ("/http/accessControl", access),
        ("/http/trustedProxies", json!(["127.0.0.1"])),
        ("/http/weights/users/bob", json!(4)),
        ("/extensions", json!({"metrics": enabled, "search": enabled, "ui": enabled})),
        ("/projects", enabled),
    ]
    .into_iter()
}
