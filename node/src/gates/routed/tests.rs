//! The contract over several stores, and what is particular to routes.

use std::sync::Arc;

use zot_contract::{
    BoxError, Registry,
    suite::{RegistryFixture, SuiteClient, content::blob_of, registry_suite},
};
use zot_macros::boxed;
use zot_storage::{EventQueue, EventRouter};

use super::*;

fn routed() -> RoutedRegistry {
    // The suite's repositories spread over two stores.
    let routes = [("/b".to_owned(), Engine::in_memory()), ("/a".to_owned(), Engine::in_memory())];
    RoutedRegistry::new(Engine::in_memory(), routes.into())
}

#[tokio::test(flavor = "multi_thread")]
async fn several_stores_keep_the_contract() {
    registry_suite(async || RegistryFixture::new(routed())).await;
}

#[tokio::test]
async fn the_first_component_chooses_the_store() {
    let registry = routed();
    let stores = ["/a", "/b"].map(|route| registry.routes[route].clone());
    let registry: Arc<dyn Registry> = Arc::new(registry);
    for name in ["a", "a/x", "a/x/y", "b/x", "c/x"] {
        SuiteClient::new(&registry, name).push_image(1, &["latest"]).await;
    }
    let [a, b] = stores.map(|store| Arc::new(store) as Arc<dyn Registry>);
    assert_eq!(names(&a).await, ["a/x", "a/x/y"]);
    assert_eq!(names(&b).await, ["b/x"]);
    assert_eq!(names(&registry).await, ["a", "a/x", "a/x/y", "b/x", "c/x"]);
}

#[tokio::test]
async fn blobs_are_not_mounted_from_another_store() {
    let registry: Arc<dyn Registry> = Arc::new(routed());
    let digest = SuiteClient::new(&registry, "a/x").push_blob(blob_of(1, 10)).await;
    assert!(!SuiteClient::new(&registry, "b/x").mount(&digest, "a/x").await.unwrap());
    assert!(SuiteClient::new(&registry, "a/y").mount(&digest, "a/x").await.unwrap());
}

async fn names(registry: &Arc<dyn Registry>) -> Vec<String> {
    let page = zot_contract::PageRequest::first(100);
    let page =
        registry.list_repositories(&zot_contract::CallContext::internal(), &page).await.unwrap();
    page.entries.iter().map(ToString::to_string).collect()
}

/// Gives all repositories one audit log.
#[derive(Debug)]
struct OneLog;

#[boxed]
impl EventRouter for OneLog {
    async fn queues(&self, _: &RepositoryName) -> std::result::Result<Vec<EventQueue>, BoxError> {
        Ok(Vec::new())
    }

    fn audit_log(&self, _: &RepositoryName) -> Option<String> {
        Some("log".to_owned())
    }
}

#[tokio::test]
async fn an_audit_log_has_the_pushes_of_all_stores() {
    let registry = routed();
    registry.stores().for_each(|store| store.events.replace_event_router(Some(Arc::new(OneLog))));
    let registry: Arc<dyn Registry> = Arc::new(registry);
    for name in ["a", "a/x", "b/x"] {
        SuiteClient::new(&registry, name).push_image(1, &["latest"]).await;
    }
    let listed = registry
        .list_image_audit_entries(&CallContext::internal(), "log", &PageRequest::first(10))
        .await;
    assert_eq!(listed.unwrap().entries.len(), 3);
}
