//! The queries that zot's command line and its web UI send, with all fields that they read.

use super::*;

const NEWEST: &str = "Tag Vulnerabilities {MaxSeverity Count} Description Licenses Title Source IsSigned SignatureInfo {Tool IsTrusted Author} Documentation Vendor Labels";
const ZLI_IMAGE: &str = "RepoName Tag Digest MediaType Manifests {Digest ConfigDigest Size Platform {Os Arch} IsSigned Layers {Size Digest} LastUpdated} LastUpdated Size IsSigned";
const REFERRER: &str = "MediaType ArtifactType Size Digest Annotations {Key Value}";

/// The queries, about a repository with the tag `latest` whose manifest is `digest`.
fn queries(digest: &str) -> Vec<String> {
    let repository = format!(
        "Name LastUpdated Size Platforms {{Os Arch}} IsStarred IsBookmarked NewestImage {{{NEWEST}}} StarCount DownloadCount"
    );
    let related = "Page {TotalCount ItemCount} Results {RepoName Tag Description Manifests {Digest Platform {Os Arch} Size} Vendor DownloadCount LastUpdated IsSigned SignatureInfo {Tool IsTrusted Author} Vulnerabilities {MaxSeverity Count}}";
    vec![
        format!("{{RepoListWithNewestImage(requestedPage: {{limit:15 offset:0}}){{Results {{{repository}}}}}}}"),
        format!(
            "{{ExpandedRepoInfo(repo:\"app\"){{Images {{Manifests {{Digest Platform {{Os Arch}} Size}} Vulnerabilities {{MaxSeverity Count}} Tag LastUpdated Vendor IsDeletable}} Summary {{Name LastUpdated Size Platforms {{Os Arch}} Vendors IsStarred IsBookmarked NewestImage {{RepoName Manifests {{Digest}} DownloadCount {NEWEST}}}}}}}}}"
        ),
        format!(
            "{{Image(image: \"app:latest\") {{RepoName IsSigned SignatureInfo {{Tool IsTrusted Author}} Vulnerabilities {{MaxSeverity Count}} Referrers {{{REFERRER}}} Tag TaggedTimestamp ArtifactType Manifests {{ArtifactType History {{Layer {{Size Digest}} HistoryDescription {{CreatedBy EmptyLayer}}}} Digest ConfigDigest LastUpdated Size Platform {{Os Arch}} Referrers {{{REFERRER}}} Layers {{Size Digest}}}} Vendor Licenses}}}}"
        ),
        format!("{{BaseImageList(image:\"app:latest\" requestedPage: {{limit:10 offset:0}}) {{{related}}}}}"),
        format!("{{DerivedImageList(image:\"app:latest\" requestedPage: {{limit:10 offset:0}}) {{{related}}}}}"),
        format!(
            "{{GlobalSearch(query:\"\", requestedPage: {{limit:10 offset:0 sortBy:RELEVANCE}}, filter: {{Os:\"\" Arch:\"\" HasToBeSigned:false}}) {{Page {{TotalCount ItemCount}} Repos {{{repository}}}}}}}"
        ),
        "{GlobalSearch(query:\"app:la\", requestedPage: {limit:9 offset:0 sortBy:RELEVANCE}) {Images {RepoName Tag}}}".to_owned(),
        "{GlobalSearch(query:\"\", requestedPage: {limit:2 offset:0 sortBy:DOWNLOADS}, filter: {IsBookmarked:true}) {Repos {Name}}}"
            .to_owned(),
        format!("{{Referrers(repo: \"app\" digest: \"{digest}\" type: \"\"){{{REFERRER}}}}}"),
        format!("{{ImageList(repo: \"app\", requestedPage: {{sortBy: ALPHABETIC_ASC}}) {{Results {{{ZLI_IMAGE}}}}}}}"),
        format!("{{ImageListForDigest(id: \"{digest}\", requestedPage: {{sortBy: ALPHABETIC_ASC}}) {{Results {{{ZLI_IMAGE}}}}}}}"),
    ]
}

async fn all_succeed(library: &Library, digest: &str) {
    for query in queries(digest) {
        library.run_query(&query).await;
    }
}

#[tokio::test]
async fn every_query_is_answered_for_every_kind_of_image() {
    let library = Library::of(async |registry| {
        push(registry, "app", &["latest"], "amd64", 2024, &["a"]).await;
    })
    .await;
    all_succeed(&library, &Digest::sha256(b"x").to_string()).await;
    let library = Library::of(async |registry| {
        let child = push(registry, "app", &[], "amd64", 2024, &["a"]).await;
        let absent = ManifestBuilder::image(&describe(CONFIG, b"absent"), &[]);
        let index = ManifestBuilder::index(&[child.descriptor(), absent.descriptor()]);
        let client = SuiteClient::new(registry, "app");
        client.put(index.push(&["latest"])).await.unwrap();
        client
            .put(
                ManifestBuilder::index(&[])
                    .subject(&index.descriptor())
                    .artifact_type("a/b")
                    .push(&[]),
            )
            .await
            .unwrap();
        client.put(ManifestBuilder::index(&[]).push(&["empty"])).await.unwrap();
    })
    .await;
    all_succeed(&library, &Digest::sha256(b"x").to_string()).await;
}

#[tokio::test]
async fn an_empty_registry_has_empty_lists() {
    let library = Library::of(async |_| {}).await;
    for query in queries(&Digest::sha256(b"x").to_string()) {
        if !["{Image(", "{ExpandedRepoInfo(", "{BaseImageList(", "{DerivedImageList("]
            .iter()
            .any(|about_one| query.starts_with(about_one))
        {
            library.run_query(&query).await;
        }
    }
    assert_eq!(
        library.refusal("{ExpandedRepoInfo(repo:\"app\"){Images {Tag}}}").await,
        "repo metadata not found for given repo name"
    );
}
