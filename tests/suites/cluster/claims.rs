//! Nodes accept only gateways that know the secret of their cluster.

use serde_json::json;
use zot_tests::{Cluster, Image, wait};

const SECRET: &str = "a secret of this cluster";
const OTHER: &str = "the secret of another one";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_with_another_secret_can_do_nothing() {
    let mut cluster = Cluster::builder().set("/cluster/claimKey", SECRET).start().await;
    // Gateways are ready before every node has the first view.
    cluster.gateway(1).client().patient().push_image("app", "v1", &Image::small(1)).await;

    // The same with a secret from a file.
    let file = cluster.directory().join("claim.key");
    std::fs::write(&file, format!("{SECRET}\n")).unwrap();
    assert!(cluster.gateway(1).terminate().await.success());
    cluster.gateway(1).set("/cluster/claimKey", json!(null));
    cluster.gateway(1).set("/cluster/claimKeyFile", json!(file));
    cluster.start().await;
    cluster.gateway(1).client().get_manifest("app", "v1").await.expect(200);

    // Without one, the secret is the key by which repositories are spread, which is in all
    // examples.
    assert!(cluster.gateway(0).terminate().await.success());
    cluster.gateway(0).set("/cluster/claimKey", json!(null));
    cluster.gateway(0).spawn();
    for logged in
        ["has a different `cluster.claimKey` than this gateway", "is published with the examples"]
    {
        wait::until("the gateway says what is wrong", async || {
            cluster.gateways()[0].logs().text().contains(logged)
        })
        .await;
    }
    assert!(!cluster.gateways()[1].logs().text().contains("is published with the examples"));
    let other = cluster.gateway(0).client();
    // It calls the nodes before it opens its port.
    wait::until("the gateway listens", async || other.get("/readyz").try_send().await.is_ok())
        .await;
    other.get_manifest("app", "v1").await.expect_error(503, "UNAVAILABLE");
    other.post("/v2/app/blobs/uploads/").await.expect_error(503, "UNAVAILABLE");
    // Nor can its configuration file change the cluster.
    for (command, arguments) in [
        ("status", &[][..]),
        ("drain", &["node-1"]),
        ("remove", &["node-1", "--lose-repositories"]),
    ] {
        let refusal = cluster.refuses(command, arguments).await;
        assert!(refusal.contains("has a different `cluster.claimKey` than"), "{refusal}");
    }
    cluster.gateway(1).client().get_manifest("app", "v1").await.expect(200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_another_secret_is_named_and_disturbs_no_other() {
    let mut cluster = Cluster::builder().set("/cluster/claimKey", SECRET).start().await;
    assert!(cluster.node(2).terminate().await.success());
    cluster.node(2).set("/cluster/claimKey", OTHER);
    cluster.node(2).spawn();
    let is_named = async || {
        cluster.shows("status").await.contains("node-2 has a different `cluster.claimKey` than")
    };
    wait::until("the status names the node", is_named).await;
    // Each node has a disk of its own: only what is on that one cannot be served.
    let (client, mut number) = (cluster.gateways()[0].client(), 0);
    while !cluster.gateways()[0]
        .logs()
        .text()
        .contains("node-2 has a different `cluster.claimKey` than this gateway")
    {
        let reply = client.get_manifest(&format!("app-{number}"), "v1").await;
        assert!(reply.status == 404 || reply.status == 503, "{reply:?}");
        number += 1;
    }
    let status = cluster
        .status_in_which("the others take it for down", |status| {
            status.up() == ["node-0", "node-1"]
        })
        .await;
    assert_eq!(status.states["node-2"], "down");
}
