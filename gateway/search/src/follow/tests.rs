//! The search over a registry that cannot read everything, and while its index changes.

use std::{sync::mpsc, thread};

use futures::{FutureExt as _, stream};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use zot_contract::{
    CallContext, MemoryRegistry, Registry, RegistryCall, RegistryGate, RegistryMethod, Result,
    UserRecord, suite::SuiteClient,
};

use super::*;
use crate::SearchedRegistry;

/// A registry that refuses to describe the images of the repository `broken`.
#[derive(Debug, Default)]
struct Faulty {
    memory: MemoryRegistry,
    /// The next calls that it refuses.
    refusals: Mutex<usize>,
}

impl RegistryGate for Faulty {
    fn admit(&self, _: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        let mut refusals = self.refusals.lock();
        match (call.method, call.scope.repository()) {
            (RegistryMethod::DescribeImages | RegistryMethod::FindScans, Some(name))
                if name.as_str() == "broken" && *refusals > 0 =>
            {
                *refusals -= 1;
                Err(RegistryError::Unavailable {
                    what: "storage",
                    retry_after: Duration::ZERO,
                    source: "a sector is bad".into(),
                })
            }
            _ => Ok(&self.memory),
        }
    }
}

/// A search over the repositories `broken` and `whole`, each with three images.
async fn search() -> (Arc<Faulty>, Arc<ImageSearch>) {
    let faulty = Arc::new(Faulty::default());
    let registry: Arc<dyn Registry> = faulty.clone();
    for name in ["broken", "whole"] {
        for (seed, tag) in ["v1", "v2", "v3"].into_iter().enumerate() {
            SuiteClient::new(&registry, name).push_image(seed as u64, &[tag]).await;
        }
    }
    (faulty, ImageSearch::new(SearchedRegistry::untrusted(registry)))
}

/// The numbers of tags and of described manifests of a repository.
fn found(search: &ImageSearch, name: &str) -> (usize, usize) {
    search
        .index
        .read()
        .repositories
        .get(name)
        .map_or((0, 0), |found| (found.tags.len(), found.manifests.len()))
}

#[tokio::test]
async fn an_image_that_cannot_be_read_lacks_its_details_and_the_others_do_not() {
    let (registry, search) = search().await;
    let task = |subjects| IndexingTask::Repository("broken".parse().unwrap(), subjects);
    *registry.refusals.lock() = 2;
    assert!(matches!(
        search.read(&task(StaleSubjects::All), false).await.outcome,
        IndexingOutcome::Failed
    ));
    assert_eq!(found(&search, "broken"), (0, 0));
    let IndexingOutcome::Partly(missing) =
        search.read(&task(StaleSubjects::All), true).await.outcome
    else {
        panic!("one call was refused")
    };
    assert_eq!((missing.len(), found(&search, "broken")), (1, (3, 2)));
    assert!(matches!(
        search.read(&task(StaleSubjects::These(missing)), true).await.outcome,
        IndexingOutcome::Whole
    ));
    assert_eq!(found(&search, "broken"), (3, 3));
}

#[tokio::test]
async fn an_image_whose_tag_is_a_digest_is_found_and_a_signature_is_not() {
    let (registry, search) = search().await;
    let registry: Arc<dyn Registry> = registry;
    let client = SuiteClient::new(&registry, "named");
    let image = client.push_image(1, &["v1", &format!("sha256-{}", "0".repeat(64))]).await.digest;
    client.push_signature(&image).await;
    let task = IndexingTask::Repository("named".parse().unwrap(), StaleSubjects::All);
    for _ in 0..2 {
        search.read(&task, false).await;
        assert_eq!(found(&search, "named"), (2, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn searches_are_answered_although_images_can_never_be_read() {
    let (registry, search) = search().await;
    *registry.refusals.lock() = usize::MAX;
    tokio::spawn(Arc::clone(&search).follow(stream::pending().boxed()));
    let answered = async { while search.complete().await.is_err() {} };
    timeout(Duration::from_secs(60), answered).await.unwrap();
    assert_eq!([found(&search, "broken"), found(&search, "whole")], [(3, 0), (3, 3)]);
    *registry.refusals.lock() = 0;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(found(&search, "broken"), (3, 3), "it is tried again");
}

#[tokio::test]
async fn users_do_not_wait_while_the_index_changes() {
    let (_, search) = search().await;
    tokio::spawn(Arc::clone(&search).follow(stream::pending().boxed()));
    search.complete().await.unwrap();
    let changing = search.index.write();
    let (searched, runtime, (answer, answers)) =
        (Arc::clone(&search), Handle::current(), mpsc::channel());
    thread::spawn(move || {
        let _entered = runtime.enter();
        searched.note_user(&"alice".parse().unwrap(), &UserRecord::default());
        assert!(searched.has(&"app".parse().unwrap()).now_or_never().is_none(), "it yields");
        answer.send(searched.complete().now_or_never()).unwrap();
    });
    let answered = answers.recv_timeout(Duration::from_secs(10));
    drop(changing);
    assert_eq!(answered, Ok(Some(Ok(()))));
}

#[tokio::test]
async fn a_query_has_a_pushed_repository_read_and_does_without_one_that_fails() {
    let (registry, search) = search().await;
    tokio::spawn(Arc::clone(&search).follow(stream::pending().boxed()));
    search.complete().await.unwrap();
    *registry.refusals.lock() = usize::MAX;
    for name in ["broken", "whole"] {
        SuiteClient::new(&search.observed_registry(), name).push_image(4, &["v4"]).await;
    }
    assert_eq!(found(&search, "whole"), (3, 3), "a push reads nothing");
    search.acknowledged.wait_until_indexed().await;
    assert_eq!([found(&search, "broken"), found(&search, "whole")], [(3, 3), (4, 4)]);
    assert!(search.acknowledged.wait_until_indexed().now_or_never().is_some());
}
