//! The real Trivy and Grype scan images of Alpine Linux. Their databases know one fault in one
//! package (`tests/install/scanners/main.go`).

use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

use serde_json::{Value, json};
use zot_tests::{
    Image, Manifest, Sandbox,
    content::{descriptor, media_type},
    in_each_shape, needs,
    shapes::{Registry, Settings, Shape},
    wait,
};

use crate::{
    layout::{Packing, archive},
    program::{Program, build_directory},
};

/// Scanners get little time from a busy machine.
const SCANNED_WITHIN: Duration = Duration::from_secs(1200);

/// The type of the layer in which Trivy's database is distributed.
const TRIVY_DATABASE: &str = "application/vnd.aquasec.trivy.db.layer.v1.tar+gzip";

/// An image in which this version of openssl is installed.
fn alpine(openssl: &str) -> Image {
    let system = "NAME=\"Alpine Linux\"\nID=alpine\nVERSION_ID=3.20.0\n";
    let installed = format!(
        "C:Q1abcdefghijklmnopqrstuvwxyzA=\nP:openssl\nV:{openssl}\nA:x86_64\nS:1\nI:1\nT:TLS\nL:Apache-2.0\no:openssl\n\n"
    );
    let files: [(&str, &[u8]); 3] = [
        ("etc/os-release", system.as_bytes()),
        ("etc/alpine-release", b"3.20.0\n"),
        ("lib/apk/db/installed", installed.as_bytes()),
    ];
    Image::with_layers(1, vec![archive(&files)])
}

/// Scans an image with the fault, and one without.
async fn finds_the_fault(registry: Registry) {
    let client = registry.client();
    client.push_image("team/app", "old", &alpine("3.0.1-r0")).await;
    client.push_image("team/app", "new", &alpine("3.0.2-r0")).await;
    let scanned = async |tag: &str| {
        let query = format!(
            "{{CVEListForImage(image: \"team/app:{tag}\") {{CVEList {{Id Severity PackageList {{Name InstalledVersion FixedVersion}}}}}}}}"
        );
        let mut answer = Value::Null;
        let scanned = wait::within(SCANNED_WITHIN, async || {
            answer = client
                .post("/v2/_zot/ext/search")
                .body(json!({ "query": query }).to_string())
                .await
                .expect(200)
                .json();
            answer.get("errors").is_none()
        });
        assert!(scanned.await, "team/app:{tag} was not scanned: {answer}");
        answer["data"]["CVEListForImage"]["CVEList"].take()
    };
    let package =
        json!({ "Name": "openssl", "InstalledVersion": "3.0.1-r0", "FixedVersion": "3.0.2-r0" });
    assert_eq!(
        scanned("old").await,
        json!([{ "Id": "CVE-2026-1", "Severity": "HIGH", "PackageList": [package] }])
    );
    assert_eq!(scanned("new").await, json!([]));
}

/// Trivy gets its database from another registry of ours, as where there is no access to the
/// internet.
async fn with_trivy(shape: Shape) {
    let trivy = Program::find("trivy");
    let databases = build_directory().join("clients/vulnerabilities/trivy");
    let Ok(database) = fs::read(databases.join("trivy.db")) else {
        needs::missing("Trivy has no database: tests/install/run builds it");
    };
    let metadata = fs::read(databases.join("metadata.json")).expect("it is beside the database");
    let files =
        Packing::Gzip.pack(archive(&[("trivy.db", &database), ("metadata.json", &metadata)]));
    let mirror = Sandbox::start().await;
    let config = b"{}".to_vec();
    let mut image = Image { manifest: Manifest::new(&json!({})), layers: vec![files], config };
    let mut layer = descriptor(TRIVY_DATABASE, &image.layers[0]);
    layer["annotations"] = json!({ "org.opencontainers.image.title": "db.tar.gz" });
    image.manifest = Manifest::new(&json!({
        "schemaVersion": 2,
        "mediaType": media_type::MANIFEST,
        "config": descriptor(media_type::EMPTY, &image.config),
        "layers": [layer],
    }));
    mirror.client().push_image("trivy-db", "2", &image).await;
    let source = format!("{}/trivy-db", mirror.address());
    let cve = json!({ "program": trivy.path(), "trivy": { "dbRepository": source, "javaDBRepository": source } });
    let settings = Settings::default().set("/extensions/search", json!({ "cve": cve })).shared();
    shape.run(settings, finds_the_fault).await;
}

in_each_shape!(
    #[ignore = "needs trivy, S3, DynamoDB, PostgreSQL and Redis"]
    trivy_finds_a_fault,
    with_trivy
);

/// Grype gets its database from a file, because the list of its databases is not in a registry.
async fn with_grype(shape: Shape) {
    let grype = Program::find("grype");
    let database = build_directory().join("clients/vulnerabilities/grype/vulnerability.db");
    if !database.is_file() {
        needs::missing("Grype has no database: tests/install/run builds it");
    }
    let program = grype.home().join("grype");
    let (grype, database) = (grype.path().display(), database.display());
    let script = format!(
        "#!/bin/sh\n[ \"$1 $2\" = 'db update' ] && exec {grype} db import {database}\nexec {grype} \"$@\"\n"
    );
    fs::write(&program, script).expect("write a script");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("make it executable");
    let settings = Settings::default()
        .set("/extensions/search", json!({ "cve": { "scanner": "grype", "program": program } }))
        .shared();
    shape.run(settings, finds_the_fault).await;
}

in_each_shape!(
    #[ignore = "needs grype, S3, DynamoDB, PostgreSQL and Redis"]
    grype_finds_a_fault,
    with_grype
);
