//! Every feature that moves images uses `zot-graph`, and is in the table of `movers/mod.rs`.

use super::{assert_nothing, sources};
use crate::movers::MOVER_SOURCES;

const GRAPH: &str = "node/transfer/graph/";

/// Using one of these makes a source a mover.
const GRAPH_ENTRIES: [&str; 5] =
    ["copy_graph", "copy_attachments", "walk_graph", "GraphManifest", "ManifestNeeds"];

/// The sources of nodes and commands that read the entries of an index without moving an image.
const INDEX_READERS: [&str; 9] = [
    // They keep and follow the references within one store.
    "node/storage/maintenance/src/",
    "node/storage/src/content/references.rs",
    "node/storage/src/engine/manifests/",
    "node/storage/src/image_layouts/projection/change.rs",
    "node/storage/src/image_layouts/rebuild/merged_rows.rs",
    // They decide which images are scanned, or which a client may pull.
    "node/src/scans/",
    "node/transfer/sync/src/images/held_back/",
    "node/transfer/sync/src/images/signed.rs",
    "node/transfer/sync/src/manifest_cache.rs",
];

/// Returns the sources of the product outside `zot-graph`, without their tests and comments.
fn product() -> impl Iterator<Item = (String, String)> {
    let is_test = |path: &str| path.split('/').any(|part| part == "tests" || part == "tests.rs");
    let others =
        sources().into_iter().filter(move |(path, _)| !is_test(path) && !path.starts_with(GRAPH));
    others.map(|(path, text)| {
        let lines = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
        // Without indentation and line breaks, a chain of fields is one word.
        (path, lines.map(str::trim).filter(|line| !line.starts_with("//")).collect())
    })
}

#[test]
fn every_mover_is_in_the_contract_suite() {
    let listed = MOVER_SOURCES.concat();
    let mut wrong = Vec::new();
    for (path, text) in product() {
        let is_mover = GRAPH_ENTRIES.iter().any(|entry| text.contains(entry));
        if is_mover && !listed.iter().any(|start| path.starts_with(start)) {
            wrong.push(path);
        }
    }
    assert_nothing("movers without a row in tests/suites/movers/mod.rs", &wrong);
}

#[test]
fn only_the_graph_decides_what_a_manifest_needs() {
    let mut wrong = Vec::new();
    for (path, text) in product() {
        let text = text.replace("needs.children", "").replace("self.children", "");
        let reads_edges = text.contains(".children") || text.contains(".non_distributable");
        let can_move = path.starts_with("node/") || path.starts_with("src/");
        if reads_edges && can_move && !INDEX_READERS.iter().any(|start| path.starts_with(start)) {
            wrong.push(path);
        }
    }
    assert_nothing("sources that should use `ManifestNeeds`, `walk_graph` or `copy_graph`", &wrong);
}

#[test]
fn the_tables_name_only_sources_that_exist() {
    let paths: Vec<String> = sources().into_iter().map(|(path, _)| path).collect();
    let listed = MOVER_SOURCES.concat().into_iter().chain(INDEX_READERS);
    let gone = listed.filter(|start| !paths.iter().any(|path| path.starts_with(start)));
    assert_nothing("sources that do not exist", &gone.map(str::to_owned).collect::<Vec<_>>());
}
