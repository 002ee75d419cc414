//! Searches for images without a tag.

use super::*;

#[tokio::test]
async fn images_without_a_tag_are_found_by_their_digest() {
    let mut digests = None;
    let library = Library::of(async |registry: &Arc<dyn Registry>| {
        let moved = push(registry, "app", &["v1"], "amd64", 2020, &["a"]).await.descriptor().digest;
        push(registry, "app", &["v1"], "amd64", 2021, &["b"]).await;
        let child = push(registry, "ci/build", &[], "arm64", 2022, &["c"]).await;
        let index = ManifestBuilder::index(&[child.descriptor()]);
        SuiteClient::new(registry, "ci/build").put(index.clone().push(&[])).await.unwrap();
        digests = Some((moved, index.descriptor().digest));
    })
    .await;
    let (moved, index) = digests.unwrap();
    let image = |name: &str, arch: &str| json!([{ "RepoName": name, "Tag": "", "Manifests": [{ "Platform": { "Arch": arch } }] }]);
    let fields = "{RepoName Tag Manifests {Platform {Arch}}}";
    let absent = Digest::sha256(b"absent");
    for (text, expected) in [
        (moved.to_string(), image("app", "amd64")),
        (index.to_string(), image("ci/build", "arm64")),
        (format!("registry.example/ci/build:v1@{index}"), image("ci/build", "arm64")),
        (format!("app@{index}"), json!([])),
        (absent.to_string(), json!([])),
    ] {
        let found = library
            .run_query(&format!("{{GlobalSearch(query: \"{text}\") {{Images {fields}}}}}"))
            .await;
        assert_eq!(found["GlobalSearch"]["Images"], expected, "{text}");
    }
    let query = format!("{{ImageListForDigest(id: \"{moved}\") {{Results {fields}}}}}");
    assert_eq!(
        library.run_query(&query).await["ImageListForDigest"]["Results"],
        image("app", "amd64")
    );
    let (_, answer) =
        library.run_query_as(Person { name: None, sees: Some(["ci/build"].into()) }, &query).await;
    assert_eq!(
        answer["data"]["ImageListForDigest"]["Results"],
        json!([]),
        "the reader may not see it"
    );
}
