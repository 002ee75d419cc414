//! The details of one image, as clients ask for them.

use zot_contract::DESCRIBED_REFERRERS_MAX;

use super::*;

#[tokio::test]
async fn all_referrers_of_an_image_are_listed_in_the_order_of_their_pushes() {
    const REFERRERS: usize = 501;
    let (mut subject, mut pushed) = (None, Vec::new());
    let library = Library::of(async |registry: &Arc<dyn Registry>| {
        let image = push(registry, "app", &["v1"], "amd64", 2020, &["a"]).await;
        let client = SuiteClient::new(registry, "app");
        client.push_blob(b"{}".to_vec()).await;
        for number in 0..REFERRERS {
            let referrer = ManifestBuilder::image(&describe(CONFIG, b"{}"), &[])
                .subject(&image.descriptor())
                .annotation("number", &number.to_string());
            pushed.push(json!({ "Digest": referrer.descriptor().digest.to_string() }));
            client.put(referrer.push(&[])).await.unwrap();
        }
        subject = Some(image.descriptor().digest);
    })
    .await;
    // A query waits five seconds for the index, which a busy machine may need for these referrers.
    while library.search.complete().await.is_err() {}
    let subject = subject.unwrap();
    let found = library
        .run_query(&format!("{{Referrers(repo: \"app\" digest: \"{subject}\") {{Digest}}}}"))
        .await;
    let found = found["Referrers"].as_array().unwrap();
    assert_eq!(found.len(), REFERRERS);
    let last = found.last().unwrap();
    pushed.retain(|referrer| referrer != last);
    assert_eq!(found[..DESCRIBED_REFERRERS_MAX], pushed, "in the order of their pushes");
}

#[tokio::test]
async fn the_date_of_an_index_comes_before_those_of_its_images() {
    let library = Library::of(async |registry: &Arc<dyn Registry>| {
        let image = push(registry, "app", &[], "amd64", 2020, &["a"]).await;
        let index = ManifestBuilder::index(&[image.descriptor()]);
        let dated =
            index.clone().annotation("org.opencontainers.image.created", "2024-05-01T10:00:00Z");
        let client = SuiteClient::new(registry, "app");
        client.put(index.push(&["plain"])).await.unwrap();
        client.put(dated.push(&["dated"])).await.unwrap();
    })
    .await;
    for (tag, date) in [("plain", "2020-01-02T03:04:05Z"), ("dated", "2024-05-01T10:00:00Z")] {
        let answer =
            library.run_query(&format!("{{Image(image: \"app:{tag}\") {{LastUpdated}}}}")).await;
        assert_eq!(answer["Image"]["LastUpdated"], date);
    }
}

#[tokio::test]
async fn an_image_is_described_whole() {
    let library = Library::of(some_images).await;
    let image = library.run_query("{Image(image: \"base:1\") {Size Vendor IsSigned SignatureInfo {Tool IsTrusted} LastUpdated Referrers {ArtifactType} Manifests {Platform {Os Arch} Layers {Size} History {Layer {Size} HistoryDescription {CreatedBy EmptyLayer}}}}}").await;
    let image = &image["Image"];
    assert_eq!(image["Vendor"], "ACME");
    assert_eq!(image["SignatureInfo"], json!([{ "Tool": "cosign", "IsTrusted": false }]));
    assert_eq!(image["LastUpdated"], "2020-01-02T03:04:05Z");
    assert_eq!(
        image["Referrers"],
        json!([{ "ArtifactType": "application/vnd.dev.cosign.artifact.sig.v1+json" }])
    );
    let history = json!([
        { "Layer": { "Size": "1" }, "HistoryDescription": { "CreatedBy": "COPY", "EmptyLayer": false } },
        { "Layer": null, "HistoryDescription": { "CreatedBy": "ENV", "EmptyLayer": true } },
    ]);
    assert_eq!(
        image["Manifests"],
        json!([{ "Platform": { "Os": "linux", "Arch": "amd64" }, "Layers": [{ "Size": "1" }], "History": history }])
    );
}
