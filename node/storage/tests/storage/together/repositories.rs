//! Tests of the limit on the number of repositories.

use std::sync::Arc;

use futures::{FutureExt, future::join_all};
use zot_contract::{Registry, RegistryError, suite::SuiteClient};
use zot_ports::metadata::MetadataStore;
use zot_storage::{Engine, RepositoryLimit};

use super::{
    Stores,
    faults::{Event, EventfulMetadata},
};

/// A client of a process that allows `limit` repositories in all `stores`, and serves those of the
/// first.
fn client(limit: u64, stores: &[&Stores], repository: &str) -> SuiteClient {
    let engines: Vec<Engine> = stores.iter().map(|stores| stores.engine()).collect();
    let limit = RepositoryLimit::new(limit, engines.iter().map(|engine| &engine.content));
    let engine = engines[0].clone().with_repository_limit(limit);
    let registry: Arc<dyn Registry> = Arc::new(engine);
    SuiteClient::new(&registry, repository)
}

async fn is_refused(client: &SuiteClient) -> bool {
    let document = client.image(7).await;
    match client.put(document.push(&["v1"])).await {
        Ok(_) => false,
        Err(RegistryError::TooManyRepositories { repository, limit }) => {
            assert_eq!((repository, limit), (client.repository.clone(), 2));
            true
        }
        Err(error) => panic!("{error:?}"),
    }
}

#[tokio::test]
async fn only_new_repositories_beyond_the_limit_are_refused() {
    let stores = Stores::new();
    let of = |name| client(2, &[&stores], name);
    assert!(!is_refused(&of("a")).await);
    assert!(!is_refused(&of("b")).await);
    assert!(is_refused(&of("c")).await);
    assert!(!is_refused(&of("a")).await);
    assert!(!is_refused(&client(0, &[&stores], "c")).await, "zero allows any number");
}

#[tokio::test]
async fn the_repositories_of_all_stores_count() {
    let (one, other) = (Stores::new(), Stores::new());
    assert!(!is_refused(&client(2, &[&one, &other], "a")).await);
    assert!(!is_refused(&client(2, &[&other, &one], "b/c")).await);
    assert!(is_refused(&client(2, &[&one, &other], "c")).await);
}

#[tokio::test]
async fn pushes_at_the_same_time_exceed_the_limit_by_their_number_at_most() {
    let stores = Stores::new();
    let pushes = (0..5).map(|number| {
        let client = client(2, &[&stores], &format!("r{number}"));
        async move { is_refused(&client).await }
    });
    let refused = join_all(pushes).await.into_iter().filter(|refused| *refused).count();
    assert!(refused <= 3, "{refused} of 5 were refused");
    assert!(is_refused(&client(2, &[&stores], "later")).await);
}

#[tokio::test]
async fn a_repository_that_another_process_creates_meanwhile_is_no_new_one() {
    let stores = Stores::new();
    assert!(!is_refused(&client(2, &[&stores], "a")).await);
    let other = client(2, &[&stores], "b");
    let event: Event = Box::new(move || {
        async move {
            assert!(!is_refused(&other).await);
            Ok(())
        }
        .boxed()
    });
    // The last commit of the push is that of the manifest.
    let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, 2, event));
    let eventful =
        Stores { metadata: metadata.clone() as Arc<dyn MetadataStore>, ..stores.clone() };
    assert!(!is_refused(&client(2, &[&eventful], "b")).await);
    assert!(metadata.happened());
}
