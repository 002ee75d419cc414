//! `extensions.search.cve`: images are scanned for known vulnerabilities, by a script that is
//! called and answers as Trivy is and does.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_services::{Webhook, port};
use zot_tests::{
    Client, Image, Manifest, Sandbox,
    content::bytes,
    digest_of, in_each_shape,
    shapes::{Registry, Settings, Shape},
    wait,
};

/// The scanner finds a vulnerability in images with this text in a layer.
pub(crate) const WEAK: &str = "openssl 3.0.1";

const SCRIPT: &str = r#"#!/bin/sh
unreadable="${0%/*}/unreadable"
while [ $# -gt 0 ]; do
  case "$1" in --cache-dir) cache=$2 ;; --input) input=$2 ;; --format) format=$2 ;; esac
  shift
done
if [ -z "$input" ]; then
  day=02; [ -e "$unreadable" ] && day=03
  mkdir -p "$cache/db" && echo '{"Version": 2, "UpdatedAt": "2026-01-'$day'T03:04:05Z"}' > "$cache/db/metadata.json"
elif [ "$format" != json ]; then
  echo '{"spdxVersion": "SPDX-2.3"}'
else
  grep -q imageLayoutVersion "$input/oci-layout" || exit 1
  echo scanned >> "${0%/*}/scans"
  while grep -rq 'large software' "$input/blobs" && [ ! -e "${0%/*}/finish" ]; do sleep 0.1; done
  grep -rqf "$unreadable" "$input/blobs" 2> /dev/null && echo 'strange packages' >&2 && exit 1
  if grep -rq 'openssl 3.0.1' "$input/blobs"; then
    echo '{"Results": [{"Vulnerabilities": [{"VulnerabilityID": "CVE-2026-1", "PkgName": "openssl", "InstalledVersion": "3.0.1",
      "FixedVersion": "3.0.2", "Title": "a <b>fault</b>", "Severity": "HIGH", "PrimaryURL": "https://cve.example/1"}]}]}'
  else
    echo '{"SchemaVersion": 2}'
  fi
fi
"#;

/// A directory with the scanner.
pub(crate) struct Trivy(TempDir);

impl Trivy {
    pub(crate) fn install() -> Self {
        let installed = Self(tempfile::tempdir().expect("a temporary directory"));
        fs::write(installed.program(), SCRIPT).expect("write the scanner");
        fs::set_permissions(installed.program(), fs::Permissions::from_mode(0o755))
            .expect("make the scanner executable");
        installed
    }

    fn program(&self) -> PathBuf {
        self.0.path().join("trivy")
    }

    /// Fails from now on with images that have this text in a layer. The next update of the
    /// database brings a newer one.
    fn fail_with(&self, software: &str) {
        fs::write(self.0.path().join("unreadable"), software).expect("write the text");
    }

    /// Scans of images with the text `large software` in a layer go on until now.
    pub(crate) fn finish(&self) {
        fs::write(self.0.path().join("finish"), "").expect("write the file");
    }

    /// How many images it has scanned, or tried to.
    fn scans(&self) -> usize {
        fs::read_to_string(self.0.path().join("scans")).map_or(0, |lines| lines.lines().count())
    }

    pub(crate) fn extensions(&self) -> Value {
        json!({ "search": { "cve": { "program": self.program(), "trivy": { "sbom": { "enable": true } } } }, "ui": {} })
    }

    fn extensions_with_events(&self, hook: &Webhook) -> Value {
        let mut extensions = self.extensions();
        let sink =
            json!({ "type": "http", "address": format!("http://127.0.0.1:{}/", hook.port()) });
        extensions["events"] = json!({ "enable": true, "sinks": [sink] });
        extensions
    }
}

/// The data of the events about scans.
fn scan_events(hook: &Webhook) -> Vec<Value> {
    let events = hook
        .received()
        .into_iter()
        .filter(|event| event.headers["ce-type"] == "zotregistry.image.scanned");
    events.map(|event| event.body).collect()
}

pub(crate) fn image(seed: u64, software: &str) -> Image {
    Image::with_layers(seed, vec![software.as_bytes().to_vec()])
}

/// The answer to a query, with its errors.
async fn run_query(client: &Client, query: &str) -> Value {
    client
        .post("/v2/_zot/ext/search")
        .body(json!({ "query": query }).to_string())
        .await
        .expect(200)
        .json()
}

/// The answer to a query for the vulnerabilities of an image, as soon as it was scanned.
async fn vulnerabilities(client: &Client, image: &str) -> Value {
    let query = format!(
        "{{CVEListForImage(image: \"{image}\") {{Tag CVEList {{Id Severity PackageList {{Name PackagePath FixedVersion}}}} Summary {{Count HighCount MaxSeverity}}}}}}"
    );
    let mut answer = Value::Null;
    wait::until(&format!("{image} was scanned"), async || {
        answer = run_query(client, &query).await;
        answer.get("errors").is_none()
    })
    .await;
    answer["data"]["CVEListForImage"].take()
}

async fn vulnerabilities_are_found(shape: Shape) {
    let trivy = Trivy::install();
    let settings = Settings::default().set("/extensions", trivy.extensions()).shared();
    let test = |registry: Registry| async move {
        let client = registry.client();
        client.push_image("app", "old", &image(1, WEAK)).await;
        client.push_image("app", "new", &image(2, "openssl 3.0.2")).await;
        let found = vulnerabilities(&client, "app:old").await;
        let expected = json!({
            "Tag": "old",
            "CVEList": [{
                "Id": "CVE-2026-1",
                "Severity": "HIGH",
                "PackageList": [{ "Name": "openssl", "PackagePath": "Not Specified", "FixedVersion": "3.0.2" }],
            }],
            "Summary": { "Count": 1, "HighCount": 1, "MaxSeverity": "HIGH" },
        });
        assert_eq!(found, expected);
        assert_eq!(vulnerabilities(&client, "app:new").await["Summary"]["MaxSeverity"], "NONE");

        let difference = async |minuend: &str, subtrahend: &str| {
            let image = |tag: &str| format!("{{Repo: \"app\", Tag: \"{tag}\"}}");
            let (minuend, subtrahend) = (image(minuend), image(subtrahend));
            let query = format!(
                "{{CVEDiffListForImages(minuend: {minuend}, subtrahend: {subtrahend}) {{CVEList {{Id}}}}}}"
            );
            run_query(&client, &query).await["data"]["CVEDiffListForImages"]["CVEList"].take()
        };
        let expected = (json!([{ "Id": "CVE-2026-1" }]), json!([]));
        // Another gateway may answer, which learns of the images a moment later.
        wait::until("the images differ", async || {
            (difference("old", "new").await, difference("new", "old").await) == expected
        })
        .await;
        for gateway in registry.gateways() {
            for (query, tag) in [
                ("ImageListForCVE(id: \"CVE-2026-1\")", "old"),
                ("ImageListWithCVEFixed(id: \"CVE-2026-1\", image: \"app\")", "new"),
            ] {
                let expected = json!([{ "Tag": tag }]);
                wait::until(&format!("{query} finds {tag}"), async || {
                    let answer =
                        run_query(&gateway, &format!("{{found: {query} {{Results {{Tag}}}}}}"))
                            .await;
                    answer["data"]["found"]["Results"] == expected
                })
                .await;
            }
        }

        // Another repository with the same image needs no scan.
        client.push_image("other", "v1", &image(1, WEAK)).await;
        assert_eq!(vulnerabilities(&client, "other:v1").await["Summary"]["Count"], 1);
        assert_eq!(trivy.scans(), 2);
        let page =
            client.get("/image/app/tag/old").header("accept", "text/html").await.expect(200).text();
        assert!(
            page.contains("1 high")
                && page.contains("https://cve.example/1")
                && page.contains("a &lt;b&gt;fault"),
            "{page}"
        );
        let referrers = client
            .get(&format!("/v2/app/referrers/{}", image(1, WEAK).digest()))
            .await
            .expect(200)
            .json();
        assert_eq!(referrers["manifests"][0]["artifactType"], "application/spdx+json");
    };
    shape.run(settings, test).await;
}

in_each_shape!(shared: vulnerabilities_are_found_once_and_shown_everywhere, vulnerabilities_are_found);

#[tokio::test]
async fn a_scan_can_be_requested_and_emits_an_event() {
    let (trivy, hook) = (Trivy::install(), Webhook::start(port::free()));
    let mut sandbox =
        Sandbox::builder().set("/extensions", trivy.extensions_with_events(&hook)).start().await;
    sandbox.client().push_image("app", "v1", &image(1, WEAK)).await;
    wait::until("the event came", async || !scan_events(&hook).is_empty()).await;
    let event = scan_events(&hook).remove(0);
    let summary = json!({
        "count": 1, "fixableCount": 1, "unknownCount": 0, "lowCount": 0, "mediumCount": 0, "highCount": 1, "criticalCount": 0, "maxSeverity": "HIGH",
    });
    assert_eq!(
        (&event["name"], &event["reference"], &event["summary"]),
        (&json!("app"), &json!("v1"), &summary)
    );
    for runs in [true, false] {
        if !runs {
            assert!(sandbox.terminate().await.success());
        }
        let output = sandbox.run_with("scan", &["app:v1"]);
        assert!(
            output.code == Some(0) && output.stdout.contains("HIGH      CVE-2026-1     openssl"),
            "{output:?}"
        );
    }
    assert_eq!(trivy.scans(), 1);
}

#[tokio::test]
async fn an_image_that_lacks_a_layer_says_so_and_holds_up_no_other() {
    let trivy = Trivy::install();
    let mut sandbox = Sandbox::start().await;
    let lacking = Image::with_layers(1, vec![bytes(1, 100_000)]);
    sandbox.client().push_image("app", "a", &lacking).await;
    sandbox.client().push_image("app", "b", &image(2, WEAK)).await;
    assert!(sandbox.terminate().await.success());
    let digest = digest_of(&lacking.layers[0]);
    let hex = digest.trim_start_matches("sha256:");
    fs::remove_file(sandbox.root().join("_blobs/sha256").join(&hex[..2]).join(hex))
        .expect("remove the layer");
    sandbox.set("/extensions", trivy.extensions());
    sandbox.restart().await;
    assert_eq!(vulnerabilities(&sandbox.client(), "app:b").await["Summary"]["Count"], 1);
    let answer = run_query(&sandbox.client(), "{CVEListForImage(image: \"app:a\") {Tag}}").await;
    assert!(
        answer["errors"][0]["message"]
            .as_str()
            .is_some_and(|message| message.contains("it is missing")),
        "{answer}"
    );
}

#[tokio::test]
async fn an_image_for_several_platforms_counts_as_clean_only_after_all_were_scanned() {
    let trivy = Trivy::install();
    let sandbox = Sandbox::builder().set("/extensions", trivy.extensions()).start().await;
    let client = sandbox.client();
    let (clean, weak) =
        (image(1, "openssl 3.0.2"), image(2, &format!("{WEAK} and large software")));
    client.push_image("app", "clean", &clean).await;
    assert_eq!(vulnerabilities(&client, "app:clean").await["Summary"]["Count"], 0);
    client.push_image("app", "weak", &weak).await;
    let index = Manifest::index(&[clean.manifest.descriptor(), weak.manifest.descriptor()]);
    client.put_manifest("app", "all", &index).await.expect(201);
    let mut answer = Value::Null;
    wait::until("the search knows the image", async || {
        answer =
            run_query(&client, "{Image(image: \"app:all\") {Vulnerabilities {MaxSeverity}}}").await;
        answer.get("errors").is_none()
    })
    .await;
    assert_eq!(answer["data"]["Image"]["Vulnerabilities"]["MaxSeverity"], "", "{answer}");
    // This waits for the scan.
    let found = run_query(&client, "{CVEListForImage(image: \"app:all\") {Summary {HighCount}}}");
    let (answer, ()) = tokio::join!(found, async { trivy.finish() });
    assert!(
        answer.get("errors").is_some()
            || answer["data"]["CVEListForImage"]["Summary"]["HighCount"] == 1,
        "{answer}"
    );
    assert_eq!(vulnerabilities(&client, "app:all").await["Summary"]["HighCount"], 1);
}

#[tokio::test]
async fn a_failed_scan_hides_no_known_vulnerability_and_causes_no_event() {
    let (trivy, hook) = (Trivy::install(), Webhook::start(port::free()));
    let mut sandbox =
        Sandbox::builder().set("/extensions", trivy.extensions_with_events(&hook)).start().await;
    sandbox.client().push_image("app", "old", &image(1, WEAK)).await;
    assert_eq!(vulnerabilities(&sandbox.client(), "app:old").await["Summary"]["Count"], 1);
    assert!(sandbox.terminate().await.success());
    trivy.fail_with(WEAK);
    sandbox.restart().await;
    wait::until("the image was scanned with the new database", async || trivy.scans() == 2).await;
    // The next scan begins after the failed one has ended, and events of a repository come in
    // order.
    sandbox.client().push_image("app", "new", &image(2, "openssl 3.0.2")).await;
    let about = |tag: &str| {
        scan_events(&hook).into_iter().filter(|event| event["reference"] == tag).collect::<Vec<_>>()
    };
    wait::until("the event about the new image came", async || !about("new").is_empty()).await;
    assert!(about("old").iter().all(|event| event["summary"]["count"] == 1), "{:?}", about("old"));
    assert_eq!(vulnerabilities(&sandbox.client(), "app:old").await["Summary"]["Count"], 1);
}

#[tokio::test]
async fn the_command_fails_unless_all_images_were_scanned() {
    let trivy = Trivy::install();
    trivy.fail_with("strange software");
    let sandbox = Sandbox::builder().set("/extensions", trivy.extensions()).start().await;
    let client = sandbox.client();
    let (weak, strange, attestation) = (
        image(1, WEAK),
        image(2, "strange software"),
        Image::artifact("application/x-proof", 3, None),
    );
    for (tag, image) in [("weak", &weak), ("strange", &strange), ("attestation", &attestation)] {
        client.push_image("app", tag, image).await;
    }
    for (tag, other) in [("partial", &strange), ("attested", &attestation)] {
        let index = Manifest::index(&[weak.manifest.descriptor(), other.manifest.descriptor()]);
        client.put_manifest("app", tag, &index).await.expect(201);
    }
    let reason = format!("{} could not be scanned: ", strange.digest());
    let expected = [
        ("strange", 1, "", reason.as_str()),
        ("partial", 1, "CVE-2026-1", reason.as_str()),
        ("attestation", 1, "", "app:attestation has no layers that can be scanned"),
        ("attested", 0, "CVE-2026-1", ""),
    ];
    for (tag, code, found, complaint) in expected {
        let output = sandbox.run_with("scan", &[&format!("app:{tag}")]);
        assert!(
            output.code == Some(code) && output.stderr.contains(complaint),
            "{tag}: {output:?}"
        );
        assert!(
            output.stdout.contains(found) && output.stdout.is_empty() == found.is_empty(),
            "{tag}: {output:?}"
        );
    }
}

#[tokio::test]
async fn a_scan_that_could_not_run_can_be_repeated_at_once() {
    let trivy = Trivy::install();
    let sandbox = Sandbox::builder().set("/extensions", trivy.extensions()).start().await;
    wait::until("there is a database", async || {
        sandbox.root().join("_trivy/db/metadata.json").exists()
    })
    .await;
    let (program, elsewhere) = (trivy.program(), trivy.program().with_extension("moved"));
    fs::rename(&program, &elsewhere).expect("remove the scanner");
    sandbox.client().push_image("app", "v1", &image(1, WEAK)).await;
    let failed = sandbox.run_with("scan", &["app:v1"]);
    assert!(failed.code == Some(1) && failed.stderr.contains("is not installed"), "{failed:?}");
    fs::rename(&elsewhere, &program).expect("install the scanner again");
    let repeated = sandbox.run_with("scan", &["app:v1"]);
    assert!(repeated.code == Some(0) && repeated.stdout.contains("CVE-2026-1"), "{repeated:?}");
}

#[tokio::test]
async fn a_scan_that_a_crash_interrupted_is_repeated() {
    let trivy = Trivy::install();
    let mut sandbox = Sandbox::builder().set("/extensions", trivy.extensions()).start().await;
    let large = image(1, &format!("large software with {WEAK}"));
    sandbox.client().push_image("app", "v1", &large).await;
    wait::until("the scan has begun", async || trivy.scans() == 1).await;
    sandbox.kill9();
    trivy.finish();
    // The new process finds the claim of the old one, which holds for half a minute.
    sandbox.restart().await;
    assert_eq!(vulnerabilities(&sandbox.client(), "app:v1").await["Summary"]["Count"], 1);
}

#[tokio::test]
async fn an_image_in_two_stores_is_scanned_in_each() {
    let (trivy, other) = (Trivy::install(), tempfile::tempdir().expect("a temporary directory"));
    let stores = json!({ "/prod": { "rootDirectory": other.path() } });
    let sandbox = Sandbox::builder()
        .set("/extensions", trivy.extensions())
        .set("/storage/subPaths", stores)
        .start()
        .await;
    for repository in ["app", "prod/app"] {
        sandbox.client().push_image(repository, "v1", &image(1, WEAK)).await;
        assert_eq!(
            vulnerabilities(&sandbox.client(), &format!("{repository}:v1")).await["Summary"]["Count"],
            1
        );
    }
}

#[tokio::test]
async fn a_stored_image_without_a_tag_is_scanned_and_its_event_names_the_digest() {
    let (trivy, hook) = (Trivy::install(), Webhook::start(port::free()));
    let (mut sandbox, pinned) = (Sandbox::start().await, image(1, WEAK));
    sandbox.client().push_image("app", &pinned.digest(), &pinned).await;
    assert!(sandbox.terminate().await.success());
    sandbox.set("/extensions", trivy.extensions_with_events(&hook));
    sandbox.restart().await;
    wait::until("the event came", async || !scan_events(&hook).is_empty()).await;
    let event = scan_events(&hook).remove(0);
    assert_eq!(
        (&event["reference"], &event["summary"]["count"]),
        (&json!(pinned.digest()), &json!(1))
    );
}
