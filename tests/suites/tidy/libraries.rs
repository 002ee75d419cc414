//! The rules for third-party libraries: which crates may use them, and which are never built.

use std::collections::BTreeSet;

use super::{arrows::dependencies, assert_nothing, cargo};

/// Libraries for one purpose, and the crates that may use them.
const KEPT_APART: &[(&str, &[&str])] = &[
    ("async-graphql", &["zot-search"]),
    ("aws-sdk-dynamodb", &["zot-dynamodb"]),
    ("aws-sdk-s3", &["zot-s3"]),
    ("consistent_hash", &["zot-cluster"]),
    ("coset", &["zot-trust"]),
    ("fearless_simd", &["zot-sha256"]),
    ("globset", &["zot-config"]),
    ("nix", &["zot-os"]),
    ("openraft", &["zot-consensus"]),
    ("redis", &["zot-redis"]),
    ("tokio-postgres", &["zot-postgresql"]),
    ("axum", &["zot-gateway", "zot-project-service"]),
    (
        "clap",
        &["zot", "zot-gateway", "zot-node", "zot-process", "zot-project-commands", "zot-tests"],
    ),
    ("hyper", &["zot-bucket", "zot-gateway", "zot-process", "zot-tests"]),
    (
        "hyper-util",
        &[
            "zot-bucket",
            "zot-gateway",
            "zot-process",
            "zot-registry-client",
            "zot-rpc",
            "zot-s3",
            "zot-tests",
        ],
    ),
    ("indicatif", &["zot", "zot-project-commands"]),
    ("opentelemetry", &["zot-process", "zot-traces"]),
    ("prometheus", &["zot-metrics"]),
    ("redb", &["zot-consensus", "zot-local"]),
    ("serde-saphyr", &["zot-config"]),
    ("tonic", &["zot-proto", "zot-rpc"]),
    ("tracing-subscriber", &["zot-runtime"]),
    (
        "anyhow",
        &["zot", "zot-gateway", "zot-node", "zot-process", "zot-project-commands", "zot-tests"],
    ),
];

/// Forbidden packages, by the start of `name vVERSION`: other TLS libraries, and old major versions
/// of common packages.
const BANNED: [&str; 9] = [
    "openssl ",
    "openssl-sys ",
    "native-tls ",
    "ring ",
    "hyper v0.14",
    "http v0.2",
    "rustls v0.21",
    "rustls v0.22",
    "tokio v0.",
];

/// Libraries of which only one version is allowed. Two versions would have incompatible types and
/// separate pools.
const SINGLE: [&str; 9] =
    ["aws-lc-rs", "bytes", "h2", "http", "hyper", "rustls", "serde_json", "tokio", "tracing"];

/// Returns all packages that are built for the workspace, with tests, as `name vVERSION`.
fn built() -> BTreeSet<String> {
    let tree = cargo(&[
        "tree",
        "--workspace",
        "--offline",
        "--locked",
        "--prefix=none",
        "--format={p}",
        "--edges=normal,build,dev",
    ]);
    let name_and_version = |line: &str| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
    tree.lines().map(name_and_version).collect()
}

#[test]
fn each_concern_has_its_libraries_to_itself() {
    let (dependencies, mut wrong) = (dependencies(), Vec::new());
    for &(library, allowed) in KEPT_APART {
        for (name, dependencies) in &dependencies {
            if dependencies.contains(library) && !allowed.contains(&name.as_str()) {
                wrong.push(format!("{name} → {library}, which only {allowed:?} may use"));
            }
        }
    }
    assert_nothing("libraries kept apart", &wrong);
}

#[test]
fn nothing_banned_is_built() {
    let built = built();
    let banned =
        |package: &&String| BANNED.iter().any(|start| format!("{package} ").starts_with(start));
    let wrong: Vec<String> = built.iter().filter(banned).cloned().collect();
    assert_nothing("banned packages", &wrong);
}

#[test]
fn what_everything_shares_is_built_in_one_version() {
    let built = built();
    let versions =
        |name: &str| built.iter().filter(|package| package.split(' ').next() == Some(name)).count();
    let wrong: Vec<String> =
        SINGLE.into_iter().filter(|name| versions(name) > 1).map(str::to_owned).collect();
    assert_nothing("packages of several versions", &wrong);
}
