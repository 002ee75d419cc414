//! Checks the load balancer's files with the load balancer itself, and the certificates for trials
//! with OpenSSL.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;
use zot_services::needs;

use super::{config, path, run, strings, text};

fn certificates() -> TempDir {
    needs::program("openssl");
    let directory = TempDir::new().unwrap();
    run(Command::new(path("certificates.sh")).arg(directory.path()));
    directory
}

#[test]
#[ignore = "needs HAProxy and OpenSSL"]
fn haproxy_takes_every_file() {
    let haproxy = needs::program("haproxy");
    let certificates = certificates();
    let ours = ["haproxy.cfg", "haproxy.tls.cfg", "haproxy.passthrough.cfg"].map(path);
    let examples = ["cluster", "scale-out-cluster-cloud", "scale-out-cluster-local"];
    let examples = examples.map(|folder| path("../examples").join(folder).join("haproxy.cfg"));
    for file in ours.iter().chain(&examples) {
        run(Command::new(&haproxy).arg("-c").arg("-f").arg(at_hand(file, &certificates)));
    }
}

/// Returns the same file with the certificates that exist here.
fn at_hand(file: &Path, certificates: &TempDir) -> PathBuf {
    let directory = format!("{}/", certificates.path().display());
    let copy = certificates.path().join("haproxy.cfg");
    fs::write(&copy, fs::read_to_string(file).unwrap().replace("/etc/haproxy/", &directory))
        .unwrap();
    copy
}

#[test]
#[ignore = "needs OpenSSL"]
fn certificates_for_trying_out_are_taken_for_what_they_are_for_and_nothing_else() {
    let directory = certificates();
    let verifies = |authority: &str, purpose: &str, certificate: &str| {
        let mut command = Command::new("openssl");
        command.current_dir(&directory).args([
            "verify",
            "-purpose",
            purpose,
            "-CAfile",
            authority,
            certificate,
        ]);
        command.output().unwrap().status.success()
    };
    assert!(verifies("ca.pem", "sslserver", "server.pem"));
    assert!(
        verifies("members-ca.pem", "sslserver", "member.pem")
            && verifies("members-ca.pem", "sslclient", "member.pem")
    );
    assert!(
        !verifies("members-ca.pem", "sslserver", "server.pem"),
        "who serves clients is no member for it"
    );
    assert!(!verifies("ca.pem", "sslclient", "server.pem"));
    let shown = run(Command::new("openssl").current_dir(&directory).args([
        "x509",
        "-noout",
        "-ext",
        "subjectAltName",
        "-in",
        "member.pem",
    ]));
    for node in strings(&config("config.tls.json")["cluster"]["nodes"]) {
        let host = node.split(':').next().unwrap();
        assert!(shown.contains(&format!("DNS:{host}")), "{host}: {shown}");
    }
}

#[test]
#[ignore = "needs OpenSSL"]
fn certificates_that_are_there_stay() {
    let directory = certificates();
    let all = || {
        ["ca.pem", "server.key", "member.pem"]
            .map(|name| fs::read(directory.path().join(name)).unwrap())
    };
    let before = all();
    run(Command::new(path("certificates.sh")).arg(directory.path()));
    assert!(all() == before);
}

#[test]
#[ignore = "needs OpenSSL"]
fn every_file_that_the_configuration_names_is_made() {
    let directory = certificates();
    let named = text("config.tls.json");
    let named: Vec<&str> =
        named.split('"').filter_map(|text| text.strip_prefix("/etc/zot/certificates/")).collect();
    assert_eq!(named.len(), 5);
    for name in named {
        assert!(directory.path().join(name).is_file(), "{name}");
    }
}
