//! Queries for repositories that the reader may not see.

use super::*;

#[tokio::test]
async fn others_images_look_as_if_they_were_not_there() {
    let library = Library::of(some_images).await;
    let run_query = async |query: &str| {
        let person = Person { name: None, sees: Some(["base"].into()) };
        let (_, answer) = library.run_query_as(person, query).await;
        assert_eq!(answer.get("errors"), None, "{query}");
        answer["data"].clone()
    };
    assert_eq!(
        run_query("{GlobalSearch(query: \"\") {Repos {Name}}}").await["GlobalSearch"]["Repos"],
        json!([{ "Name": "base" }])
    );
    assert_eq!(
        run_query("{Image(image: \"team/app:v1\") {RepoName Digest}}").await["Image"],
        json!({ "RepoName": null, "Digest": null })
    );
    assert_eq!(
        run_query("{ExpandedRepoInfo(repo: \"team/app\") {Images {Tag} Summary {Name}}}").await["ExpandedRepoInfo"],
        json!({ "Images": null, "Summary": null })
    );
    assert_eq!(
        run_query("{DerivedImageList(image: \"base:1\") {Results {RepoName}}}").await["DerivedImageList"]
            ["Results"],
        json!([])
    );
    let layer = Digest::sha256(b"b");
    assert_eq!(
        run_query(&format!("{{ImageListForDigest(id: \"{layer}\") {{Results {{Tag}}}}}}")).await["ImageListForDigest"]
            ["Results"],
        json!([])
    );
    let referrers = format!("{{Referrers(repo: \"team/app\" digest: \"{layer}\") {{Digest}}}}");
    assert_eq!(run_query(&referrers).await["Referrers"], json!([]));
}

#[tokio::test]
async fn others_repositories_are_answered_like_those_that_do_not_exist() {
    let library = Library::scanned(true, some_images).await;
    let (digest, other) = (Digest::sha256(b"b"), "{Repo: \"base\", Tag: \"1\"}");
    let queries = |name: &str| {
        let image = format!("{{Repo: \"{name}\", Tag: \"v1\"}}");
        [
            format!("ExpandedRepoInfo(repo: \"{name}\") {{Images {{Tag}} Summary {{Name}}}}"),
            format!("Image(image: \"{name}:v1\") {{RepoName}}"),
            format!("DerivedImageList(image: \"{name}:v1\") {{Results {{Tag}}}}"),
            format!("BaseImageList(image: \"{name}:v1\") {{Results {{Tag}}}}"),
            format!("ImageList(repo: \"{name}\") {{Results {{Tag}}}}"),
            format!("Referrers(repo: \"{name}\", digest: \"{digest}\") {{Digest}}"),
            format!("CVEListForImage(image: \"{name}:v1\") {{Tag}}"),
            format!("CVEListForImage(image: \"{name}@{digest}\") {{Tag}}"),
            format!(
                "CVEDiffListForImages(minuend: {image}, subtrahend: {other}) {{Minuend {{Repo}}}}"
            ),
            format!(
                "CVEDiffListForImages(minuend: {other}, subtrahend: {image}) {{Minuend {{Repo}}}}"
            ),
            format!("ImageListWithCVEFixed(id: \"CVE-1\", image: \"{name}\") {{Results {{Tag}}}}"),
        ]
    };
    for (hidden, absent) in queries("team/app").into_iter().zip(queries("team/none")) {
        let run_query = async |query: &str| {
            let person = Person { name: None, sees: Some(["base"].into()) };
            library.run_query_as(person, &format!("{{{query}}}")).await.1
        };
        let answer = run_query(&hidden).await;
        assert_eq!(answer.get("errors"), None, "{hidden}: {answer}");
        assert_eq!(answer, run_query(&absent).await, "{hidden}");
    }
}
