//! Small requests that would multiply work or memory.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use tokio::{sync::Notify, time::sleep};
use zot_contract::{ManifestOrigin, ManifestPush};
use zot_oci::Descriptor;

use super::*;
use crate::{AttachmentText, FileComparisonError};

const LIMITS: QueryLimits = QueryLimits {
    response_bytes: 2 << 20,
    repeated_response_bytes: 1 << 20,
    loaded_bytes: 4 << 20,
    shared_bytes: 4 << 20,
};

const LIST: &str = "ImageList(repo: \"app\")";

/// A repository with an image under many tags, whose description and title have 4,000 bytes each.
async fn library(tags: usize, limits: QueryLimits) -> Library {
    let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    let client = SuiteClient::new(&registry, "app");
    let (image, text) = (client.image(1).await, "a".repeat(4000));
    let image = image.annotation("org.opencontainers.image.description", &text);
    let image = image.annotation("org.opencontainers.image.title", &text);
    for tag in 0..tags {
        client.put(image.push(&[&format!("v{tag}")])).await.unwrap();
    }
    let search =
        ImageSearch::with_limits(SearchedRegistry::untrusted(Arc::clone(&registry)), limits);
    tokio::spawn(Arc::clone(&search).follow(stream::pending().boxed()));
    while search.complete().await.is_err() {}
    Library { registry, search }
}

fn query(query: &str) -> GraphqlQuery {
    GraphqlQuery { query: query.to_owned(), ..GraphqlQuery::default() }
}

fn aliases(count: usize, field: &str) -> String {
    (0..count).map(|number| format!("a{number}: {field} ")).collect()
}

#[tokio::test]
async fn responses_have_limits() {
    let library = library(300, QueryLimits { shared_bytes: 64 << 20, ..LIMITS }).await;
    let select = |fields: &str| format!("{{{LIST} {{Results {{{fields}}}}}}}");
    let listed = library.run_query(&select("Description")).await;
    assert_eq!(names(&listed["ImageList"]["Results"], "Description"), vec!["a".repeat(4000); 300]);
    for (query, expected) in [
        (select("Description Title"), "response exceeds 2 MiB"),
        (select(&aliases(80, "Description")), "response exceeds 1 MiB"),
        (select(&aliases(800, "__typename")), "response exceeds 1 MiB"),
        (select(&format!("{}: Tag", "a".repeat(10_000))), "response exceeds 2 MiB"),
    ] {
        let refusal = library.refusal(&query).await;
        assert!(refusal.starts_with(expected), "{refusal}");
    }
}

#[tokio::test]
async fn copies_from_the_index_and_reads_of_configs_count() {
    let library = library(300, QueryLimits { shared_bytes: 64 << 20, ..LIMITS }).await;
    let histories = aliases(400, "History {__typename}");
    for query in [
        format!("{{{}}}", aliases(2, &format!("{LIST} {{Page {{ItemCount}}}}"))),
        format!("{{{LIST} {{Results {{Manifests {{{histories}}}}}}}}}"),
        format!("{{{LIST} {{Results {{Manifests {{History {{__typename}}}}}}}}}}"),
    ] {
        let refusal = library.refusal(&query).await;
        assert!(refusal.starts_with("query reads more than 4 MiB"), "{refusal}");
    }
}

#[tokio::test]
async fn repeated_fields_are_merged() {
    let library = library(1, LIMITS).await;
    let found =
        library.run_query(&format!("{{{LIST} {{Results {{Tag}} Results {{RepoName}}}}}}")).await;
    assert_eq!(found["ImageList"]["Results"], json!([{ "Tag": "v0", "RepoName": "app" }]));
}

#[tokio::test]
async fn unsent_responses_hold_back_large_queries_and_no_small_ones() {
    let library = library(300, LIMITS).await;
    let large = format!("{{{LIST} {{Results {{Description}}}}}}");
    let send = async |text: &str| {
        library.search.execute_query(query(text), Arc::new(Person { name: None, sees: None })).await
    };
    let unsent = send(&large).await;
    assert_eq!(unsent.outcome, GraphqlOutcome::Executed);
    assert_eq!(send(&large).await.outcome, GraphqlOutcome::Unavailable);
    assert_eq!(send("{Image(image: \"app:v0\") {Title}}").await.outcome, GraphqlOutcome::Executed);
    drop(unsent);
    assert_eq!(send(&large).await.outcome, GraphqlOutcome::Executed);
}

/// A reader whose first permission check blocks until the test lets it go on.
struct BlockingReader {
    checks: AtomicUsize,
    blocked: Notify,
    resume: std::sync::Barrier,
}

impl ReaderRights for BlockingReader {
    fn sees_everything(&self) -> bool {
        true
    }

    fn sees(&self, _: &RepositoryName) -> bool {
        true
    }

    fn may_delete(&self, _: &RepositoryName, _: &Tag) -> bool {
        if self.checks.fetch_add(1, Ordering::SeqCst) == 0 {
            self.blocked.notify_one();
            self.resume.wait();
        }
        false
    }

    fn user(&self) -> Option<&UserName> {
        None
    }
}

/// The runtime has one thread, so the test also shows that the query does not run on it.
#[tokio::test]
async fn a_query_stops_when_its_client_leaves() {
    let library = library(100, LIMITS).await;
    let reader = Arc::new(BlockingReader {
        checks: AtomicUsize::new(0),
        blocked: Notify::new(),
        resume: std::sync::Barrier::new(2),
    });
    let query = query("{ExpandedRepoInfo(repo: \"app\") {Images {Tag}}}");
    tokio::select! {
        _ = library.search.execute_query(query, reader.clone()) => panic!("the query is blocked"),
        () = reader.blocked.notified() => {}
    }
    reader.resume.wait();
    while Arc::strong_count(&reader) > 1 {
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(reader.checks.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_response_lists_only_the_first_errors() {
    let search = crate::fuzzing::EmptySearch::new(Arc::new(MemoryRegistry::default()));
    let response = search.execute(query(&format!("{{{}}}", aliases(150, "__none")))).await;
    let json: Value = serde_json::from_slice(&response.json).unwrap();
    assert_eq!(json["errors"][100]["message"], "50 more errors are not listed");
}

/// Stores a manifest as a cache does, whatever sizes it states.
async fn store(library: &Library, manifest: &ManifestBuilder) -> Digest {
    let client = SuiteClient::new(&library.registry, "app");
    client.push_blob(&b"{}"[..]).await;
    let push = ManifestPush { origin: ManifestOrigin::Registry, ..manifest.push(&[]) };
    client.put(push).await.unwrap();
    manifest.descriptor().digest
}

#[tokio::test]
async fn the_stored_size_of_an_attachment_counts_and_not_its_descriptor() {
    let library = library(0, LIMITS).await;
    let client = SuiteClient::new(&library.registry, "app");
    for (size, is_shown) in [(20, true), (1 << 20, true), ((8 << 20) + 1, false)] {
        let text = vec![b'a'; size];
        let file = Descriptor { size: 10, ..describe("text/markdown", &text) };
        client.push_blob(text).await;
        let artifact =
            ManifestBuilder::image(&describe(CONFIG, b"{}"), &[file]).artifact_type("a/b");
        let digest = store(&library, &artifact).await;
        let found = library.search.attachment(&client.repository, digest).await.unwrap().unwrap();
        assert_eq!(found.text != AttachmentText::None, is_shown, "{size}");
    }
}

#[tokio::test]
async fn a_layer_counts_in_a_comparison_each_time_that_it_is_listed() {
    let library = library(0, LIMITS).await;
    let client = SuiteClient::new(&library.registry, "app");
    let mut layer = tar::Builder::new(Vec::new());
    for number in 0..500 {
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        layer.append_data(&mut header, number.to_string(), &[][..]).unwrap();
    }
    let layer = layer.into_inner().unwrap();
    let layers = vec![describe(LAYER, &layer); 500];
    client.push_blob(layer).await;
    let digest = store(&library, &ManifestBuilder::image(&describe(CONFIG, b"{}"), &layers)).await;
    let image = library.search.details(&client.repository, digest).await.unwrap().unwrap();
    let compared = library.search.compare_files(&client.repository, &image, &image).await;
    assert!(matches!(compared, Err(FileComparisonError::Many)), "{compared:?}");
}
