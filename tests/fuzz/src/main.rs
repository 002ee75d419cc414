//! Feeds parsers that read what strangers send with inputs that libFuzzer makes up. A parser must
//! neither panic, nor hang, nor use much memory. `tests/fuzz/run` builds and runs this.

#![no_main]

mod distribution;
mod graphql;
mod images;
mod lanes;
mod neighbours;
mod requests;

use std::{env, sync::LazyLock};

use libfuzzer_sys::fuzz_target;

/// Feeds the parsers of one kind of input.
type FuzzTarget = fn(&[u8]);

/// The targets by their names. Each has a directory of inputs to begin with in `seeds/`.
const TARGETS: [(&str, FuzzTarget); 19] = [
    ("answers", neighbours::answer),
    ("archives", images::archive),
    ("claims", neighbours::claim),
    ("configuration", neighbours::configuration),
    ("distribution-settings", distribution::settings),
    ("distribution-trees", distribution::tree),
    ("graphql", graphql::query),
    ("image-lists", zot_project_commands::fuzz_image_lists),
    ("lane-answers", lanes::answers),
    ("lane-requests", lanes::requests),
    ("layers", images::layer),
    ("manifests", images::manifest),
    ("nats", neighbours::nats),
    ("ranges", requests::range),
    ("references", requests::reference),
    ("requests", requests::request),
    ("signatures", images::signature),
    ("sites", zot_replication::read_site_message),
    ("tokens", requests::token),
];

/// The target that `tests/fuzz/run` has named.
static TARGET: LazyLock<FuzzTarget> = LazyLock::new(|| {
    let name = env::var("ZOT_FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.into_iter().find(|(known, _)| *known == name);
    assert!(found.is_some(), "there is no target `{name}`");
    found.map_or(|_| {}, |(_, target)| target)
});

fuzz_target!(|input: &[u8]| TARGET(input));
