//! The suites of the ports, and the number of calls that an engine makes.

use std::sync::Arc;

use zot_contract::{
    Registry,
    suite::{RegistryFixture, SuiteClient, content, registry_suite},
};
use zot_dynamodb::{DynamoCallCounts, DynamoMetadata, DynamoOperation};
use zot_ports::{
    blobs::MemoryBlobs,
    metadata::{CommitOutcome, RowCondition},
    sessions::MemorySessions,
    testing::metadata_suite,
};
use zot_storage::Engine;

use crate::{one_table, open, put, server, tables, tag, version};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn tables_keep_the_contract_of_metadata() {
    let server = server().await;
    metadata_suite(&open(&tables(&server.endpoint())).await).await;
    metadata_suite(&open(&one_table(&server.endpoint())).await).await;
}

fn engine(metadata: Arc<DynamoMetadata>) -> Engine {
    Engine::new(metadata, Arc::<MemoryBlobs>::default(), Arc::<MemorySessions>::default(), true)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn an_engine_over_tables_keeps_the_contract() {
    let server = server().await;
    registry_suite(async || {
        RegistryFixture::new(engine(Arc::new(open(&one_table(&server.endpoint())).await)))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn of_writers_that_race_one_wins() {
    let server = server().await;
    let config = tables(&server.endpoint());
    // DynamoDB cannot tell them from two processes.
    let stores = [open(&config).await, open(&config).await];
    let key = tag("race", "a");
    let race = async |expect| {
        let writers =
            (0..16).map(|number| put(&stores[number % 2], key.clone(), expect, number.to_string()));
        let outcomes = futures::future::join_all(writers).await;
        outcomes
            .into_iter()
            .filter(|outcome| *outcome.as_ref().unwrap() == CommitOutcome::Committed)
            .count()
    };
    assert_eq!(race(RowCondition::Absent).await, 1);
    for _ in 0..5 {
        let current = version(&stores[0], &key).await;
        assert_eq!(race(RowCondition::Version(current)).await, 1);
    }
    assert_eq!(race(RowCondition::Present).await, 16);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn tags_that_are_pushed_at_once_through_several_processes_are_all_there() {
    let server = server().await;
    let config = tables(&server.endpoint());
    let blobs = Arc::<MemoryBlobs>::default();
    let mut clients = Vec::new();
    for _ in 0..3 {
        let metadata = Arc::new(open(&config).await);
        let registry: Arc<dyn Registry> =
            Arc::new(Engine::new(metadata, blobs.clone(), Arc::<MemorySessions>::default(), true));
        clients.push(SuiteClient::new(&registry, "app"));
    }
    // All manifests need the same blobs, so that their transactions change the same rows.
    let image = clients[0].image(1).await;
    let push = async |number: usize| {
        let image = image.clone().annotation("number", &number.to_string());
        clients[number % 3].put(image.push(&[&format!("t{number:02}")])).await
    };
    let pushed = futures::future::join_all((0..24).map(push)).await;
    assert!(pushed.iter().all(Result::is_ok), "{pushed:?}");
    assert_eq!(
        clients[1].tags().await,
        (0..24).map(|number| format!("t{number:02}")).collect::<Vec<_>>()
    );
}

/// Returns the calls that `work` makes.
async fn calls<T>(
    metadata: &DynamoMetadata,
    what: &str,
    work: impl Future<Output = T>,
) -> (DynamoCallCounts, T) {
    let before = metadata.calls();
    let done = work.await;
    let calls = metadata.calls().since(&before);
    println!("{what}: {} calls {calls:?}", calls.total());
    (calls, done)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn a_push_and_a_pull_are_few_calls() {
    let server = server().await;
    let metadata = Arc::new(open(&one_table(&server.endpoint())).await);
    let registry: Arc<dyn Registry> = Arc::new(engine(metadata.clone()));
    let client = SuiteClient::new(&registry, "app/web");

    let (pushed, layer) =
        calls(&metadata, "push of a blob", client.push_blob(content::blob_of(1, 1000))).await;
    assert_eq!(
        (pushed.of(DynamoOperation::TransactWriteItems), pushed.total()),
        (1, 2),
        "{pushed:?}"
    );
    let image = client.image(2).await;
    let push = image.push(&["v1"]);
    let (pushed, _) =
        calls(&metadata, "push of a manifest with two blobs", client.put(push.clone())).await;
    assert_eq!(
        (pushed.of(DynamoOperation::TransactWriteItems), pushed.total()),
        (1, 2),
        "{pushed:?}"
    );
    let (pushed, _) =
        calls(&metadata, "push of the manifest again", client.put(push.clone())).await;
    assert_eq!(
        (pushed.of(DynamoOperation::TransactWriteItems), pushed.total()),
        (1, 2),
        "{pushed:?}"
    );
    let operation =
        zot_contract::OperationAttempt { id: zot_contract::OperationId::new(), again: false };
    let attempt = SuiteClient { cx: client.cx.clone().attempting(operation), ..client.clone() };
    let (pushed, _) =
        calls(&metadata, "push of the manifest that others may be asked for", attempt.put(push))
            .await;
    assert_eq!(
        (pushed.of(DynamoOperation::TransactWriteItems), pushed.total()),
        (1, 2),
        "{pushed:?}"
    );

    let (pulled, _) = calls(&metadata, "pull of a manifest by tag", client.get("v1")).await;
    assert_eq!((pulled.of(DynamoOperation::GetItem), pulled.total()), (2, 2), "{pulled:?}");
    let (pulled, _) = calls(&metadata, "pull of a small blob", client.read(&layer)).await;
    assert_eq!((pulled.of(DynamoOperation::GetItem), pulled.total()), (2, 2), "{pulled:?}");
    let (listed, _) = calls(&metadata, "list of tags", client.tags()).await;
    assert_eq!((listed.of(DynamoOperation::Query), listed.total()), (1, 1), "{listed:?}");
}
