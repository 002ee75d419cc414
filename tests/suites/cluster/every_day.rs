//! The life of a cluster: its secret changes, every machine is replaced, and in the end no node is
//! left.

use std::{fs, path::PathBuf};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use zot_tests::{
    Cluster, Image,
    cluster::Member,
    sandbox::Output,
    stall::{assert_in_time, unless_stalled},
    wait,
};

use crate::{
    start::{STALL, print_note, repositories, shared},
    worker::Worker,
};

const OLD: &str = "the secret of last year";
const NEW: &str = "the secret of this year";

/// The file with the secret of a process. Each machine has its own.
fn secret_of(member: &Member) -> PathBuf {
    member.directory().join("claim.key")
}

fn members(cluster: &Cluster) -> Vec<&Member> {
    cluster.gateways().iter().chain(cluster.nodes()).collect()
}

/// Writes the secrets of some members, and waits until all of them have logged `line`.
async fn write(members: &[&Member], text: &str, line: &str) {
    for member in members {
        fs::write(secret_of(member), text).unwrap();
    }
    wait::until(line, async || members.iter().all(|member| member.logs().text().contains(line)))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_cluster_outlives_its_secret_and_all_of_its_machines() {
    // The worker does not retry, so it fails if the machine stands still.
    unless_stalled(STALL, outlive_secret_and_machines).await;
}

async fn outlive_secret_and_machines() {
    let builder = shared().await;
    let mut cluster =
        builder.tolerate_errors("could not load the new `cluster.claimKeyFile`").prepare();
    let later = cluster.directory().join("claim.key");
    fs::write(&later, NEW).unwrap();
    cluster.set("/cluster/claimKeyFile", later.to_str().unwrap());
    for number in 0..3 {
        let file = secret_of(cluster.node(number));
        cluster.node(number).set("/cluster/claimKeyFile", file.to_str().unwrap());
    }
    for number in 0..2 {
        let file = secret_of(cluster.gateway(number));
        cluster.gateway(number).set("/cluster/claimKeyFile", file.to_str().unwrap());
    }
    members(&cluster).iter().for_each(|member| fs::write(secret_of(member), OLD).unwrap());
    cluster.start().await;
    cluster.all_nodes_up().await;
    let front = cluster.front().await;
    for repository in repositories() {
        front.client().patient().push_image(&repository, "v1", &Image::small(1)).await;
    }

    the_secret_changes(&mut cluster, &front).await;
    all_nodes_are_replaced(&mut cluster).await;
    no_node_is_left(&mut cluster).await;
}

async fn the_secret_changes(cluster: &mut Cluster, front: &zot_tests::Front) {
    let worker = Worker::start(front.client());
    let (both, has_new) =
        (format!("{NEW}\nold: {OLD}\n"), "this process has the new cluster secret");
    write(&[&cluster.gateways()[0], &cluster.nodes()[1]], &both, has_new).await;
    // One process restarts while the others have the old secret.
    assert!(cluster.node(1).terminate().await.success());
    cluster.node(1).spawn();
    cluster.all_nodes_up().await;
    write(&[&cluster.gateways()[1], &cluster.nodes()[0], &cluster.nodes()[2]], &both, has_new)
        .await;
    // The status leaves out a node that is still starting, or that responds late.
    let mut status = String::new();
    let all_have_it = wait::within(wait::PATIENCE, async || {
        status = cluster.shows("status").await;
        status.lines().filter(|line| line.trim_end().ends_with(" new")).count() == 3
    });
    assert_in_time(all_have_it.await, status);

    let ends = "expires in this process in 24 hours";
    write(&members(cluster), NEW, ends).await;
    write(&[&cluster.nodes()[0]], "short", "could not load the new `cluster.claimKeyFile`").await;
    fs::write(secret_of(&cluster.nodes()[0]), NEW).unwrap();
    let requests = worker.stop().await;
    print_note(&format!("{requests} requests while the secret changed, none failed"));
}

async fn all_nodes_are_replaced(cluster: &mut Cluster) {
    for _ in 0..3 {
        cluster.add_node();
    }
    cluster.all_nodes_up().await;
    for name in ["node-0", "node-1", "node-2"] {
        cluster.remove(name).await;
        cluster.forget_node(0);
    }
    let correction = format!("\"nodes\": {:?}", addresses(cluster).await);
    let is_warned = async || {
        cluster.gateways()[0]
            .logs()
            .text()
            .replace('\\', "")
            .contains("no longer members of the cluster")
    };
    wait::until("the gateway warns of its configuration", is_warned).await;
    assert!(cluster.gateway(0).terminate().await.success());
    let lost = "3 of 3 are no longer members of the cluster";
    reports(|| cluster.gateways()[0].run("verify", &[]), &[lost, &correction]).await;
    reports(|| cluster.nodes()[0].verify(), &[lost]).await;
    // Only Redis leads from the file to the new nodes.
    let examined = [r#""name": "node-3""#, r#""name": "node-4""#, r#""name": "node-5""#];
    reports(|| cluster.gateways()[0].run("doctor", &["--json"]), &examined).await;
    cluster.gateway(0).spawn();
    cluster.ready().await;
    cluster.gateway(0).client().patient().get_manifest(&repositories()[0], "v1").await.expect(200);
}

/// Waits until a command prints all `texts`. It leaves out nodes that take a second to respond.
async fn reports(command: impl Fn() -> Output, texts: &[&str]) {
    let mut told = String::new();
    let has_all = wait::within(wait::PATIENCE, async || {
        let output = command();
        told = (output.stdout + &output.stderr).replace('\\', "");
        texts.iter().all(|text| told.contains(text))
    });
    assert_in_time(has_all.await, format!("{texts:?} in {told}"));
}

/// The addresses of the nodes, in the order in which the cluster names them.
async fn addresses(cluster: &Cluster) -> Vec<String> {
    let mut status = serde_json::Value::Null;
    wait::until("a node responds in time", async || {
        let output = cluster.gateways()[0].run("cluster status", &["--json"]);
        status = serde_json::from_str(&output.stdout).unwrap_or_default();
        status["view"]["members"].is_array()
    })
    .await;
    let members = status["view"]["members"].as_array().unwrap();
    members.iter().map(|member| member["address"].as_str().unwrap().to_owned()).collect()
}

/// An open connection gets one refusal, and then has to be made again: a load balancer then chooses
/// another gateway.
async fn no_node_is_left(cluster: &mut Cluster) {
    let ask = format!("GET /v2/{}/manifests/v1 HTTP/1.1\r\nHost: x\r\n\r\n", repositories()[0]);
    let mut open = TcpStream::connect(cluster.gateway(0).address()).await.unwrap();
    open.write_all(ask.as_bytes()).await.unwrap();
    assert!(open.read(&mut [0; 65536]).await.unwrap() > 0);
    (0..3).for_each(|node| cluster.node(node).kill9());
    open.write_all(ask.as_bytes()).await.unwrap();
    let mut answer = String::new();
    open.read_to_string(&mut answer).await.unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 503") && answer.contains("\r\nConnection: close\r\n"),
        "{answer}"
    );
    assert_eq!(answer.matches("HTTP/1.1").count(), 1, "{answer}");
    assert_eq!(cluster.gateway(0).client().get("/readyz").await.status, 503);
}
