//! Servers that do not exist, fail, hang, return, or are replaced.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use zot_config::redis::RedisConfig as Settings;
use zot_redis::{RedisCommandError, RedisConnection, VersionedValue};
use zot_services::{
    Fault, Proxy, Redis, RedisCluster, RedisSentinels, port, process::Signal, redis::MASTER_NAME,
    wait,
};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

use super::{UPLOADS, open, patient};

const LONG: Duration = Duration::from_secs(60);

/// Returns a connection with short timeouts.
fn impatient(port: u16) -> RedisConnection {
    open(&format!("redis://127.0.0.1:{port}?dial_timeout=300ms&read_timeout=300ms"))
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_server_that_is_not_there_yet_is_connected_to_once_it_is() {
    let nobody = open(&format!("redis://127.0.0.1:{}", port::free()));
    assert!(matches!(
        nobody.get(&nobody.key(UPLOADS, 1)).await,
        Err(RedisCommandError::Unreachable { .. })
    ));

    let server = Redis::start().await;
    let proxy = Proxy::start(server.port()).await;
    proxy.set(Fault::Cut);
    let connection = impatient(proxy.port());
    wait::until("the proxy refuses", async || !connection.is_reachable().await).await;
    proxy.heal();
    wait::until("the server is reached", async || connection.is_reachable().await).await;
}

#[tokio::test]
async fn calls_to_a_server_that_is_not_there_are_counted_as_failed() {
    let nobody = open(&format!("redis://127.0.0.1:{}", port::free()));
    nobody.delete(&nobody.key(UPLOADS, 1)).await.unwrap_err();
    let errors = r#"zot_store_errors_total{call="remove a value",store="redis"} 1"#;
    assert!(zot_metrics::text().lines().any(|line| line == errors));
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_command_whose_connection_was_reset_is_sent_again() {
    let mut server = Redis::start().await;
    let connection = open(&server.url());
    let key = connection.key(UPLOADS, 1);
    connection.set(&key, b"x", LONG).await.unwrap();
    // The server drops all connections, so the next command finds a broken one.
    server.restart().await;
    assert_eq!(connection.get(&key).await.unwrap(), None);
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_server_that_hangs_costs_a_bounded_wait_and_then_none() {
    let mut server = Redis::start().await;
    let connection = impatient(server.port());
    wait::until("the server is reached", async || connection.is_reachable().await).await;
    server.process().signal(Signal::STOP);
    let key = connection.key(UPLOADS, 1);
    assert!(matches!(connection.get(&key).await, Err(RedisCommandError::TimedOut { .. })));
    let many = futures::future::join_all((0..50).map(|_| connection.get(&key))).await;
    assert!(many.iter().all(Result::is_err));
    server.process().signal(Signal::CONT);
    wait::until("the server answers again", async || connection.is_reachable().await).await;
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_network_that_swallows_everything_is_noticed() {
    let server = Redis::start().await;
    let proxy = Proxy::start(server.port()).await;
    let connection = impatient(proxy.port());
    let key = connection.key(UPLOADS, 1);
    for fault in [Fault::Hang, Fault::Reset, Fault::Cut] {
        wait::until("the server is reached", async || {
            connection.set(&key, b"x", LONG).await.is_ok()
        })
        .await;
        proxy.set(fault);
        wait::until("the fault shows", async || connection.get(&key).await.is_err()).await;
        proxy.heal();
    }
    proxy.set(Fault::Latency(Duration::from_millis(20)));
    wait::until("a slow network will do", async || connection.get(&key).await.is_ok()).await;
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn writers_at_the_same_time_take_turns() {
    let server = Redis::start().await;
    let connection = open(&server.url());
    let key = connection.key(UPLOADS, 1);
    let write = |previous: Option<u64>| {
        let (connection, key) = (connection.clone(), key.clone());
        let new = VersionedValue {
            revision: previous.map_or(1, |revision| revision + 1),
            value: Bytes::from_static(b"x"),
        };
        async move { connection.compare_and_set(&key, &new, previous, LONG).await.unwrap() }
    };
    for previous in [None, Some(1), Some(2)] {
        let won = futures::future::join_all((0..32).map(|_| write(previous))).await;
        assert_eq!(won.into_iter().filter(|won| *won).count(), 1);
    }
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_replica_that_takes_over_is_found() {
    let mut servers = RedisSentinels::start().await;
    let settings = Settings {
        addresses: servers.addresses(),
        master_name: Some(MASTER_NAME.into()),
        ..patient()
    };
    let connection = RedisConnection::open(&settings).unwrap();
    let key = connection.key(UPLOADS, 1);
    connection.set(&key, b"before", LONG).await.unwrap();
    servers.primary().kill();
    wait::until("the replica has taken over", async || {
        connection.set(&key, b"after", LONG).await.is_ok()
    })
    .await;
    assert_eq!(connection.get(&key).await.unwrap(), Some(Bytes::from_static(b"after")));
}

/// Returns a port whose new connections lead to the server at the port `there`. Open ones stay with
/// their server, as with the name of a managed Redis.
async fn name_of(there: Arc<AtomicU16>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server =
                TcpStream::connect(("127.0.0.1", there.load(Ordering::SeqCst))).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    port
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_primary_that_became_a_replica_is_left_though_it_keeps_its_connections() {
    let (old, new) = (Redis::start().await, Redis::start().await);
    let there = Arc::new(AtomicU16::new(old.port()));
    let url = format!("redis://127.0.0.1:{}", name_of(there.clone()).await);
    let (plain, script) = (open(&url), open(&url));
    let key = plain.key(UPLOADS, "plain");
    plain.set(&key, b"before", LONG).await.unwrap();
    assert!(script.is_reachable().await);
    there.store(new.port(), Ordering::SeqCst);
    old.follow(new.port());
    plain.set(&key, b"after", LONG).await.unwrap();
    assert_eq!(plain.get(&key).await.unwrap(), Some(Bytes::from_static(b"after")));
    let first = VersionedValue { revision: 1, value: Bytes::new() };
    assert!(
        script
            .compare_and_set(&script.key(UPLOADS, "versioned"), &first, None, LONG)
            .await
            .unwrap()
    );
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn one_address_of_a_cluster_is_refused_with_the_way_out() {
    let servers = RedisCluster::start().await;
    let connection = open(&format!("redis://{}", servers.addresses()[0]));
    let mut refusals = Vec::new();
    for id in 0..30 {
        refusals.extend(connection.set(&connection.key(UPLOADS, id), b"x", LONG).await.err());
    }
    assert!(!refusals.is_empty(), "every key is at the first of three servers");
    for refusal in refusals {
        let source =
            std::error::Error::source(&refusal).map(ToString::to_string).unwrap_or_default();
        assert!(source.contains("configure a second address of the cluster"), "{refusal:?}");
    }
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_primary_that_hangs_is_replaced_and_its_return_changes_nothing() {
    let mut servers = RedisSentinels::start().await;
    let read_timeout = Some(Duration::from_millis(300));
    let settings = Settings {
        addresses: servers.addresses(),
        master_name: Some(MASTER_NAME.into()),
        read_timeout,
        ..Settings::default()
    };
    let connection = RedisConnection::open(&settings).unwrap();
    let key = connection.key(UPLOADS, 1);
    wait::until("the primary is reached", async || {
        connection.set(&key, b"before", LONG).await.is_ok()
    })
    .await;
    let old = servers.primary();
    old.signal(Signal::STOP);
    wait::until("the replica has taken over", async || {
        connection.set(&key, b"after", LONG).await.is_ok()
    })
    .await;
    old.signal(Signal::CONT);
    let mut found = Vec::new();
    // The old server may be too slow to respond within its third of a second. Any response must
    // come from the new one.
    wait::until("it has answered often enough", async || {
        found.extend(connection.get(&key).await);
        found.len() == 50
    })
    .await;
    assert!(found.iter().all(|value| value.as_deref() == Some(&b"after"[..])), "{found:?}");
    // A new connection reaches the new server, whatever the old one reports.
    let another = RedisConnection::open(&settings).unwrap();
    wait::until("the new primary is found", async || {
        another.get(&key).await.is_ok_and(|value| value == Some(Bytes::from_static(b"after")))
    })
    .await;
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_sentinel_that_hangs_is_passed_over() {
    let mut servers = RedisSentinels::start().await;
    servers.first_sentinel().signal(Signal::STOP);
    let dial_timeout = Some(Duration::from_secs(10));
    let settings = Settings {
        addresses: servers.addresses(),
        master_name: Some(MASTER_NAME.into()),
        dial_timeout,
        ..Settings::default()
    };
    let connection = RedisConnection::open(&settings).unwrap();
    wait::until("another sentinel is asked", async || connection.is_reachable().await).await;
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_server_of_a_cluster_that_comes_back_serves_its_keys_again() {
    let mut servers = RedisCluster::start().await;
    // The last commands wait for these timeouts. The first ones may miss them on a busy machine.
    let connection = open(&format!("{}&dial_timeout=2s&read_timeout=2s", servers.url()));
    let keys: Vec<_> = (0..30).map(|id| connection.key(UPLOADS, id)).collect();
    for key in &keys {
        wait::until("the key is written", async || connection.set(key, b"x", LONG).await.is_ok())
            .await;
    }
    servers.restart(1).await;
    for key in &keys {
        wait::until("every key can be written", async || {
            connection.set(key, b"y", LONG).await.is_ok()
        })
        .await;
    }
    for process in servers.processes() {
        process.kill();
    }
    assert!(connection.get(&keys[0]).await.is_err());
    assert!(!connection.is_reachable().await);
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_dead_server_of_a_cluster_does_not_keep_the_registry_from_the_others() {
    let servers = RedisCluster::start().await;
    // The system accepts connections to it, and nothing responds to them.
    let dead = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [vec![dead.local_addr().unwrap().to_string()], servers.addresses()].concat();
    let connection = RedisConnection::open(&Settings { addresses, ..Settings::default() }).unwrap();
    let key = connection.key(UPLOADS, 1);
    wait::until("the other servers are reached", async || {
        connection.set(&key, b"x", LONG).await.is_ok()
    })
    .await;
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_command_that_is_not_polled_while_it_connects_holds_up_no_other() {
    let server = Redis::start().await;
    let connection = open(&server.url());
    let mut parked = Box::pin(connection.is_reachable());
    assert!(futures::poll!(&mut parked).is_pending());
    assert!(connection.is_reachable().await);
    assert!(parked.await);
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn the_password_file_is_read_for_each_connection() {
    let server = Redis::start_with_password().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "expired").unwrap();
    let url =
        format!("redis://127.0.0.1:{}?password_file={}", server.port(), file.path().display());
    let connection = open(&url);
    let refused = connection.get(&connection.key(UPLOADS, "any")).await.unwrap_err();
    assert!(refused.is_login_refused(), "{refused:?}");
    std::fs::write(&file, format!("{}\n", zot_services::redis::PASSWORD)).unwrap();
    wait::until("the new password is used", async || connection.is_reachable().await).await;
}
