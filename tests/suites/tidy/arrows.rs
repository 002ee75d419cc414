//! The permitted dependencies between crates. A new dependency needs a changed line here.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde_json::Value;

use super::{assert_nothing, cargo, repository};

/// Our crates, each with exactly those of our crates that it depends on.
const ARROWS: &[(&str, &str)] = &[
    (
        "zot",
        "zot-admin zot-archive zot-cluster zot-config zot-contract zot-gateway zot-graph zot-macros \
         zot-migration zot-node zot-oci zot-process zot-project-commands zot-runtime zot-timing",
    ),
    (
        "zot-gateway",
        "zot-admin zot-auth zot-cluster zot-config zot-contract zot-events zot-findings zot-macros \
         zot-metrics zot-oci zot-os zot-pages zot-process zot-project-service zot-projects \
         zot-redis zot-rpc zot-runtime zot-search zot-timing zot-traces zot-trust",
    ),
    (
        "zot-pages",
        "zot-admin zot-cluster zot-config zot-contract zot-findings zot-oci zot-projects \
         zot-search zot-timing zot-trust",
    ),
    ("zot-search", "zot-contract zot-findings zot-macros zot-oci zot-runtime zot-timing zot-trust"),
    (
        "zot-project-commands",
        "zot-admin zot-config zot-http-client zot-oci zot-process zot-runtime zot-timing",
    ),
    (
        "zot-project-service",
        "zot-auth zot-config zot-contract zot-events zot-macros zot-oci zot-projects zot-timing",
    ),
    ("zot-trust", "zot-config zot-contract zot-macros zot-oci zot-runtime zot-timing"),
    ("zot-projects", "zot-config zot-contract zot-macros zot-metrics zot-timing"),
    (
        "zot-auth",
        "zot-aws zot-config zot-contract zot-http-client zot-macros zot-projects zot-redis \
         zot-runtime zot-timing zot-trust",
    ),
    (
        "zot-node",
        "zot-admin zot-adoption zot-azure zot-backup zot-blob-cache zot-cluster zot-config zot-consensus \
         zot-contract zot-dynamodb zot-events zot-findings zot-graph zot-image-use zot-local zot-macros \
         zot-maintenance zot-metrics zot-oci zot-os zot-ports zot-postgresql zot-process \
         zot-projects zot-redis zot-redis-stores zot-replication zot-rpc zot-runtime zot-s3 \
         zot-scan zot-storage zot-store-guard zot-sync zot-timing zot-traces zot-trust",
    ),
    (
        "zot-migration",
        "zot-archive zot-config zot-contract zot-graph zot-macros zot-oci zot-registry-client \
         zot-timing",
    ),
    (
        "zot-bucket",
        "zot-contract zot-http-client zot-macros zot-oci zot-ports zot-runtime zot-timing zot-traces",
    ),
    (
        "zot-s3",
        "zot-aws zot-bucket zot-config zot-http-client zot-macros zot-metrics zot-oci zot-ports \
         zot-timing",
    ),
    (
        "zot-azure",
        "zot-bucket zot-config zot-http-client zot-macros zot-metrics zot-oci zot-ports \
         zot-timing",
    ),
    (
        "zot-dynamodb",
        "zot-aws zot-config zot-http-client zot-macros zot-metrics zot-oci zot-ports \
         zot-runtime zot-timing zot-traces",
    ),
    (
        "zot-postgresql",
        "zot-config zot-contract zot-macros zot-metrics zot-ports zot-runtime zot-timing",
    ),
    (
        "zot-replication",
        "zot-admin zot-config zot-contract zot-graph zot-image-use zot-macros zot-metrics zot-oci \
         zot-registry-client zot-runtime zot-storage zot-timing",
    ),
    (
        "zot-registry-client",
        "zot-aws zot-config zot-contract zot-graph zot-http-client zot-macros zot-metrics \
         zot-oci zot-runtime zot-timing zot-traces",
    ),
    (
        "zot-blob-cache",
        "zot-contract zot-local zot-macros zot-metrics zot-oci zot-os zot-ports zot-runtime \
         zot-timing",
    ),
    (
        "zot-maintenance",
        "zot-contract zot-macros zot-oci zot-ports zot-runtime zot-storage zot-timing",
    ),
    (
        "zot-store-guard",
        "zot-macros zot-metrics zot-oci zot-os zot-ports zot-runtime zot-storage zot-timing",
    ),
    (
        "zot-adoption",
        "zot-contract zot-graph zot-macros zot-oci zot-ports zot-runtime zot-storage zot-timing",
    ),
    (
        "zot-backup",
        "zot-contract zot-graph zot-image-use zot-macros zot-maintenance zot-oci zot-ports zot-runtime \
         zot-storage zot-timing",
    ),
    (
        "zot-local",
        "zot-contract zot-macros zot-metrics zot-oci zot-os zot-ports zot-runtime zot-timing",
    ),
    ("zot-ports", "zot-contract zot-graph zot-macros zot-oci zot-os zot-runtime zot-timing"),
    (
        "zot-image-use",
        "zot-config zot-contract zot-macros zot-maintenance zot-metrics zot-oci zot-ports \
         zot-runtime zot-storage zot-timing",
    ),
    ("zot-graph", "zot-contract zot-macros zot-oci"),
    (
        "zot-archive",
        "zot-cluster zot-config zot-contract zot-graph zot-macros zot-oci zot-os zot-runtime \
         zot-timing",
    ),
    ("zot-aws", "zot-http-client"),
    (
        "zot-redis-stores",
        "zot-config zot-contract zot-macros zot-ports zot-redis zot-runtime zot-traces",
    ),
    (
        "zot-events",
        "zot-config zot-contract zot-http-client zot-macros zot-metrics zot-runtime zot-timing",
    ),
    ("zot-scan", "zot-config zot-contract zot-findings zot-macros zot-oci zot-os"),
    (
        "zot-storage",
        "zot-contract zot-graph zot-local zot-macros zot-metrics zot-oci zot-os zot-ports \
         zot-runtime zot-timing zot-traces",
    ),
    (
        "zot-sync",
        "zot-config zot-contract zot-graph zot-macros zot-metrics zot-oci zot-registry-client \
         zot-runtime zot-timing zot-trust",
    ),
    (
        "zot-rpc",
        "zot-admin zot-cluster zot-contract zot-macros zot-oci zot-os zot-proto zot-runtime",
    ),
    ("zot-proto", "zot-contract zot-oci"),
    (
        "zot-process",
        "zot-admin zot-cluster zot-config zot-http-client zot-macros zot-metrics zot-oci \
         zot-runtime zot-timing zot-traces",
    ),
    ("zot-consensus", "zot-cluster zot-macros zot-runtime zot-timing"),
    ("zot-admin", "zot-cluster zot-contract zot-oci zot-runtime zot-timing"),
    ("zot-cluster", "zot-oci"),
    ("zot-macros", ""),
    ("zot-redis", "zot-config zot-metrics zot-timing"),
    ("zot-contract", "zot-macros zot-oci zot-os"),
    ("zot-findings", ""),
    ("zot-os", ""),
    ("zot-config", ""),
    ("zot-metrics", "zot-os zot-traces"),
    ("zot-runtime", "zot-macros zot-metrics zot-os zot-timing"),
    ("zot-traces", ""),
    ("zot-timing", ""),
    ("zot-http-client", "zot-timing"),
    ("zot-oci", "zot-sha256"),
    ("zot-sha256", ""),
    // These tests use the binary only from outside, like its users.
    ("zot-tests", "zot-services"),
    ("zot-services", ""),
    ("zot-test-features", "zot-bucket zot-contract zot-ports"),
    ("zot-rebuild-tests", "zot-bucket zot-contract zot-maintenance zot-oci zot-ports zot-storage"),
    // As in the simulation, all its dependencies are dependencies of tests.
    ("zot-fuzz", ""),
    // The whole crate is a test, so all its dependencies are dependencies of tests.
    ("zot-simulation", "zot-ports"),
];

/// Returns the metadata of our crates.
fn packages() -> Vec<Value> {
    let metadata: Value =
        serde_json::from_str(&cargo(&["metadata", "--no-deps", "--offline", "--format-version=1"]))
            .unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

/// Returns the direct dependencies with which the library or binary of each of our crates is built.
pub(super) fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let mut all = BTreeMap::new();
    for package in packages() {
        let dependencies = package["dependencies"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|dependency| dependency["kind"].is_null());
        let names = dependencies
            .map(|dependency| dependency["name"].as_str().unwrap().to_owned())
            .collect();
        all.insert(package["name"].as_str().unwrap().to_owned(), names);
    }
    all
}

#[test]
fn arrows_between_our_crates_are_those_of_the_table() {
    let ours: BTreeSet<&str> = ARROWS.iter().map(|(name, _)| *name).collect();
    let dependencies = dependencies();
    assert_eq!(
        dependencies.keys().map(String::as_str).collect::<BTreeSet<_>>(),
        ours,
        "the table must name every crate"
    );
    let mut wrong = Vec::new();
    for &(name, expected) in ARROWS {
        let found: Vec<&str> = dependencies[name]
            .iter()
            .map(String::as_str)
            .filter(|name| ours.contains(name))
            .collect();
        if found.join(" ") != expected {
            wrong.push(format!("{name} → {found:?}, the table says {expected:?}"));
        }
    }
    assert_nothing("arrows", &wrong);
}

/// `cargo install` would compile it in vain.
#[test]
fn the_product_does_not_depend_on_the_test_harness() {
    let harness = ["zot-services", "zot-simulation", "zot-tests"];
    let mut wrong = dependencies();
    wrong.retain(|name, used| {
        !harness.contains(&name.as_str()) && harness.iter().any(|it| used.contains(*it))
    });
    assert_nothing("crates that need the test harness", &wrong.into_keys().collect::<Vec<_>>());
}

/// Dependencies of tests and build scripts count too.
#[test]
fn proto_depends_on_nothing_else_in_the_tree() {
    let is_in_proto = |path: &str| Path::new(path).starts_with(repository().join("proto"));
    let mut packages = packages();
    packages.retain(|package| is_in_proto(package["manifest_path"].as_str().unwrap()));
    assert!(packages.iter().any(|package| package["name"] == "zot-proto"));
    let mut wrong = Vec::new();
    for package in packages {
        for dependency in package["dependencies"].as_array().unwrap() {
            if dependency["path"].as_str().is_some_and(|path| !is_in_proto(path)) {
                wrong.push(format!("{} → {}", package["name"], dependency["name"]));
            }
        }
    }
    assert_nothing("dependencies that lead out of proto/", &wrong);
}
