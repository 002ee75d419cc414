//! Measures garbage collection in a store on the local disk: `cargo bench -p zot-storage --bench
//! collect [IMAGES]`.
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a measurement: a failure ends it, and its result is what it prints"
)]

use std::{
    fs,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use zot_contract::{
    Registry,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of, describe},
    },
};
use zot_maintenance::{GarbageCollector, RetentionRules, UntaggedRules};
use zot_oci::RepositoryName;
use zot_storage::{LocalEngine, LocalOptions};

/// Images in each repository.
const TAGS: u64 = 100;
/// The number of images that are deleted, whatever the size of the store.
const DELETED: u64 = 1000;
/// A layer of its own for every image, in a file.
const LAYER_BYTES: usize = 17 << 10;
const PUSHES_AT_A_TIME: usize = 64;
const KEPT_FOR: Duration = Duration::from_millis(1);

#[derive(Debug)]
struct NoPolicies;

impl RetentionRules for NoPolicies {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: false, kept_for: KEPT_FOR }
    }
}

async fn push(registry: &Arc<dyn Registry>, number: u64) {
    let client = SuiteClient::new(registry, &format!("r{}", number / TAGS));
    let (config, layer) = (blob_of(2 * number, 300), blob_of(2 * number + 1, LAYER_BYTES));
    let image = ManifestBuilder::image(
        &describe("application/json", &config),
        &[describe("application/octet-stream", &layer)],
    );
    client.push_blob(config).await;
    client.push_blob(layer).await;
    client.put(image.push(&[&format!("t{}", number % TAGS)])).await.unwrap();
}

fn resident_kib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or_default()
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    let images: u64 =
        std::env::args().filter_map(|argument| argument.parse().ok()).next().unwrap_or(100_000);
    let directory = tempfile::tempdir().unwrap();
    let options = LocalOptions { root: directory.path().to_owned(), durable: false, dedupe: true };
    let local = LocalEngine::open(&options, &|_, _| {}).await.unwrap();
    let engine = local.engine.clone().with_collection(KEPT_FOR);
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    let pushing = stream::iter(0..images).for_each_concurrent(PUSHES_AT_A_TIME, |number| {
        let registry = registry.clone();
        async move { tokio::spawn(async move { push(&registry, number).await }).await.unwrap() }
    });
    let begun = Instant::now();
    pushing.await;
    println!("pushed {images} images in {:.1} s", begun.elapsed().as_secs_f64());
    let begun = Instant::now();
    GarbageCollector::new(&engine).collect(&NoPolicies, &|_| true, &|_, _| {}).await.unwrap();
    println!("looked at all new content in {:.1} s", begun.elapsed().as_secs_f64());
    for number in (0..images).step_by(images.div_ceil(DELETED) as usize) {
        let client = SuiteClient::new(&registry, &format!("r{}", number / TAGS));
        client.delete(format!("t{}", number % TAGS)).await.unwrap();
    }
    tokio::time::sleep(KEPT_FOR * 2).await;
    let (begun, before) = (Instant::now(), resident_kib());
    let collected =
        GarbageCollector::new(&engine).collect(&NoPolicies, &|_| true, &|_, _| {}).await.unwrap();
    let (seconds, grown) = (begun.elapsed().as_secs_f64(), resident_kib().saturating_sub(before));
    println!(
        "collected {} images, {} blobs and {} bytes in {seconds:.2} s, with {grown} KiB more memory",
        collected.manifests, collected.blobs, collected.bytes
    );
}
