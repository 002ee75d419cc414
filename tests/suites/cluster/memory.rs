//! The memory of gateway and node for transfers, with bytes in S3.

use zot_tests::{Cluster, transfers, wait};

use crate::start::{print_note, shared};

const MIB: u64 = 1 << 20;

/// The number of concurrent transfers, and the bytes that each has sent. Together they stay below
/// the budget.
const TRANSFERS: usize = 200;
const SENT_BYTES: usize = 1 << 20;

/// The most memory of a node for uploads with so many bytes: little more than the bytes themselves.
const UPLOADS_BYTES_MAX: u64 = 340 * MIB;

/// The most memory of the processes with as many downloads. For each, the node has a piece that
/// waits to be sent and the bytes that the HTTP library has read ahead, together less than 0.8 MiB.
const NODE_BYTES_MAX: u64 = UPLOADS_BYTES_MAX + TRANSFERS as u64 * 8 * MIB / 10;
/// The gateway took 154 MiB for the uploads, and has up to four pieces of 256 KiB for each
/// download. How many depends on the machine.
const GATEWAY_BYTES_MAX: u64 = (180 + TRANSFERS as u64) * MIB;

/// Returns the peak memory of the gateway and the node.
fn peaks(cluster: &Cluster) -> (u64, u64) {
    let peak =
        |members: &[zot_tests::cluster::Member]| members[0].memory_peak_bytes().unwrap_or_default();
    (peak(cluster.gateways()), peak(cluster.nodes()))
}

fn print_peaks(cluster: &Cluster, what: &str) -> (u64, u64) {
    let (gateway, node) = peaks(cluster);
    print_note(&format!(
        "{what}: the gateway took {} MiB, the node {} MiB",
        gateway / MIB,
        node / MIB
    ));
    (gateway, node)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn two_hundred_transfers_under_way_take_bounded_memory() {
    let builder = shared().await;
    let cluster = builder.sized(1, 1).tolerate_errors("reap-uploads failed").start().await;
    let client = cluster.gateways()[0].client();
    let digest = transfers::push(&client, "app", 0, 16).await;

    let uploads = transfers::uploads_under_way(&client, "app", TRANSFERS, SENT_BYTES).await;
    let all = TRANSFERS as u64 * SENT_BYTES as u64;
    wait::until("the node has taken everything in", async || peaks(&cluster).1 > all).await;
    let (_, node) = print_peaks(&cluster, &format!("{TRANSFERS} uploads under way"));
    assert!(node <= UPLOADS_BYTES_MAX);

    let pulls = transfers::pulls_under_way(&client, "app", &digest, TRANSFERS).await;
    assert_eq!((uploads.len(), pulls.len()), (TRANSFERS, TRANSFERS));
    let (gateway, node) =
        print_peaks(&cluster, &format!("{TRANSFERS} uploads and {TRANSFERS} downloads under way"));
    assert!(gateway <= GATEWAY_BYTES_MAX && node <= NODE_BYTES_MAX);
}
