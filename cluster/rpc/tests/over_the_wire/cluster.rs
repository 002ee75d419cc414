//! Tests of the calls between nodes, and of the views that gateways follow.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use tokio::{sync::watch, time::timeout};
use zot_cluster::{
    AppliedPolicy, AuditedChange, BackgroundActivity, ClaimKey, ClaimKeys, ClusterCall,
    ClusterState, ClusterView, ContentLossPolicy, HeldBackTag, JobRun, LimitedSpace, MemberStorage,
    NodeId, RemovalForecast, RepositoryRemovals, UntrustedCaller, UpstreamActivity,
};
use zot_contract::RegistryChanges;
use zot_macros::boxed;
use zot_rpc::{
    ClusterClient, ClusterPlane, NodeDialer, PeerError, PeerTransport, PlaneError, RemoteRegistry,
    ServeOutcome, updates,
};

use crate::wire::Server;

/// A test that takes longer hangs. Generous, because nothing here measures speed.
const HANG: Duration = Duration::from_secs(60);
/// How long a peer may take.
const WITHIN: Duration = Duration::from_secs(20);

/// A mock cluster that repeats in its responses what the caller asked for.
struct Echo {
    views: watch::Sender<ClusterView>,
    /// Whether it refuses calls without a proof.
    strict: bool,
    audited: Mutex<Vec<AuditedChange>>,
}

impl Echo {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            views: watch::Sender::new(view(1)),
            strict: false,
            audited: Mutex::default(),
        })
    }

    fn strict() -> Arc<Self> {
        Arc::new(Self {
            views: watch::Sender::new(view(1)),
            strict: true,
            audited: Mutex::default(),
        })
    }
}

/// Returns a dialer that proves its calls with `secret`. Strict clusters accept `secret of the
/// cluster`.
fn proving(secret: &[u8]) -> NodeDialer {
    NodeDialer::plain().proving(ClaimKey::new(secret))
}

fn view(number: u64) -> ClusterView {
    ClusterView { cluster: None, number, storage: MemberStorage::Shared, members: Vec::new() }
}

fn activity() -> BackgroundActivity {
    let job = JobRun {
        name: "scrub".to_owned(),
        is_running: true,
        ended_unix_ms: 1,
        took_ms: 2,
        result: "cut".to_owned(),
        has_failed: true,
        failing_since_unix_ms: 12,
        next_unix_ms: 13,
    };
    let removals = RepositoryRemovals {
        repository: "app".to_owned(),
        tags: 3,
        content: 4,
        bytes: 5,
        named: vec!["v1".to_owned()],
        held_until_unix_ms: 15,
    };
    let policy = AppliedPolicy {
        repositories: "team/**".to_owned(),
        rules: vec!["keeps all tags".to_owned()],
        matching: 16,
        kept: 17,
        removed: 18,
    };
    let mut forecast = RemovalForecast {
        made_unix_ms: 6,
        is_whole: true,
        is_dry_run: true,
        next_run_unix_ms: 19,
        policies: vec![policy],
        ..RemovalForecast::default()
    };
    forecast.add(removals);
    let upstream = UpstreamActivity {
        name: "hub".to_owned(),
        repositories: 7,
        running: 8,
        failed: 9,
        failure: "gone".to_owned(),
        bytes: 10,
        next_unix_ms: Some(11),
        requests_left: Some(0),
    };
    let space =
        LimitedSpace { name: "team/**".to_owned(), is_quota: true, used: Some(0), limit: 14 };
    BackgroundActivity {
        jobs: vec![job],
        forecast: Some(forecast),
        upstreams: vec![upstream],
        held_back: vec![HeldBackTag { until_unix_ms: Some(12), ..HeldBackTag::default() }],
        is_held_back_cut: true,
        deleted_upstream: vec!["app:v1".to_owned()],
        traffic: vec![zot_cluster::CacheTraffic { served_bytes: 20, ..Default::default() }],
        spaces: vec![space],
        changes: Vec::new(),
        replication: vec![zot_cluster::ReplicationActivity {
            name: "west".to_owned(),
            direction: "both".to_owned(),
            waiting: 15,
            waiting_since_unix_ms: 16,
            compared_unix_ms: 17,
            conflicts: 18,
            last_conflict: "app:v1".to_owned(),
            failure: "no answer".to_owned(),
        }],
    }
}

fn refused<T>(reason: String) -> Result<T, PlaneError> {
    Err(PlaneError::Refused { reason })
}

#[boxed]
impl ClusterPlane for Echo {
    fn admit(
        &self,
        call: ClusterCall<'_>,
        proofs: &[Bytes],
        caller: Option<SocketAddr>,
    ) -> Result<(), UntrustedCaller> {
        assert!(caller.is_some_and(|caller| caller.ip().is_loopback()), "{caller:?}");
        match proofs {
            [] if self.strict => Err(UntrustedCaller::Unproven),
            [] => Ok(()),
            proofs => ClaimKeys::from(ClaimKey::new(b"secret of the cluster"))
                .check(call, proofs)
                .map(drop),
        }
    }

    async fn peer(&self, message: Bytes) -> Result<Bytes, PlaneError> {
        match &*message {
            b"fail" => Err(PlaneError::Unavailable("no leader".into())),
            b"wait" => std::future::pending().await,
            _ => Ok(message),
        }
    }

    fn views(&self) -> BoxStream<'static, ClusterView> {
        updates(self.views.subscribe())
    }

    fn changes(&self) -> BoxStream<'static, RegistryChanges> {
        stream::iter([RegistryChanges::of_anything()]).chain(stream::pending()).boxed()
    }

    async fn status(&self) -> Result<ClusterState, PlaneError> {
        Ok(ClusterState {
            node: NodeId(1),
            leader: None,
            term: 7,
            view: self.views.borrow().clone(),
            jobs: Vec::new(),
            version: None,
        })
    }

    async fn activity(&self) -> BackgroundActivity {
        BackgroundActivity { changes: self.audited.lock().unwrap().clone(), ..activity() }
    }

    fn note_audited(&self, changes: Vec<AuditedChange>) {
        self.audited.lock().unwrap().extend(changes);
    }

    async fn drain(&self, node: NodeId) -> Result<(), PlaneError> {
        refused(format!("drain {node}"))
    }

    async fn undrain(&self, node: NodeId) -> Result<(), PlaneError> {
        refused(format!("undrain {node}"))
    }

    async fn remove(&self, node: NodeId, loss: ContentLossPolicy) -> Result<(), PlaneError> {
        refused(format!("remove {node}, loss {loss:?}"))
    }

    async fn join(&self, address: &str) -> Result<(), PlaneError> {
        if address == "nobody" { Err(PlaneError::Unavailable("no route".into())) } else { Ok(()) }
    }
}

#[tokio::test]
async fn views_are_followed_and_repeated_until_the_node_stops() {
    let echo = Echo::new();
    let server = Server::of_cluster(echo.clone()).await;
    let client = ClusterClient::dial(&NodeDialer::plain(), &server.address).unwrap();
    let mut views = client.watch_views().await.unwrap();
    let mut next = async || timeout(HANG, views.next()).await.unwrap();
    assert_eq!(next().await.unwrap().unwrap(), view(1));
    assert_eq!(
        next().await.unwrap().unwrap(),
        view(1),
        "it is told again while there is no newer one"
    );
    echo.views.send_replace(view(2));
    while next().await.unwrap().unwrap() != view(2) {}
    server.stop.cancel();
    while next().await.is_some() {}
    assert_eq!(timeout(HANG, server.stopped()).await.unwrap(), ServeOutcome::Drained);
}

#[tokio::test]
async fn admin_requests_and_rejection_reasons_round_trip() {
    let server = Server::of_cluster(Echo::new()).await;
    let client = ClusterClient::dial(&NodeDialer::plain(), &server.address).unwrap();
    assert_eq!(client.status().await.unwrap().term, 7);
    assert_eq!(client.activity().await.unwrap(), activity());
    let changes = vec![AuditedChange {
        time: "2026-12-23T05:15:00.000000000Z".to_owned(),
        request: "r1".to_owned(),
        user: "ann".to_owned(),
        action: "PUT".to_owned(),
        object: "/v2/app/manifests/v1".to_owned(),
        status: 201,
    }];
    client.report_audit(changes.clone()).await.unwrap();
    assert_eq!(client.activity().await.unwrap().changes, changes);
    let node = NodeId(0xbeef);
    let removals = [
        client.remove(node, ContentLossPolicy::Refused).await,
        client.remove(node, ContentLossPolicy::Accepted).await,
    ];
    let refusals =
        [client.drain(node).await, client.undrain(node).await].into_iter().chain(removals);
    let acts =
        ["drain NODE", "undrain NODE", "remove NODE, loss Refused", "remove NODE, loss Accepted"];
    for (refusal, act) in refusals.zip(acts) {
        let expected = act.replace("NODE", &node.to_string());
        assert!(matches!(refusal, Err(PlaneError::Refused { reason }) if reason == expected));
    }
    client.join("n1:9090").await.unwrap();
    assert!(
        matches!(client.join("nobody").await, Err(PlaneError::Unavailable(why)) if why.to_string() == "no route")
    );
}

#[tokio::test]
async fn peer_errors_are_distinguished_from_unreachable_peers() {
    let server = Server::of_cluster(Echo::new()).await;
    let transport = PeerTransport::new(NodeDialer::plain());
    let large = Bytes::from(vec![7; 10_000_000]);
    assert_eq!(transport.call(&server.address, large.clone(), WITHIN).await.unwrap(), large);
    let failed = transport.call(&server.address, "fail".into(), WITHIN).await;
    assert!(matches!(failed, Err(PeerError::Failed { .. })), "{failed:?}");
    let overdue = transport.call(&server.address, "wait".into(), Duration::from_millis(20)).await;
    assert!(matches!(overdue, Err(PeerError::Unreachable { .. })), "{overdue:?}");
    for nowhere in ["127.0.0.1:1", "not an address"] {
        let unreachable = transport.call(nowhere, Bytes::new(), WITHIN).await;
        assert!(matches!(unreachable, Err(PeerError::Unreachable { .. })), "{unreachable:?}");
    }
}

#[tokio::test]
async fn a_node_without_a_cluster_says_so() {
    let server = Server::start(Arc::new(zot_contract::MemoryRegistry::default()), 0).await;
    let client = ClusterClient::dial(&NodeDialer::plain(), &server.address).unwrap();
    assert!(matches!(client.status().await, Err(PlaneError::Unavailable(_))));
}

#[tokio::test]
async fn changes_are_reported_after_a_first_empty_report() {
    let server = Server::of_cluster(Echo::new()).await;
    let client = ClusterClient::dial(&proving(b"secret of the cluster"), &server.address).unwrap();
    let reports: Vec<RegistryChanges> =
        client.watch_changes().await.unwrap().take(3).map(Result::unwrap).collect().await;
    assert_eq!(
        reports,
        [RegistryChanges::default(), RegistryChanges::of_anything(), RegistryChanges::default()],
        "the last one says that the node is there"
    );
}

/// Makes each kind of call that needs a proof, and returns the errors: `None` for a call that
/// succeeds.
async fn refusals(dialer: &NodeDialer, address: &str) -> Vec<Option<PlaneError>> {
    let (client, node) = (ClusterClient::dial(dialer, address).unwrap(), NodeId(1));
    vec![
        client.watch_views().await.err(),
        client.status().await.err(),
        client.report_audit(Vec::new()).await.err(),
        client.join("n1:9090").await.err(),
        client.drain(node).await.err(),
        client.undrain(node).await.err(),
        client.remove(node, ContentLossPolicy::Accepted).await.err(),
    ]
}

#[tokio::test]
async fn every_call_needs_a_proof_where_the_cluster_expects_one() {
    let server = Server::of_cluster(Echo::strict()).await;
    for refusal in refusals(&NodeDialer::plain(), &server.address).await {
        assert!(matches!(refusal, Some(PlaneError::Disbelieved(_))), "{refusal:?}");
    }
    let unproven =
        PeerTransport::new(NodeDialer::plain()).call(&server.address, "vote".into(), WITHIN).await;
    assert!(matches!(unproven, Err(PeerError::Disbelieved { .. })), "{unproven:?}");

    let member = proving(b"secret of the cluster");
    let answers = refusals(&member, &server.address).await;
    let reached = |answer: &Option<PlaneError>| match answer {
        None => true,
        Some(PlaneError::Refused { reason }) => {
            reason.contains("drain") || reason.contains("remove")
        }
        Some(_) => false,
    };
    assert!(answers.iter().all(reached), "{answers:?}");
    assert_eq!(
        PeerTransport::new(member).call(&server.address, "vote".into(), WITHIN).await.unwrap(),
        "vote"
    );
}

#[tokio::test]
async fn a_process_that_knows_one_more_secret_is_admitted() {
    let server = Server::of_cluster(Echo::strict()).await;
    for secrets in
        [["a newer secret", "secret of the cluster"], ["secret of the cluster", "an older secret"]]
    {
        let member = NodeDialer::plain()
            .proving(ClaimKeys::new(secrets.map(|secret| ClaimKey::new(secret.as_bytes()))));
        assert_eq!(
            PeerTransport::new(member.clone())
                .call(&server.address, "vote".into(), WITHIN)
                .await
                .unwrap(),
            "vote"
        );
        assert!(
            RemoteRegistry::dial(&member, &server.address).unwrap().responds_within(WITHIN).await
        );
    }
}

#[tokio::test]
async fn a_wrong_secret_is_rejected_with_a_reason_even_when_proofs_are_optional() {
    let stranger = proving(b"another secret");
    for echo in [Echo::new(), Echo::strict()] {
        let server = Server::of_cluster(echo).await;
        for refusal in refusals(&stranger, &server.address).await {
            assert!(
                matches!(refusal, Some(PlaneError::Disbelieved(UntrustedCaller::Seal))),
                "{refusal:?}"
            );
        }
        let refused =
            PeerTransport::new(stranger.clone()).call(&server.address, "vote".into(), WITHIN).await;
        assert!(
            matches!(refused, Err(PeerError::Disbelieved { why: UntrustedCaller::Seal, .. })),
            "{refused:?}"
        );
        assert!(
            !RemoteRegistry::dial(&stranger, &server.address)
                .unwrap()
                .responds_within(WITHIN)
                .await
        );
    }
}
