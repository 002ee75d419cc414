//! Checks that the shared building blocks of CONTRIBUTING.md are not written a second time.

use super::{assert_nothing, is_product, sources};

const BACKOFF: &[&str] = &["cluster/foundation/timing/src/backoff.rs"];
const HTTP_CLIENT: &[&str] = &["cluster/foundation/http_client/src/lib.rs"];
const UNIX_TIME: &str = "cluster/foundation/timing/src/unix_time.rs";
const READABLE: &[&str] = &["cluster/foundation/timing/src/readable.rs"];
const SHARED_CALLS: &[&str] = &["cluster/foundation/runtime/src/tasks/shared_calls.rs"];
const ROW_LEASE: &[&str] = &["node/storage/src/row_lease.rs"];
const TABLES: &str = "node/storage/src/tables/";
const PORTS: &str = "node/storage/ports/";
const UNTYPED_ROWS: &[&str] = &[
    TABLES,
    PORTS,
    "node/storage/dynamodb/",
    "node/storage/local/",
    "node/storage/postgresql/",
    "node/storage/redis/",
    // These decorators only match on keys.
    "node/storage/src/format.rs",
    "node/storage/src/metadata_cache/",
    "node/storage/src/watched.rs",
];

/// Code that shows a building block of its own, the beginnings of the only paths that may have it,
/// and what to use.
const SIGNS: [(&str, &[&str], &str); 24] = [
    ("reqwest::Client::builder", HTTP_CLIENT, "client_builder"),
    ("tls_backend_preconfigured", HTTP_CLIENT, "client_builder"),
    ("pause * 2", BACKOFF, "ExponentialBackoff"),
    ("delay * 2", BACKOFF, "ExponentialBackoff"),
    ("saturating_mul(2u32.", BACKOFF, "ExponentialBackoff"),
    (
        "duration_since(UNIX_EPOCH)",
        // `proto/` depends on nothing outside it, and `zot-cluster` does without Tokio.
        &[UNIX_TIME, "proto/", "cluster/src/"],
        "since_epoch",
    ),
    ("_seconds(printable_time(", &[UNIX_TIME], "rfc3339"),
    ("_millis(printable_time(", &[UNIX_TIME], "rfc3339_millis"),
    (
        "fs::rename(",
        &[
            "proto/os/src/files.rs",
            // They rename a database, an archive and sessions, which they write in their own ways.
            "cluster/consensus/src/store/mod.rs",
            "node/transfer/archive/src/destination.rs",
            "gateway/auth/src/sessions/directory.rs",
            // They move blobs and segments, or sync only if `storage.commit` is set.
            "node/storage/blob_cache/src/directory.rs",
            "node/storage/local/",
        ],
        "replace_file",
    ),
    ("RowKey::Progress", UNTYPED_ROWS, "table!"),
    ("RowRange::Progress", UNTYPED_ROWS, "table!"),
    ("RowKey::Tag(", UNTYPED_ROWS, "TagTable"),
    (" TableKey::new(", &[TABLES, PORTS, "node/storage/src/changes/tags.rs"], "table!"),
    ("\"kB\", ", READABLE, "readable::precise_size"),
    ("\"KB\", \"MB\"", READABLE, "readable::size"),
    ("\"%Y-%m-%d", READABLE, "readable::date"),
    ("} ago\"", READABLE, "readable::ago"),
    ("receiver_count", SHARED_CALLS, "SharedCalls"),
    ("get_or_insert_with(|| watch::Sender", SHARED_CALLS, "SharedCalls"),
    ("(what, *retry_after,", &[PORTS], "Error::duplicate"),
    ("{ what, retry_after: *retry_after,", &["proto/contract/"], "RegistryError::duplicate"),
    ("waiting for another process, which", ROW_LEASE, "RowLease"),
    ("seen: Option<(u64, Instant)>", ROW_LEASE, "RowLease"),
    (
        "ConflictRetries::default",
        &[
            PORTS,
            // Their attempts share state, or have several outcomes without a result.
            "node/storage/src/content/references.rs",
            "node/storage/src/engine/blob_publishing.rs",
            "node/storage/src/engine/manifests/mod.rs",
            "node/storage/src/engine/manifests/writer.rs",
            "node/storage/src/image_layouts/rebuild/merged_rows.rs",
            "node/storage/src/metadata_cache/",
            "node/storage/src/replication/read.rs",
            "node/transfer/adoption/src/writer.rs",
        ],
        "retry_for_value",
    ),
];

#[test]
fn each_building_block_exists_once() {
    let mut wrong = Vec::new();
    for (path, text) in sources().into_iter().filter(|(path, _)| is_product(path)) {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for (sign, homes, block) in SIGNS {
            if code.contains(sign) && !homes.iter().any(|home| path.starts_with(home)) {
                wrong.push(format!("{path} has `{sign}`: use `{block}`"));
            }
        }
    }
    assert_nothing("copies of shared building blocks", &wrong);
}
