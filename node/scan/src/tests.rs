//! Tests with scripts that behave like the real scanners.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf, process::Command, sync::Arc};

use tempfile::TempDir;
use zot_config::extensions::{CveConfig, DetectionPriority, SbomFormat, ScannerName, TrivyConfig};
use zot_findings::{Severity, VulnerablePackage};

use super::*;

/// The report of Trivy on an image with a package of the system and one in a file.
const TRIVY: &str = r#"{"SchemaVersion": 2, "ArtifactType": "container_image", "Results": [
  {"Target": "app (debian 12.5)", "Class": "os-pkgs", "Type": "debian", "Vulnerabilities": [
    {"VulnerabilityID": "CVE-2026-1", "PkgName": "libssl3", "InstalledVersion": "3.0.1", "FixedVersion": "3.0.2", "Status": "fixed",
     "PrimaryURL": "https://avd.aquasec.com/nvd/cve-2026-1", "Title": "a fault", "Description": "long", "Severity": "HIGH"},
    {"VulnerabilityID": "CVE-2026-1", "PkgName": "openssl", "InstalledVersion": "3.0.1", "FixedVersion": "3.0.2", "Severity": "HIGH"}]},
  {"Target": "Java", "Class": "lang-pkgs", "Type": "jar", "Vulnerabilities": [
    {"VulnerabilityID": "GHSA-x", "PkgName": "org.a:b", "PkgPath": "app/b.jar", "InstalledVersion": "1.0",
     "References": ["https://a.example", "https://nvd.nist.gov/x"], "Severity": "strange"}]},
  {"Target": "Python", "Class": "lang-pkgs", "Type": "python-pkg"}]}"#;

/// The report of Grype on such an image.
const GRYPE: &str = r#"{"matches": [
  {"vulnerability": {"id": "CVE-2026-1", "dataSource": "https://security-tracker.debian.org/tracker/CVE-2026-1", "severity": "High",
     "urls": [], "fix": {"versions": ["3.0.2"], "state": "fixed"}},
   "relatedVulnerabilities": [{"id": "CVE-2026-1", "description": "long", "severity": "High", "dataSource": "https://nvd.nist.gov/x"}],
   "matchDetails": [], "artifact": {"name": "libssl3", "version": "3.0.1", "type": "deb", "locations": [{"path": "/var/lib/dpkg/status"}]}},
  {"vulnerability": {"id": "GHSA-x", "dataSource": "https://github.com/advisories/GHSA-x", "severity": "Negligible", "fix": {"versions": [], "state": "unknown"}},
   "artifact": {"name": "b", "version": "1.0", "type": "java-archive", "locations": [{"path": "/app/b.jar"}]}}],
 "source": {}, "descriptor": {"name": "grype"}}"#;

fn package(name: &str, path: &str, installed: &str, fixed: &str) -> VulnerablePackage {
    let [name, path, installed, fixed] = [name, path, installed, fixed].map(str::to_owned);
    VulnerablePackage { name, path, installed, fixed, layer: String::new() }
}

#[test]
fn the_report_of_trivy_is_read() {
    let found = trivy::read(TRIVY.as_bytes()).unwrap();
    assert_eq!(
        found.iter().map(|found| (found.id.as_str(), found.severity)).collect::<Vec<_>>(),
        [("CVE-2026-1", Severity::High), ("GHSA-x", Severity::Unknown)]
    );
    assert_eq!(
        found[0].packages,
        [package("libssl3", "", "3.0.1", "3.0.2"), package("openssl", "", "3.0.1", "3.0.2")]
    );
    assert_eq!(found[1].packages, [package("org.a:b", "app/b.jar", "1.0", "")]);
    assert_eq!(
        [&*found[0].reference, &*found[1].reference],
        ["https://www.cve.org/CVERecord?id=CVE-2026-1", "https://nvd.nist.gov/x"]
    );
    assert_eq!(
        trivy::read(br#"{"SchemaVersion": 2}"#).unwrap(),
        [],
        "an image without packages has no results"
    );
}

#[test]
fn the_report_of_grype_is_read() {
    let found = grype::read(GRYPE.as_bytes()).unwrap();
    assert_eq!((found[0].severity, &*found[0].description), (Severity::High, "long"));
    assert_eq!(found[0].packages, [package("libssl3", "", "3.0.1", "3.0.2")]);
    assert_eq!(
        (found[1].severity, &found[1].packages[..]),
        (Severity::Low, &[package("b", "/app/b.jar", "1.0", "")][..])
    );
}

#[test]
fn what_grype_names_by_an_advisory_is_found_by_its_cve() {
    let report = r#"{"matches": [{
      "vulnerability": {"id": "GHSA-jfh8-c2jp-5v3q", "severity": "Critical", "fix": {"versions": ["2.15.0"]}},
      "relatedVulnerabilities": [{"id": "CVE-2021-44228", "description": "long"}],
      "artifact": {"name": "log4j-core", "version": "2.14.1", "type": "java-archive", "locations": [{"path": "/app/log4j.jar"}]}}]}"#;
    let found = grype::read(report.as_bytes()).unwrap();
    assert_eq!(
        (found.len(), &*found[0].id, found[0].severity),
        (1, "CVE-2021-44228", Severity::Critical)
    );
    assert_eq!(found[0].packages, [package("log4j-core", "/app/log4j.jar", "2.14.1", "2.15.0")]);
}

/// A scanner that a script plays, with its directory.
struct Played {
    directory: TempDir,
    scanner: Arc<dyn Scanner>,
}

fn played(name: ScannerName, script: &str) -> Played {
    played_with(name, TrivyConfig::default(), script)
}

fn played_with(name: ScannerName, trivy: TrivyConfig, script: &str) -> Played {
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("scanner");
    // Another process writes it. If this one had it open, a child that another test is starting
    // would keep it open for a moment, and running it would fail with "text file busy".
    let mut write = Command::new("/bin/sh");
    write.args(["-c", r#"printf '#!/bin/sh\n%s\n' "$1" > "$0""#]).arg(&program).arg(script);
    assert!(write.status().unwrap().success());
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let settings =
        CveConfig { scanner: name, program: Some(program), trivy, ..CveConfig::default() };
    Played { scanner: open(&settings, directory.path()), directory }
}

#[tokio::test]
async fn the_cache_of_trivy_does_not_grow_without_end() {
    let Played { directory, scanner } = played(ScannerName::Trivy, "echo '{}'");
    let cache = directory.path().join("fanal/fanal.db");
    fs::create_dir(cache.parent().unwrap()).unwrap();
    for (gibibytes, stays) in [(1, true), (3, false)] {
        fs::File::create(&cache).unwrap().set_len(gibibytes << 30).unwrap();
        scanner.update().await.unwrap();
        assert_eq!(cache.exists(), stays);
    }
}

#[tokio::test]
async fn trivy_updates_its_database_and_scans_without_asking_others() {
    let Played { directory, scanner } = played(
        ScannerName::Trivy,
        r#"echo "$@" >> "$HOME/calls"; mkdir -p "$HOME/db"; echo '{"Version": 2, "UpdatedAt": "2026-01-02"}' > "$HOME/db/metadata.json"; echo '{}'"#,
    );
    assert_eq!(scanner.database().await, None);
    scanner.update().await.unwrap();
    assert_eq!(scanner.database().await.as_deref(), Some("2026-01-02"));
    let image = PathBuf::from("/an/image");
    assert_eq!(scanner.scan(&image).await.unwrap(), []);
    scanner.list(&image, SbomFormat::CycloneDx).await.unwrap();
    let calls = fs::read_to_string(directory.path().join("calls")).unwrap();
    let calls: Vec<&str> = calls.lines().collect();
    assert!(
        calls[0].ends_with("--download-db-only") && calls[1].ends_with("--download-java-db-only"),
        "{calls:?}"
    );
    assert!(
        calls[2].ends_with("--offline-scan --skip-db-update --skip-java-db-update --format json --input /an/image --scanners vuln"),
        "{calls:?}"
    );
    assert!(calls[3].contains("--format cyclonedx"), "{calls:?}");
}

#[tokio::test]
async fn the_sources_of_trivy_are_named_if_the_configuration_has_some() {
    let settings = TrivyConfig {
        db_repository: Some("a.example/db".to_owned()),
        java_db_repository: Some("a.example/java".to_owned()),
        severity_sources: vec!["nvd".to_owned(), "auto".to_owned()],
        detection_priority: Some(DetectionPriority::Comprehensive),
        scan_removed_packages: true,
        ..TrivyConfig::default()
    };
    let Played { directory, scanner } =
        played_with(ScannerName::Trivy, settings, r#"echo "$@" >> "$HOME/calls"; echo '{}'"#);
    scanner.update().await.unwrap();
    scanner.scan("/an/image".as_ref()).await.unwrap();
    let calls = fs::read_to_string(directory.path().join("calls")).unwrap();
    let ends = [
        "--db-repository a.example/db",
        "--java-db-repository a.example/java",
        "--detection-priority comprehensive --removed-pkgs --scanners vuln --vuln-severity-source nvd,auto",
    ];
    assert!(calls.lines().zip(ends).all(|(call, end)| call.ends_with(end)), "{calls}");
}

#[tokio::test]
async fn a_scanner_that_is_too_old_is_named_with_the_release_that_works() {
    for (flag, release) in [("--scanners", "0.37"), ("--vuln-severity-source", "0.60")] {
        let script = format!(
            "echo '2026-12-23T01:52:34Z\tFATAL\tFatal error\tunknown flag: {flag}' >&2; exit 1"
        );
        let error = played(ScannerName::Trivy, &script)
            .scanner
            .scan("/an/image".as_ref())
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.ends_with(&format!("is too old: install release {release} or a later one")),
            "{error}"
        );
    }
    for (schema, works) in [("5", false), ("6", true)] {
        let script = format!("echo 'Application:         grype\nSupported DB Schema: {schema}'");
        let updated = played(ScannerName::Grype, &script).scanner.update().await;
        assert_eq!(updated.is_ok(), works, "{updated:?}");
    }
}

#[tokio::test]
async fn a_program_that_fails_says_why() {
    let scan = async |script: &str| {
        played(ScannerName::Grype, script).scanner.scan("/an/image".as_ref()).await.unwrap_err()
    };
    let failed = scan("echo first >&2; echo 'no database' >&2; echo >&2; exit 3").await.to_string();
    assert!(failed.ends_with("ended with exit status: 3: no database"), "{failed}");
    assert!(matches!(scan("echo no report").await, ProgramError::Unreadable { .. }));
    let settings = CveConfig { program: Some("/not/there".into()), ..CveConfig::default() };
    let missing = open(&settings, "/tmp".as_ref()).update().await.unwrap_err().to_string();
    assert_eq!(
        missing,
        "/not/there is not installed: install it on this machine, or remove `extensions.search.cve`"
    );
}

#[tokio::test]
async fn a_program_that_runs_out_of_memory_or_finds_its_directory_in_use_says_so() {
    let scan = async |script: &str| {
        played(ScannerName::Trivy, script).scanner.scan("/an/image".as_ref()).await.unwrap_err()
    };
    for script in [
        r"printf 'fatal error: runtime: out of memory\n\ngoroutine 1 [running]:\n' >&2; exit 2",
        "kill -9 $$",
    ] {
        let failed = scan(script).await.to_string();
        assert!(failed.contains("ran out of memory: it may use"), "{failed}");
    }
    let script = "echo 'unable to initialize fs cache: cache may be in use by another process: timeout' >&2; exit 1";
    assert!(matches!(scan(script).await, ProgramError::InUse { .. }));
}

#[tokio::test]
async fn a_program_gets_a_part_of_the_memory_and_knows_how_much() {
    // The limit arrives a moment after the start.
    let script = r#"tries=0
while [ "$(ulimit -d)" = unlimited ] && [ $tries -lt 100000 ]; do tries=$((tries + 1)); done
echo "$(ulimit -d) $GOMEMLIMIT" > "$HOME/seen"; echo '{"matches": []}'"#;
    let Played { scanner, directory } = played(ScannerName::Grype, script);
    scanner.scan("/an/image".as_ref()).await.unwrap();
    let memory = memory::for_scanner();
    let seen = fs::read_to_string(directory.path().join("seen")).unwrap();
    assert_eq!(seen, format!("{} {}\n", memory >> 10, memory / 4 * 3));
}

#[tokio::test]
async fn a_program_sees_no_secrets_of_the_registry() {
    let Played { scanner, directory } =
        played(ScannerName::Grype, r#"env > "$HOME/seen"; echo '{"matches": []}'"#);
    scanner.scan("/an/image".as_ref()).await.unwrap();
    let seen = fs::read_to_string(directory.path().join("seen")).unwrap();
    let names =
        seen.lines().filter_map(|line| line.split_once('=')).map(|(name, _)| name.to_uppercase());
    let is_harmless = |name: &String| {
        // The shell sets the last ones.
        let exact = [
            "PATH",
            "HOME",
            "TMPDIR",
            "GOMEMLIMIT",
            "SSL_CERT_FILE",
            "SSL_CERT_DIR",
            "PWD",
            "OLDPWD",
            "SHLVL",
            "_",
        ];
        exact.contains(&name.as_str())
            || name.ends_with("_PROXY")
            || ["TRIVY_", "GRYPE_", "SYFT_"].iter().any(|own| name.starts_with(own))
    };
    assert_eq!(names.filter(|name| !is_harmless(name)).collect::<Vec<_>>(), Vec::<String>::new());
    assert!(seen.contains("GRYPE_DB_AUTO_UPDATE=false"), "{seen}");
}
