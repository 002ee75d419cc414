//! Metadata in every Redis topology, and during failures.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{FutureExt as _, future::join_all};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
};
use zot_config::{Secret, redis::RedisConfig as Settings};
use zot_contract::suite::{RegistryFixture, registry_suite};
use zot_ports::{
    Error, Result,
    blobs::MemoryBlobs,
    metadata::{CommitOutcome, MetadataStore, RowCondition, RowKey, RowRange, Transaction},
    sessions::MemorySessions,
    testing::metadata_suite,
};
use zot_redis::RedisConnection;
use zot_redis_stores::RedisMetadata;
use zot_runtime::fairness::RequestFlow;
use zot_services::{Redis, RedisCluster, port};
use zot_storage::Engine;

/// Connects with long timeouts, for machines under load.
fn connect(url: &str) -> RedisConnection {
    let patience = Some(Duration::from_secs(60));
    let settings = Settings {
        url: Some(Secret::new(url)),
        dial_timeout: patience,
        read_timeout: patience,
        ..Settings::default()
    };
    RedisConnection::open(&settings).unwrap()
}

async fn open(url: &str) -> RedisMetadata {
    RedisMetadata::open(connect(url), "s3://bucket/zot").await.unwrap()
}

fn tag(tag: &str) -> RowKey {
    RowKey::Tag("app".parse().unwrap(), tag.parse().unwrap())
}

async fn put(store: &RedisMetadata, key: RowKey, expect: RowCondition) -> Result<CommitOutcome> {
    let mut transaction = Transaction::new();
    transaction.put(key, expect, "x");
    store.commit(transaction).await
}

async fn tags(store: &RedisMetadata) -> Vec<RowKey> {
    store.keys(&RowRange::Tags("app".parse().unwrap(), None), 1000).await.unwrap()
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn another_tenant_and_a_lease_overtake_a_backlog_of_lists() {
    let server = Redis::start().await;
    let store = open(&server.url()).await;
    // The first use of a script takes a second command.
    put(&store, tag("first"), RowCondition::Absent).await.unwrap();
    tags(&store).await;
    let [noisy, quiet] = [1, 2].map(|host| RequestFlow::of_address([192, 0, 2, host].into()));
    let mut lists: Vec<_> = (0..1000).map(|_| Box::pin(noisy.scope(tags(&store)))).collect();
    assert!(lists.iter_mut().all(|list| list.now_or_never().is_none()));
    // Nothing polls the lists meanwhile, and they hold up no other call.
    tokio::try_join!(
        quiet.scope(put(&store, tag("quiet"), RowCondition::Absent)),
        RequestFlow::EXEMPT.scope(put(&store, tag("lease"), RowCondition::Absent)),
    )
    .unwrap();
    let overtaken = join_all(lists).await.iter().filter(|tags| tags.len() == 3).count();
    assert!(overtaken > 500, "{overtaken}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn one_server_keeps_the_contract() {
    let server = Redis::start().await;
    metadata_suite(&open(&server.url()).await).await;
    metadata_suite(&open(&format!("{}/1?protocol=3", server.url())).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn a_cluster_keeps_the_contract() {
    let servers = RedisCluster::start().await;
    metadata_suite(&open(&servers.url()).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn an_engine_keeps_the_contract() {
    let (server, opened) = (Redis::start().await, AtomicUsize::new(0));
    registry_suite(async || {
        let store = format!("s3://bucket/{}", opened.fetch_add(1, Ordering::Relaxed));
        let metadata = RedisMetadata::open(connect(&server.url()), store).await.unwrap();
        RegistryFixture::new(Engine::new(
            Arc::new(metadata),
            Arc::<MemoryBlobs>::default(),
            Arc::<MemorySessions>::default(),
            true,
        ))
    })
    .await;
}

/// Returns a port that leads to the server at `target`, and a switch that loses the next response
/// together with its connection.
async fn forgetful(target: u16) -> (u16, Arc<AtomicBool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, loses) = (listener.local_addr().unwrap().port(), Arc::new(AtomicBool::new(false)));
    let switch = loses.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
            tokio::spawn(forward(client, server, switch.clone()));
        }
    });
    (port, loses)
}

async fn forward(client: TcpStream, server: TcpStream, loses: Arc<AtomicBool>) {
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.into_split(), server.into_split());
    let answers = async {
        let mut answer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from_server.read(&mut answer).await {
            if loses.swap(false, Ordering::SeqCst)
                || to_client.write_all(&answer[..length]).await.is_err()
            {
                break;
            }
        }
    };
    tokio::select! {
        _ = copy(&mut from_client, &mut to_server) => {}
        () = answers => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn a_change_whose_answer_is_lost_is_made_once_and_is_no_conflict() {
    let server = Redis::start().await;
    let (port, loses) = forgetful(server.port()).await;
    let store = open(&format!("redis://127.0.0.1:{port}")).await;
    // From now on, the server has the script, and a change is one command.
    assert_eq!(
        put(&store, tag("first"), RowCondition::Absent).await.unwrap(),
        CommitOutcome::Committed
    );

    loses.store(true, Ordering::SeqCst);
    assert_eq!(
        put(&store, tag("v1"), RowCondition::Absent).await.unwrap(),
        CommitOutcome::Committed
    );
    assert!(!loses.load(Ordering::SeqCst), "an answer was lost");
    let version = store.get(&tag("v1")).await.unwrap().unwrap().version;
    loses.store(true, Ordering::SeqCst);
    assert_eq!(
        put(&store, tag("v1"), RowCondition::Version(version)).await.unwrap(),
        CommitOutcome::Committed
    );
    loses.store(true, Ordering::SeqCst);
    assert_eq!(
        put(&store, tag("v1"), RowCondition::Version(version)).await.unwrap(),
        CommitOutcome::Conflict
    );
    let mut removal = Transaction::new();
    removal.delete(tag("v1"), RowCondition::Present);
    loses.store(true, Ordering::SeqCst);
    assert_eq!(store.commit(removal).await.unwrap(), CommitOutcome::Committed);
    assert_eq!(tags(&store).await, [tag("first")]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn a_restart_of_a_durable_server_loses_nothing() {
    let mut server = Redis::start_durable().await;
    assert_eq!(RedisMetadata::check(&connect(&server.url())).await.unwrap(), None);
    let store = open(&server.url()).await;
    assert_eq!(
        put(&store, tag("v1"), RowCondition::Absent).await.unwrap(),
        CommitOutcome::Committed
    );
    server.restart().await;
    assert_eq!(store.get(&tag("v1")).await.unwrap().unwrap().value, "x");
    assert_eq!(
        put(&store, tag("v1"), RowCondition::Absent).await.unwrap(),
        CommitOutcome::Conflict
    );
    assert_eq!(
        put(&store, tag("v2"), RowCondition::Absent).await.unwrap(),
        CommitOutcome::Committed
    );
}

fn assert_unavailable<T: std::fmt::Debug>(answer: Result<T>) {
    assert!(matches!(answer, Err(Error::Unavailable { .. })), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn lost_metadata_are_an_error_and_never_absent() {
    let mut server = Redis::start().await;
    assert!(
        RedisMetadata::check(&connect(&server.url())).await.unwrap().is_some(),
        "it stores nothing on disk"
    );
    let store = open(&server.url()).await;
    put(&store, tag("v1"), RowCondition::Absent).await.unwrap();
    server.restart().await;
    for _ in 0..2 {
        assert_unavailable(store.get(&tag("v1")).await);
        assert_unavailable(store.scan(&RowRange::Repositories(None), 1).await);
        assert_unavailable(put(&store, tag("v2"), RowCondition::Absent).await);
        // Another process begins anew.
        assert_eq!(tags(&open(&server.url()).await).await, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn a_server_that_became_a_replica_is_not_read() {
    let server = Redis::start().await;
    let store = open(&server.url()).await;
    put(&store, tag("v1"), RowCondition::Absent).await.unwrap();
    // No primary responds at that port, so the server keeps its rows.
    server.follow(port::free());
    assert_unavailable(store.get(&tag("v1")).await);
    assert_unavailable(store.keys(&RowRange::Repositories(None), 1).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn an_evicted_order_is_noticed_and_restored() {
    let server = Redis::start().await;
    let store = open(&server.url()).await;
    put(&store, tag("v2"), RowCondition::Absent).await.unwrap();
    put(&store, tag("v1"), RowCondition::Absent).await.unwrap();
    server.query(&["DEL", "zot:order:{s3://bucket/zot}"]);
    assert_unavailable(store.keys(&RowRange::Repositories(None), 1).await);
    assert_eq!(tags(&open(&server.url()).await).await, [tag("v1"), tag("v2")]);
    assert_eq!(tags(&store).await.len(), 2, "these are the rows that it knows");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn a_server_that_evicts_metadata_is_refused() {
    let server = Redis::start().await;
    server.query(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    let refused = RedisMetadata::open(connect(&server.url()), "s3://bucket/zot").await.unwrap_err();
    let reason = std::error::Error::source(&refused).unwrap().to_string();
    assert!(reason.contains("allkeys-lru") && reason.contains("noeviction"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis"]
async fn only_users_outlive_a_rebuild() {
    let server = Redis::start().await;
    let store = open(&server.url()).await;
    let user = |number: usize| RowKey::User(format!("user-{number}").parse().unwrap());
    for number in 0..300 {
        put(&store, tag(&format!("t{number}")), RowCondition::Absent).await.unwrap();
        put(&store, user(number), RowCondition::Absent).await.unwrap();
    }
    assert_eq!(store.erase(&|_, _| {}).await.unwrap(), 300);
    assert_eq!(tags(&store).await, []);
    assert_eq!(store.scan(&RowRange::Users(None), 1000).await.unwrap().len(), 300);
    assert_eq!(store.erase(&|_, _| {}).await.unwrap(), 0);
}
