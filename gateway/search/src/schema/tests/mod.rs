//! Queries of zot's clients, over images in memory.

mod clients;
mod fixes;
mod global_search;
mod hidden_repositories;
mod image_details;
mod limits;
mod missing_scans;
mod related_images;
mod shape;
mod stars_and_bookmarks;
mod untagged;

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use zot_contract::{
    MemoryRegistry, Registry, UserName,
    suite::{
        SuiteClient,
        content::{CONFIG, LAYER, ManifestBuilder, describe},
    },
};
use zot_oci::{Digest, RepositoryName, Tag};

use super::*;
use crate::SearchedRegistry;

/// A reader who sees some repositories.
struct Person {
    name: Option<UserName>,
    /// The repositories that the person sees; all without it.
    sees: Option<BTreeSet<&'static str>>,
}

impl ReaderRights for Person {
    fn sees_everything(&self) -> bool {
        self.sees.is_none()
    }

    fn sees(&self, repository: &RepositoryName) -> bool {
        self.sees.as_ref().is_some_and(|sees| sees.contains(repository.as_str()))
    }

    fn may_delete(&self, _: &RepositoryName, tag: &Tag) -> bool {
        tag.as_str() != "latest"
    }

    fn user(&self) -> Option<&UserName> {
        self.name.as_ref()
    }
}

/// Images in memory, and a search over them.
struct Library {
    registry: Arc<dyn Registry>,
    search: Arc<ImageSearch>,
}

impl Library {
    /// A search over what `fill` pushes.
    async fn of(fill: impl AsyncFnOnce(&Arc<dyn Registry>)) -> Self {
        Self::scanned(false, fill).await
    }

    /// The same, in a registry that does or does not scan images for vulnerabilities.
    async fn scanned(are_scanned: bool, fill: impl AsyncFnOnce(&Arc<dyn Registry>)) -> Self {
        let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        fill(&registry).await;
        let search = ImageSearch::new(SearchedRegistry {
            are_scanned,
            ..SearchedRegistry::untrusted(Arc::clone(&registry))
        });
        tokio::spawn(Arc::clone(&search).follow(stream::pending().boxed()));
        Self { registry, search }
    }

    async fn run_query_as(&self, person: Person, query: &str) -> (bool, Value) {
        let query = GraphqlQuery { query: query.to_owned(), ..GraphqlQuery::default() };
        let GraphqlResponse { outcome, json } =
            self.search.execute_query(query, Arc::new(person)).await;
        (outcome == GraphqlOutcome::Executed, serde_json::from_slice(&json).unwrap())
    }

    /// The result data of a query by someone who sees everything.
    async fn run_query(&self, query: &str) -> Value {
        let (_, answer) = self.run_query_as(Person { name: None, sees: None }, query).await;
        assert_eq!(answer.get("errors"), None, "{query}");
        answer["data"].clone()
    }

    /// The text of the error that a query returns.
    async fn refusal(&self, query: &str) -> String {
        let (_, answer) = self.run_query_as(Person { name: None, sees: None }, query).await;
        assert_eq!(answer["data"], Value::Null, "{query}");
        answer["errors"][0]["message"].as_str().unwrap().to_owned()
    }
}

/// Pushes an image with these layers for a platform, built in a year. Returns its manifest.
async fn push(
    registry: &Arc<dyn Registry>,
    name: &str,
    tags: &[&str],
    arch: &str,
    year: u32,
    layers: &[&str],
) -> ManifestBuilder {
    let client = SuiteClient::new(registry, name);
    let (arch, variant) = arch.split_once('/').unwrap_or((arch, ""));
    let config = json!({
        "os": "linux", "architecture": arch, "variant": variant, "created": format!("{year}-01-02T03:04:05Z"),
        "config": { "Labels": { "org.opencontainers.image.vendor": "ACME" } },
        "history": [{ "created_by": "COPY" }, { "created_by": "ENV", "empty_layer": true }],
    });
    let config = config.to_string().into_bytes();
    let described: Vec<_> = layers.iter().map(|layer| describe(LAYER, layer.as_bytes())).collect();
    let image = ManifestBuilder::image(&describe(CONFIG, &config), &described);
    client.push_blob(config).await;
    for layer in layers {
        client.push_blob(layer.as_bytes().to_vec()).await;
    }
    client.put(image.push(tags)).await.unwrap();
    image
}

/// The names in a list of results.
fn names(list: &Value, field: &str) -> Vec<String> {
    list.as_array().unwrap().iter().map(|entry| entry[field].as_str().unwrap().to_owned()).collect()
}

async fn some_images(registry: &Arc<dyn Registry>) {
    let base = push(registry, "base", &["1", "latest"], "amd64", 2020, &["a"]).await;
    push(registry, "team/app", &["v1"], "amd64", 2021, &["a", "b"]).await;
    let arm = push(registry, "team/app", &["arm"], "arm64", 2022, &["c"]).await;
    push(registry, "team/other", &["v1.1"], "arm64", 2023, &["a", "d"]).await;
    let team = SuiteClient::new(registry, "team/app");
    team.put(ManifestBuilder::index(&[arm.descriptor()]).push(&["multi"])).await.unwrap();
    let signature =
        ManifestBuilder::image(&describe(CONFIG, b"{}"), &[]).subject(&base.descriptor());
    let signature = signature.artifact_type("application/vnd.dev.cosign.artifact.sig.v1+json");
    let client = SuiteClient::new(registry, "base");
    client.push_blob(b"{}".to_vec()).await;
    client.put(signature.push(&[])).await.unwrap();
}

#[tokio::test]
async fn queries_that_are_wrong_or_too_large_are_not_executed() {
    let library = Library::of(async |_| {}).await;
    let many: String = (0..20)
        .map(|number| format!("q{number}: ImageList(repo: \"\") {{Page {{TotalCount}}}} "))
        .collect();
    for query in ["", "{", "{Nothing}", "{Image(image: 7) {Tag}}", &format!("{{{many}}}")] {
        let (is_executed, answer) =
            library.run_query_as(Person { name: None, sees: None }, query).await;
        assert!(!is_executed && answer["errors"][0]["message"].is_string(), "{query}: {answer}");
    }
    assert_eq!(
        library.refusal("{CVEListForImage(image: \"a:b\") {Tag}}").await,
        "cve search is disabled"
    );
}
