//! Lists of images that share layers or a digest.

use super::*;

#[tokio::test]
async fn images_are_related_by_their_layers() {
    let library = Library::of(some_images).await;
    let related = async |query: &str, image: &str| {
        let found = library
            .run_query(&format!("{{{query}(image: \"{image}\") {{Results {{RepoName}}}}}}"))
            .await;
        names(&found[query]["Results"], "RepoName")
    };
    assert_eq!(
        related("DerivedImageList", "base:1").await,
        ["team/other", "team/app"],
        "the newest first"
    );
    assert_eq!(related("BaseImageList", "team/app:v1").await, ["base", "base"]);
    assert_eq!(related("BaseImageList", "team/app:arm").await, Vec::<String>::new());
    assert_eq!(
        library.refusal("{BaseImageList(image: \"base\") {Page {TotalCount}}}").await,
        "no reference provided"
    );
    assert_eq!(
        library.refusal("{BaseImageList(image: \"base:x\") {Page {TotalCount}}}").await,
        "can't find image: base:x"
    );
    assert_eq!(
        library.refusal("{BaseImageList(image: \"absent:x\") {Page {TotalCount}}}").await,
        "repository not found"
    );
}

#[tokio::test]
async fn the_digest_of_one_platform_finds_only_this_one() {
    let mut digests = None;
    let library = Library::of(async |registry: &Arc<dyn Registry>| {
        let amd = push(registry, "app", &[], "amd64", 2020, &["a"]).await.descriptor();
        let arm = push(registry, "app", &[], "arm64", 2020, &["b"]).await.descriptor();
        let index = ManifestBuilder::index(&[amd, arm.clone()]);
        SuiteClient::new(registry, "app").put(index.push(&["v1"])).await.unwrap();
        digests = Some((arm.digest, index.descriptor().digest));
    })
    .await;
    let (arm, index) = digests.unwrap();
    let platform = |arch: &str| json!({ "Platform": { "Arch": arch } });
    for (digest, manifests) in
        [(arm, vec![platform("arm64")]), (index, vec![platform("amd64"), platform("arm64")])]
    {
        let found = library.run_query(&format!("{{ImageListForDigest(id: \"{digest}\") {{Results {{Manifests {{Platform {{Arch}}}}}}}}}}")).await;
        assert_eq!(found["ImageListForDigest"]["Results"], json!([{ "Manifests": manifests }]));
    }
}
