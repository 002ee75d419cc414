//! Queries for the images in which a vulnerability is fixed.

use zot_findings::{ScanReport, Vulnerability};

use super::*;
use crate::scans::ManifestFindings;

/// Notes the vulnerabilities in images of the repository `app`, each with its tag, as if a node had
/// reported them.
async fn note(library: &Library, scans: &[(&str, &[&str])]) {
    library.search.complete().await.unwrap();
    let index = library.search.index.read();
    let app = &index.repositories["app"];
    for (tag, found) in scans {
        let vulnerabilities = found
            .iter()
            .map(|id| Vulnerability { id: (*id).to_owned(), ..Vulnerability::default() })
            .collect();
        let report = ScanReport { vulnerabilities, ..ScanReport::default() };
        app.manifests[&app.tags[*tag].digest]
            .summary
            .note_scan(ManifestFindings::read(&report.pack()).map(Arc::new));
    }
}

/// The tags of the images in which `CVE-1` is fixed.
async fn fixed(library: &Library, filter: &str) -> Vec<String> {
    let query = format!(
        "{{ImageListWithCVEFixed(id: \"CVE-1\", image: \"app\" {filter}) {{Results {{Tag}}}}}}"
    );
    names(&library.run_query(&query).await["ImageListWithCVEFixed"]["Results"], "Tag")
}

#[tokio::test]
async fn charts_and_attestations_do_not_make_a_vulnerability_older() {
    let library = Library::scanned(true, async |registry: &Arc<dyn Registry>| {
        for (tag, year) in [("before", 2020), ("vulnerable", 2021), ("after", 2022)] {
            push(registry, "app", &[tag], "amd64", year, &[tag]).await;
        }
        let client = SuiteClient::new(registry, "app");
        let attestation = r#"{"os": "unknown", "architecture": "unknown"}"#;
        for (tag, kind, config) in [
            ("chart", "application/vnd.cncf.helm.config.v1+json", "{}"),
            ("attestation", CONFIG, attestation),
        ] {
            client.push_blob(config.as_bytes().to_vec()).await;
            client
                .put(ManifestBuilder::image(&describe(kind, config.as_bytes()), &[]).push(&[tag]))
                .await
                .unwrap();
        }
    })
    .await;
    note(&library, &[("before", &[]), ("vulnerable", &["CVE-1"]), ("after", &[])]).await;
    assert_eq!(fixed(&library, "").await, ["after"]);
}

/// zui asks for the platform that the user looks at.
#[tokio::test]
async fn a_vulnerability_is_fixed_for_the_platforms_without_it() {
    let library = Library::scanned(true, async |registry: &Arc<dyn Registry>| {
        let clean = push(registry, "app", &["amd"], "amd64", 2022, &["a"]).await;
        let vulnerable = push(registry, "app", &["arm"], "arm64", 2022, &["b"]).await;
        let index = ManifestBuilder::index(&[clean.descriptor(), vulnerable.descriptor()]);
        SuiteClient::new(registry, "app").put(index.push(&["all"])).await.unwrap();
    })
    .await;
    note(&library, &[("amd", &[]), ("arm", &["CVE-1"])]).await;
    assert_eq!(fixed(&library, "filter: {Arch: \"amd64\"}").await, ["all", "amd"]);
    assert_eq!(fixed(&library, "filter: {Arch: \"arm64\"}").await, Vec::<String>::new());
}
