//! Checks that the shared building blocks of CONTRIBUTING.md are not written a second time.

use super::{assert_nothing, is_product, sources};

/// Code that shows a building block of its own, the only file that may have it, and what to use.
const SIGNS: [(&str, &str, &str); 5] = [
    ("reqwest::Client::builder", "cluster/foundation/http_client/src/lib.rs", "client_builder"),
    ("tls_backend_preconfigured", "cluster/foundation/http_client/src/lib.rs", "client_builder"),
    ("pause * 2", "cluster/foundation/timing/src/backoff.rs", "ExponentialBackoff"),
    ("delay * 2", "cluster/foundation/timing/src/backoff.rs", "ExponentialBackoff"),
    ("saturating_mul(2u32.", "cluster/foundation/timing/src/backoff.rs", "ExponentialBackoff"),
];

#[test]
fn each_building_block_exists_once() {
    let mut wrong = Vec::new();
    for (path, text) in sources().into_iter().filter(|(path, _)| is_product(path)) {
        for (sign, home, block) in SIGNS {
            if path != home && text.contains(sign) {
                wrong.push(format!("{path} has `{sign}`: use `{block}`"));
            }
        }
    }
    assert_nothing("copies of shared building blocks", &wrong);
}
