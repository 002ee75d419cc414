//! Markers of projects, against the rows and a directory.

use std::path::Path;

use zot_config::projects::{Project, ProjectsConfig};
use zot_contract::{
    CallContext, MemoryRegistry, PageRequest, ProjectRowWrite, Registry, RegistryError, UserName,
};
use zot_oci::RepositoryName;
use zot_projects::{AuditEntry, ChangeAuthor, ProjectChange, ProjectTransaction};

use super::{store::MarkedStore, *};
use crate::stores::MarkerStore;

/// A node with its own database, whose default store and `/routed` are below a directory.
struct TestNode {
    markers: Arc<ProjectMarkers>,
    registry: Arc<dyn Registry>,
    /// The projects of a gateway that calls the node.
    gateway: ProjectDirectory,
}

fn on_disk(root: &Path, store: &str) -> MarkerStore {
    MarkerStore::Disk { root: root.join(store), is_durable: true }
}

async fn marked(root: &Path, store: &str) -> Vec<String> {
    on_disk(root, store).list().await.unwrap().into_iter().map(|it| it.project).collect()
}

impl TestNode {
    async fn start(root: &Path) -> Self {
        let config = ProjectsConfig { enable: true, ..ProjectsConfig::default() };
        let rows = Arc::<MemoryRegistry>::default();
        let mut stores = Vec::new();
        for (name, routes) in [("default", None), ("routed", Some(vec!["/routed".to_owned()]))] {
            let store = MarkedStore::new(name, on_disk(root, name), routes);
            store.list().await.unwrap();
            stores.push(store);
        }
        let projects = ProjectDirectory::connected(&config, rows.clone());
        let markers = Arc::new(ProjectMarkers::new(&projects, stores, true));
        let registry = MarkedRegistry::around(rows, Some(&markers));
        let gateway = ProjectDirectory::connected(&config, registry.clone());
        Self { markers, registry, gateway }
    }

    async fn create(&self, name: &str) {
        let change = ProjectChange::PutProject(Box::new(Project::named(name)));
        let creation =
            ProjectTransaction::of(change, AuditEntry::new(name, "project.create", name, ""));
        self.gateway.update(&ChangeAuthor::default(), &|_| creation.clone()).await.unwrap();
    }

    async fn refuses(&self, repository: &str) -> bool {
        let name: RepositoryName = repository.parse().unwrap();
        let (cx, page) = (CallContext::internal(), PageRequest::first(1));
        let listed = self.registry.list_images(&cx, &name, &page).await;
        matches!(listed, Err(RegistryError::Unavailable { .. }))
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_project_is_refused_until_the_gateways_know_its_placeholder() {
    let root = tempfile::tempdir().unwrap();
    let node = TestNode::start(root.path()).await;
    node.create("routed/team").await;
    node.create("other").await;
    assert_eq!(marked(root.path(), "default").await, ["other", "routed/team"]);
    assert_eq!(marked(root.path(), "routed").await, ["routed/team"]);

    // The whole default store is lost.
    std::fs::remove_dir_all(root.path().join("default")).unwrap();
    let node = TestNode::start(root.path()).await;
    let (cx, page) = (CallContext::internal(), PageRequest::first(1));
    let for_cleanup = node.markers.projects.refresh_with_placeholders().await.unwrap();
    assert!(for_cleanup.project("routed/team").unwrap().info.is_placeholder);
    for is_stored in [false, true] {
        assert_eq!(node.gateway.refresh().await.unwrap().projects().len(), usize::from(is_stored));
        assert!(node.refuses("routed/team/app").await && !node.refuses("routed/teams").await);
        assert!(node.registry.list_repositories(&cx, &page).await.is_err());
        node.markers.close_lost().await.unwrap();
    }
    node.markers.confirm().await;
    assert!(!node.refuses("routed/team/app").await);
    assert!(node.registry.list_repositories(&cx, &page).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_running_node_refuses_its_projects_once_all_rows_are_lost() {
    let root = tempfile::tempdir().unwrap();
    let node = TestNode::start(root.path()).await;
    node.create("team").await;
    assert!(!node.refuses("team/app").await);

    let (cx, loss) = (CallContext::internal(), [ProjectRowWrite::delete("head".to_owned())]);
    node.registry.write_project_rows(&cx, &UserName::of_projects(), &loss).await.unwrap();
    assert!(node.markers.projects.refresh().await.is_err());
    assert!(node.refuses("team/app").await && !node.refuses("other/app").await);
}

#[tokio::test(start_paused = true)]
async fn a_marker_that_disappears_is_written_again() {
    let (root, report) = (tempfile::tempdir().unwrap(), JobTrigger::default());
    let node = TestNode::start(root.path()).await;
    node.create("team").await;
    std::fs::remove_dir_all(root.path().join("default")).unwrap();
    tokio::time::timeout(LIST_EVERY * 2, keep(&node.markers, &report)).await.unwrap_err();
    assert_eq!(marked(root.path(), "default").await, ["team"]);
}
