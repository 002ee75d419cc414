//! Searches for a text, with filters, an order and pagination.

use super::*;

#[tokio::test]
async fn a_text_finds_repositories_images_tags_or_digests() {
    let library = Library::of(some_images).await;
    let search = async |query: &str| {
        let found = library
            .run_query(&format!("{{GlobalSearch(query: \"{query}\") {{Page {{TotalCount}} Repos {{Name}} Images {{RepoName Tag}}}}}}"))
            .await;
        let found = &found["GlobalSearch"];
        let images = found["Images"].as_array().unwrap().iter();
        let images = images.map(|image| {
            format!("{}:{}", image["RepoName"].as_str().unwrap(), image["Tag"].as_str().unwrap())
        });
        let found = (
            names(&found["Repos"], "Name").into_iter().chain(images).collect::<Vec<_>>(),
            found["Page"]["TotalCount"].clone(),
        );
        assert_eq!(found.1, json!(found.0.len()));
        found.0
    };
    assert_eq!(search("").await, ["base", "team/app", "team/other"]);
    assert_eq!(search(" /TEAM/ ").await, ["team/app", "team/other"]);
    assert_eq!(search("team/app:").await, ["team/app:arm", "team/app:multi", "team/app:v1"]);
    assert_eq!(search("team/app:v").await, ["team/app:v1"]);
    assert_eq!(search(":V1").await, ["team/app:v1", "team/other:v1.1"]);
    assert_eq!(search(&Digest::sha256(b"c").to_string()).await, ["team/app:arm", "team/app:multi"]);
    assert_eq!(search("nothing").await, Vec::<String>::new());
    assert_eq!(
        library.refusal("{GlobalSearch(query: \"a@b\") {Page {TotalCount}}}").await,
        "invalid search query"
    );
    let three = library.refusal("{GlobalSearch(query: \"a:b:c\") {Page {TotalCount}}}").await;
    assert!(
        three.ends_with("invalid image reference format, use [repo:tag] or [repo@digest]"),
        "{three}"
    );
}

#[tokio::test]
async fn lists_are_filtered_sorted_and_cut() {
    let library = Library::of(some_images).await;
    let repos = async |arguments: &str| {
        names(
            &library
                .run_query(&format!("{{GlobalSearch(query: \"\" {arguments}) {{Repos {{Name}}}}}}"))
                .await["GlobalSearch"]["Repos"],
            "Name",
        )
    };
    assert_eq!(
        repos("filter: {Arch: \"ARM64\"}").await,
        ["team/app", "team/other"],
        "a single value counts as a list"
    );
    assert_eq!(
        repos("filter: {Arch: [\"arm64\", \"s390x\"], Os: [\"windows\"]}").await,
        Vec::<String>::new()
    );
    assert_eq!(repos("filter: {HasToBeSigned: true}").await, ["base"]);
    assert_eq!(
        repos("requestedPage: {sortBy: UPDATE_TIME, limit: 2}").await,
        ["team/other", "team/app"]
    );
    assert_eq!(
        repos("requestedPage: {sortBy: ALPHABETIC_DSC, limit: 2, offset: 2}").await,
        ["base"]
    );
    let negative = library
        .refusal("{GlobalSearch(query: \"\" requestedPage: {limit: -1}) {Page {TotalCount}}}")
        .await;
    assert_eq!(
        negative,
        "requested page limit parameter can't be negative request parameter has invalid value"
    );
    let long = library
        .refusal(&format!(
            "{{GlobalSearch(query: \"{}\") {{Page {{TotalCount}}}}}}",
            "x".repeat(257)
        ))
        .await;
    assert_eq!(
        long,
        "max string size limit exceeded for query parameter. max=256 current=257 request parameter has invalid value"
    );
}

#[tokio::test]
async fn images_with_a_digest_are_filtered_too() {
    let library = Library::of(some_images).await;
    let layer = Digest::sha256(b"a");
    for (filter, repositories) in
        [("Arch: \"arm64\"", &["team/other"][..]), ("HasToBeSigned: true", &["base", "base"])]
    {
        let found = library
            .run_query(&format!(
                "{{GlobalSearch(query: \"{layer}\" filter: {{{filter}}}) {{Images {{RepoName}}}}}}"
            ))
            .await;
        assert_eq!(names(&found["GlobalSearch"]["Images"], "RepoName"), repositories, "{filter}");
    }
}

#[tokio::test]
async fn an_architecture_is_found_with_and_without_its_variant() {
    let library = Library::of(async |registry: &Arc<dyn Registry>| {
        drop(push(registry, "pi", &["v1"], "arm/v7", 2020, &["a"]).await)
    })
    .await;
    for (arch, found) in [("arm", 1), ("arm/v7", 1), ("arm/v6", 0), ("arm64", 0)] {
        let answer = library
            .run_query(&format!(
                "{{GlobalSearch(query: \"\" filter: {{Arch: \"{arch}\"}}) {{Page {{TotalCount}}}}}}"
            ))
            .await;
        assert_eq!(answer["GlobalSearch"]["Page"]["TotalCount"], found, "{arch}");
    }
}

/// zui asks for a further result page after each full one, and shows the last number that it got.
#[tokio::test]
async fn a_page_after_the_last_one_still_has_the_number_of_all_entries() {
    let library = Library::of(some_images).await;
    let answer = library.run_query("{GlobalSearch(query: \"\" requestedPage: {limit: 3, offset: 3}) {Page {TotalCount ItemCount}}}").await;
    assert_eq!(answer["GlobalSearch"]["Page"], json!({ "TotalCount": 3, "ItemCount": 0 }));
}
