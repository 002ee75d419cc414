//! Runs the specification's conformance suite against the real binary with all workflows. No test
//! may fail or be skipped.

mod report;
mod suite;

use std::{
    io::{self, Write as _},
    net::SocketAddr,
    path::Path,
    time::Duration,
};

use tempfile::TempDir;
use tokio::{process::Command, time::timeout};
use zot_tests::{
    Cluster, Sandbox,
    cluster::{Endpoints, Services},
    shapes::Shape,
};

use crate::authority::Authority;

use self::{
    report::Counts,
    suite::{MAIN, RELEASE_1_1_1, Suite},
};

/// The time limit of a run, which takes seconds.
const PATIENCE: Duration = Duration::from_secs(900);
/// Settings for a registry without TLS.
const PLAIN: &[(&str, &str)] = &[("OCI_TLS", "disabled")];

#[tokio::test]
#[ignore = "needs the conformance suite"]
async fn nothing_fails_or_is_skipped_in_profile_1_1() {
    let registry = Sandbox::start().await;
    run_main("1.1", registry.address(), registry.directory(), PLAIN).await;
}

#[tokio::test]
#[ignore = "needs the conformance suite"]
async fn nothing_fails_or_is_skipped_in_the_profile_of_what_comes_next() {
    let registry = Sandbox::start().await;
    run_main("dev", registry.address(), registry.directory(), PLAIN).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the conformance suite, S3, DynamoDB and Redis"]
async fn nothing_fails_or_is_skipped_in_a_cluster_with_dynamodb() {
    run_in_cluster("dev", async || Services::shared().await.endpoints()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the conformance suite, S3, DynamoDB, PostgreSQL and Redis"]
async fn nothing_fails_or_is_skipped_in_a_cluster_with_postgresql() {
    run_in_cluster("1.1", Services::shared_with_postgresql).await;
}

/// Each request of a test reaches another gateway.
async fn run_in_cluster(profile: &str, servers: impl AsyncFnOnce() -> Endpoints) {
    let cluster = Cluster::builder().shared(&servers().await).start().await;
    let front = cluster.front().await;
    run_main(profile, front.address(), cluster.directory(), PLAIN).await;
    assert!(front.shares().iter().all(|requests| *requests > 500), "{:?}", front.shares());
}

/// Go uses HTTP/2 if a server offers it over TLS.
#[tokio::test]
#[ignore = "needs the conformance suite"]
async fn nothing_fails_or_is_skipped_over_tls() {
    let authority = Authority::new();
    let (registry, home) =
        (authority.registry(Shape::AllInOne).await, TempDir::new().expect("a directory"));
    let trusted = authority.write(&home.path().join("trusted.pem"));
    let settings =
        [("OCI_TLS", "enabled"), ("SSL_CERT_FILE", trusted.to_str().expect("a readable path"))];
    run_main("dev", registry.address(), home.path(), &settings).await;
}

/// The suite of release 1.1.1 is a different program from the current one.
#[tokio::test]
#[ignore = "needs the conformance suite"]
async fn nothing_fails_in_the_suite_of_release_1_1_1() {
    let (registry, settings) = (
        Sandbox::start().await,
        "OCI_TEST_PULL OCI_TEST_PUSH OCI_TEST_CONTENT_DISCOVERY OCI_TEST_CONTENT_MANAGEMENT",
    );
    let counts = run(&RELEASE_1_1_1, "1.1.1", |command| {
        command
            .arg("-ginkgo.no-color")
            .env("OCI_ROOT_URL", registry.url())
            .env("OCI_NAMESPACE", "conformance/one");
        command
            .env("OCI_CROSSMOUNT_NAMESPACE", "conformance/two")
            .env("OCI_AUTOMATIC_CROSSMOUNT", "1")
            .env("OCI_REPORT_DIR", "none");
        command
            .env("OCI_HIDE_SKIPPED_WORKFLOWS", "0")
            .envs(settings.split(' ').map(|workflow| (workflow, "1")));
    })
    .await;
    // The four skipped tests are alternatives: content that the environment names instead of
    // pushing it (2), and the answer to a mount that the registry did not give (2).
    assert_eq!((counts.failed, counts.skipped), (0, 4));
    assert_eq!(counts.passed, 75);
}

/// Runs the current suite.
async fn run_main(profile: &str, address: SocketAddr, directory: &Path, settings: &[(&str, &str)]) {
    let what = format!("{profile} at {address}");
    let counts = run(&MAIN, &what, |command| {
        command
            .env("OCI_REGISTRY", address.to_string())
            .envs(settings.iter().copied())
            .env("OCI_VERSION", profile);
        command
            .env("OCI_RESULTS_DIR", directory.join(format!("conformance-{profile}")))
            .current_dir(directory);
    })
    .await;
    assert_eq!((counts.failed, counts.skipped), (0, 0), "{what}");
    assert!(counts.passed > 800, "{what}: only {} tests ran", counts.passed);
}

/// Runs a suite and returns its counts.
async fn run(suite: &Suite, what: &str, set_up: impl FnOnce(&mut Command)) -> Counts {
    let mut command = Command::new(suite.program().await);
    set_up(&mut command);
    let output = timeout(PATIENCE, command.kill_on_drop(true).output())
        .await
        .expect("the suite ends")
        .expect("the suite starts");
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    let counts = Counts::read(&text)
        .unwrap_or_else(|| panic!("no counts in what the suite printed:\n{text}"));
    if counts.failed + counts.skipped > 0 {
        let lines: Vec<&str> =
            text.lines().filter(|line| report::reports_a_failure(line)).collect();
        say(&lines.join("\n"));
    }
    say(&format!("conformance {what} ({}): {counts}", suite.version));
    counts
}

fn say(text: &str) {
    // A printing macro would not do: the test harness hides the output of tests that pass.
    writeln!(io::stderr().lock(), "{text}").ok();
}
