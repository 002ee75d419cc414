//! Queries for the vulnerabilities of images without the result of a scan.

use super::*;

#[tokio::test]
async fn an_image_that_was_not_scanned_has_no_severity() {
    let query = "{Image(image: \"base:1\") {Vulnerabilities {MaxSeverity Count} Manifests {Vulnerabilities {MaxSeverity Count}}}}";
    for (are_scanned, numbers) in
        [(true, json!({ "MaxSeverity": "", "Count": 0 })), (false, Value::Null)]
    {
        let answer = Library::scanned(are_scanned, some_images).await.run_query(query).await;
        assert_eq!(
            answer["Image"],
            json!({ "Vulnerabilities": numbers, "Manifests": [{ "Vulnerabilities": numbers }] })
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_image_gets_time_for_its_scan() {
    let library = Library::scanned(true, some_images).await;
    while library.search.complete().await.is_err() {}
    let begun = tokio::time::Instant::now();
    let told = library.refusal("{CVEListForImage(image: \"base:1\") {Tag}}").await;
    assert!(told.starts_with("cve-db is not present"), "{told}");
    assert!(begun.elapsed().as_secs() >= 15, "{:?}", begun.elapsed());
}

#[tokio::test]
async fn a_repository_that_does_not_exist_is_not_free_of_vulnerabilities() {
    let (library, digest) = (Library::scanned(true, some_images).await, Digest::sha256(b"x"));
    let fixed = "{ImageListWithCVEFixed(id: \"CVE-1\", image: \"bass\") {Results {Tag}}}";
    for query in [fixed, &format!("{{CVEListForImage(image: \"bass@{digest}\") {{Tag}}}}")] {
        assert_eq!(
            library.refusal(query).await,
            "repo metadata not found for given repo name",
            "{query}"
        );
    }
    let image = format!("base:1@{digest}");
    let told = library.refusal(&format!("{{CVEListForImage(image: \"{image}\") {{Tag}}}}")).await;
    assert_eq!(told, format!("can't find image: {image}"));
}
