//! Everyday work on the pages, in a real browser with a wide and a narrow window.

use std::{fs, os::unix::fs::PermissionsExt as _};

use serde_json::{Value, json};
use zot_tests::{
    Client, Image, Manifest, Sandbox,
    content::{descriptor, media_type},
    wait,
};

use crate::chromium::Chromium;

/// Answers as Trivy does. Images with this text in a layer have a vulnerability.
const SCANNER: &str = r#"#!/bin/sh
while [ $# -gt 0 ]; do
  case "$1" in --cache-dir) cache=$2 ;; --input) input=$2 ;; esac
  shift
done
if [ -z "$input" ]; then
  mkdir -p "$cache/db" && echo '{"Version": 2, "UpdatedAt": "2026-01-02T03:04:05Z"}' > "$cache/db/metadata.json"
elif grep -rq 'openssl 3.0.1' "$input/blobs"; then
  echo '{"Results": [{"Vulnerabilities": [{"VulnerabilityID": "CVE-2026-1234", "PkgName": "openssl", "InstalledVersion": "3.0.1", "Severity": "CRITICAL"}]}]}'
else
  echo '{"SchemaVersion": 2}'
fi
"#;

const COMMIT: &str = "8a9a021ea648a7dd06839eb905b6e6e307d4bedc";

/// An image with a team and a commit, and with this software in its layer.
fn image(seed: u64, team: &str, commit: &str, software: &str) -> Image {
    let mut image = Image::with_layers(seed, vec![software.as_bytes().to_vec()]);
    let mut config: Value = serde_json::from_slice(&image.config).unwrap();
    config["history"] =
        json!([{ "created_by": format!("RUN /bin/sh -c install {software} # buildkit") }]);
    config["config"] =
        json!({ "Labels": { "team": team, "org.opencontainers.image.revision": commit } });
    image.config = config.to_string().into_bytes();
    let mut manifest: Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    manifest["config"] = descriptor(media_type::CONFIG, &image.config);
    image.manifest = Manifest::new(&manifest);
    image
}

async fn sandbox() -> (Sandbox, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("trivy");
    fs::write(&program, SCANNER).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let sandbox = Sandbox::builder()
        .set("/extensions/search", json!({ "cve": { "program": program } }))
        .set("/extensions/ui", json!({}))
        .start()
        .await;
    let client = sandbox.client();
    for (seed, tag) in [(1, "v1.9"), (2, "v1.10"), (3, "main"), (4, "pr-1"), (5, "pr-2")] {
        let (commit, software) = match tag {
            "v1.10" => (COMMIT, "openssl 3.0.2"),
            "v1.9" => ("1111111", "openssl 3.0.1"),
            _ => ("2222222", tag),
        };
        client.push_image("team/app", tag, &image(seed, "logistics", commit, software)).await;
    }
    client.push_image("other/app", "v1.10", &image(6, "payments", "3333333", "x")).await;
    let chart = Image::artifact("application/vnd.cncf.helm.config.v1+json", 1, None);
    client.push_image("charts/redis", "1.2.3", &chart).await;
    let files = Image::artifact("application/vnd.example.docs", 2, None);
    client.push_image("docs/handbook", "2026", &files).await;
    wait::until("all images were scanned", async || {
        let page = client.get("/image/team%2Fapp").await.text();
        page.contains("1 critical") && page.matches("clean").count() == 4
    })
    .await;
    // The search index reads each repository by itself.
    for image in ["other%2Fapp/tag/v1.10", "charts%2Fredis/tag/1.2.3", "docs%2Fhandbook/tag/2026"] {
        let page = format!("/image/{image}");
        wait::until(&format!("{page} is there"), async || client.get(&page).await.status == 200)
            .await;
    }
    (sandbox, directory)
}

/// Types a text into the search box and opens what it finds.
async fn search(browser: &Chromium, url: &str, text: &str) {
    browser.open(&format!("{url}/login")).await;
    browser.write("header input[type=search]", text).await;
    browser.click("header form button").await;
}

async fn finds_images(browser: &Chromium, url: &str) {
    let address = url.trim_start_matches("http://");
    for (text, title) in [
        (format!("docker pull {address}/team/app:v1.10"), "team/app:v1.10"),
        ("8a9a021".to_owned(), "team/app:v1.10"),
        ("CVE-2026-1234".to_owned(), "team/app:v1.9"),
        ("team=payments".to_owned(), "other/app:v1.10"),
        ("app other".to_owned(), "other/app"),
    ] {
        search(browser, url, &text).await;
        browser
            .until(&format!("document.querySelector('h1')?.textContent.startsWith('{title}')"))
            .await;
    }
    search(browser, url, "team=logistics").await;
    browser.until("document.querySelectorAll('main .cards li').length == 5").await;
}

async fn copies_commands(browser: &Chromium, url: &str) {
    let address = url.trim_start_matches("http://");
    for (page, command) in [
        ("team%2Fapp", format!("docker pull {address}/team/app:v1.10")),
        ("charts%2Fredis", format!("helm pull oci://{address}/charts/redis --version 1.2.3")),
        ("docs%2Fhandbook", format!("oras pull {address}/docs/handbook:2026")),
    ] {
        browser.open(&format!("{url}/image/{page}")).await;
        assert_eq!(browser.copy(".pull [open] [data-copy]").await, command);
    }
}

async fn deletes_and_brings_back(browser: &Chromium, url: &str) {
    browser.open(&format!("{url}/image/team%2Fapp")).await;
    browser.click("[data-select-all]").await;
    browser.shows("[data-delete-selected]", "Delete 5 tags").await;
    for tag in ["v1.9", "v1.10"] {
        browser.click(&format!("[name=tag][value='{tag}']")).await;
    }
    browser
        .until("document.querySelector('[data-delete-selected]').textContent == 'Delete 3 tags'")
        .await;
    browser.click("[data-delete-selected]").await;
    browser.agree().await;
    browser.until("document.querySelector('.notice')?.textContent.includes('were deleted')").await;
    browser.until("document.querySelectorAll('[name=tag]').length == 2").await;
    // Otherwise the five tags below could be those from before the deletion.
    let client = Client::new(url);
    wait::until("the search index has the deletion", async || {
        client.get("/image/team%2Fapp").await.text().matches(r#" name="tag""#).count() == 2
    })
    .await;
    browser.click(".notice [data-restore]").await;
    browser.until("!location.search").await;
    wait::until("the tags are back", async || {
        browser.open(&format!("{url}/image/team%2Fapp")).await;
        browser.value("document.querySelectorAll('[name=tag]').length").await == 5
    })
    .await;
}

async fn compares_releases(browser: &Chromium, url: &str) {
    browser.open(&format!("{url}/image/team%2Fapp/tag/v1.10")).await;
    browser.click("main form.filters button").await;
    browser.until("document.querySelector('h1')?.textContent == 'v1.9 → v1.10'").await;
    let text = browser.value("document.querySelector('main').textContent").await;
    for part in ["RUN install openssl 3.0.2", "1 fixed", "0 gained"] {
        assert!(text.as_str().unwrap().contains(part), "{part} in {text}");
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn people_find_copy_delete_restore_and_compare() {
    let browser = Chromium::start().await;
    let (sandbox, _scanner) = sandbox().await;
    let url = sandbox.url();
    for width in [1440, 390] {
        browser.emulate(width, 900).await;
        finds_images(&browser, &url).await;
        copies_commands(&browser, &url).await;
        deletes_and_brings_back(&browser, &url).await;
        compares_releases(&browser, &url).await;
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn an_administrator_accepts_an_image_that_waits() {
    let browser = Chromium::start().await;
    let (there, former, new) = (Sandbox::start().await, Image::small(1), Image::small(2));
    let content = json!([{ "prefix": "**", "cooldown": "72h" }]);
    let registries = json!([{ "urls": [there.url()], "onDemand": true, "content": content }]);
    let extensions = json!({ "search": {}, "ui": {}, "sync": { "registries": registries } });
    let cache = Sandbox::builder().set("/extensions", extensions).start().await;
    let client = cache.client();
    let pull = async || client.get_manifest("app", "v1").await.expect(200);
    there.client().push_image("app", "v1", &former).await;
    pull().await;
    there.client().push_image("app", "v1", &new).await;
    wait::until("the new image waits", async || pull().await.headers.contains_key("warning")).await;
    browser.open(&format!("{}/operations", cache.url())).await;
    browser.confirm_in_live_part("[data-accept]").await;
    wait::until("clients get it", async || pull().await.body == new.manifest.bytes).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_vulnerability_leads_to_its_workloads_and_a_deletion_asks_twice() {
    let browser = Chromium::start().await;
    let (sandbox, _scanner) = sandbox().await;
    let (client, url) = (sandbox.client(), sandbox.url());
    let images = ["v1.9", "v1.10", "gone"].map(|tag| {
        let reference = format!("{}/team/app:{tag}", url.trim_start_matches("http://"));
        json!({"reference": reference, "workloads": ["shop/Deployment/checkout", "logistics/CronJob/nightly-export"]})
    });
    let report = client
        .put("/zot/api/v1/in-use/sources/prod-eu")
        .body(json!({ "images": images }).to_string());
    report.header("content-type", "application/json").await.expect(200);
    for width in [390, 1440] {
        browser.emulate(width, 900).await;
        browser.open(&format!("{url}/explore?search=CVE-2026-1234")).await;
        browser.click("main a[href^='/in-use?vulnerability']").await;
        browser.shows("main .cards", "shop/Deployment/checkout").await;
        browser.assert_fits().await;
        browser.keep_picture(&format!("in-use-{width}")).await;
    }
    browser.click("main .cards a.name").await;
    browser.click("[data-delete-tags]").await;
    browser.agree().await;
    client.get_manifest("team/app", "v1.9").await.expect(200);
    browser.agree().await;
    browser.until("location.search.includes('deleted=v1.9')").await;
    client.get_manifest("team/app", "v1.9").await.expect(404);
    browser.open(&format!("{url}/in-use")).await;
    browser.click("[aria-label='Remove prod-eu']").await;
    browser.agree().await;
    browser.shows("main", "Found no image in use").await;
}
