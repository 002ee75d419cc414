//! One row of the table: a fault in a cluster while users run all actions, and the recovery.

use futures::future::join_all;
use serde_json::json;
use zot_services::OpenIdProvider;
use zot_tests::{
    Client, Cluster, Sandbox,
    browser::{REGISTRY, auth, callback},
    cluster::{Builder, Services},
    print_note,
};

use super::{
    cells::{
        CACHED, COLUMNS, COLUMNS_OF_CACHE, Cell, Column, Expected, NEW, PUSHED, REPOSITORIES,
        Unserved, pull, push, repository, tag,
    },
    clean_up::{self, CleanUp, EXPIRY},
    loss::Loss,
};
use crate::rounds::is_full_run;

/// The rights of anonymous clients.
const ACTIONS: [&str; 4] = ["read", "create", "update", "delete"];
/// The number of pulls after which a node certainly has a blob in its cache.
const PULLS: usize = 2;

/// Causes a fault in a cluster. Fails the test unless every column has the expected result. Prints
/// the row.
pub(super) async fn row(loss: Loss, expected: [Expected; 5], clean_up: CleanUp) {
    let is_on_postgresql = !is_full_run() && loss.suits_any_database();
    let mut endpoints = if is_on_postgresql {
        Services::shared_with_postgresql().await
    } else {
        Services::shared().await.endpoints()
    };
    let there = if loss.is_of_upstream() { Some(Sandbox::start().await) } else { None };
    let mut upstream = there.as_ref().map(Sandbox::url).unwrap_or_default();
    let mut way = loss.between(&mut endpoints, &mut upstream).await;
    let provider = OpenIdProvider::start(&callback()).await;
    let share = if is_on_postgresql { Builder::shared_with_redis } else { Builder::shared };
    let builder = loss.tolerating(share(Cluster::builder().sized(1, 3), &endpoints));
    let builder = builder
        .set("/storage/uploadExpiry", EXPIRY)
        .set("/http/externalUrl", REGISTRY)
        .set("/http/auth", auth(&provider.issuer()));
    let mut cluster = builder
        .set("/http/accessControl", json!({"repositories": {"**": {"anonymousPolicy": ACTIONS}}}))
        .prepare();
    if is_full_run() {
        // The table shows the default.
        cluster.set("/http/limits/outageWait", "20s");
    }
    if there.is_some() {
        let directory = cluster.directory().join("downloads");
        cluster.set("/extensions/sync", json!({"downloadDir": directory, "registries": [{"urls": [upstream], "onDemand": true}]}));
    }
    for number in 0..cluster.nodes().len() {
        let directory = cluster.directory().join(format!("cache-{number}"));
        cluster
            .node(number)
            .set("/storage/blobCache/directory", directory.to_str().expect("a readable path"));
    }
    loss.prepare(&mut cluster, &way);
    cluster.start().await;
    cluster.all_nodes_up().await;
    let client = cluster.gateway(0).client();
    prepare(&there.as_ref().map_or_else(|| client.clone(), Sandbox::client), &client).await;
    clean_up::has_run(&cluster).await;
    loss.strike(&mut cluster, &mut way).await;
    let columns = if there.is_some() { COLUMNS_OF_CACHE } else { COLUMNS };
    let cells = columns.into_iter().zip(expected);
    let cells = join_all(cells.map(|(column, expected)| Cell::try_out(&client, column, expected)));
    let observed = async { (cells.await, clean_up.is_seen(&cluster).await) };
    let (cells, is_seen) = loss.during(&way, observed).await;
    let told = cells.iter().map(ToString::to_string).chain([if is_seen {
        clean_up.to_string()
    } else {
        "?".to_owned()
    }]);
    print_note(&format!("| {} | {} |", loss.name(), told.collect::<Vec<_>>().join(" | ")));
    loss.heal(&mut cluster, &mut way).await;
    recovered(&client, &cells).await;
    let runs_again = CleanUp::Runs.is_seen(&cluster).await;
    // All checks come last, because the results are useful even if they are not the expected ones.
    let mut wrong: Vec<String> = cells
        .iter()
        .zip(columns)
        .zip(expected)
        .filter_map(|((cell, column), is)| cell.wrong(column, is))
        .collect();
    wrong.extend((!is_seen).then(|| format!("the clean-up is to be {clean_up:?}, and is not")));
    wrong.extend((!runs_again).then(|| "the clean-up does not run again".to_owned()));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Pushes the content that users will pull, and pulls half of it. The servers may be slow, because
/// other tests use them too.
async fn prepare(origin: &Client, client: &Client) {
    let pushes = (0..REPOSITORIES).map(|number| async move {
        for which in [CACHED, NEW] {
            again(async || push(origin, number, which).await).await;
        }
        for _ in 0..PULLS {
            again(async || pull(client, number, CACHED).await).await;
        }
        let tags = format!("/v2/{}/tags/list", repository(number));
        zot_tests::wait::until("what was pulled is here", async || {
            client.get(&tags).await.text().contains(&tag(CACHED))
        })
        .await;
    });
    join_all(pushes).await;
}

/// Waits until everything works again, and checks all acknowledged content.
async fn recovered(client: &Client, cells: &[Cell]) {
    let pushed: Vec<u64> = cells
        [COLUMNS.iter().position(|column| *column == Column::Push).expect("a column")]
    .served()
    .collect();
    for number in 0..REPOSITORIES {
        for which in [CACHED, NEW, PUSHED] {
            if which != PUSHED || pushed.contains(&number) {
                again(async || pull(client, number, which).await).await;
            }
        }
        again(async || push(client, number, PUSHED + 1).await).await;
    }
}

/// Retries until the action succeeds.
async fn again(mut attempt: impl AsyncFnMut() -> Result<(), Unserved>) {
    zot_tests::wait::until("it works again", async || attempt().await.is_ok()).await;
}
