//! The adoption of Distribution's storage: its requests, and objects that are lost afterwards.

use std::sync::Arc;

use bytes::Bytes;
use zot_adoption::{AdoptionContext, DistributionAdoption};
use zot_bucket::{BucketBlobs, RequestCounts};
use zot_contract::suite::content::{CONFIG, LAYER, ManifestBuilder, describe};
use zot_oci::Digest;
use zot_ports::{
    distribution::DistributionTree, drivers::ImageBucket as _, metadata::MemoryMetadata,
    sessions::MemorySessions,
};
use zot_services::S3;
use zot_storage::{RepositoryOwner, SharedStores};

use crate::server::{BUCKET, client, config, content, open, shared};

/// Returns the files of an image with a tag, below `docker/registry/v2`.
fn files_of_image(number: usize) -> Vec<(String, Bytes)> {
    let (config, layer) = (content(100 + number), content(20_000 + number));
    let manifest = ManifestBuilder::image(&describe(CONFIG, &config), &[describe(LAYER, &layer)]);
    let manifest = manifest.push(&[]);
    let tag = format!("repositories/app/_manifests/tags/v{number}/current/link");
    let mut files = vec![(tag, Bytes::from(manifest.digest.to_string()))];
    for (part, bytes) in
        [("_layers", config), ("_layers", layer), ("_manifests/revisions", manifest.bytes)]
    {
        let digest = Digest::sha256(&bytes);
        let hex = digest.hex();
        files.push((
            format!("repositories/app/{part}/sha256/{hex}/link"),
            digest.to_string().into(),
        ));
        files.push((format!("blobs/sha256/{}/{hex}/data", &hex[..2]), bytes));
    }
    files
}

/// Writes a repository with this many images, and prepares its adoption.
async fn prepare(
    server: &S3,
    images: usize,
) -> (BucketBlobs, Arc<dyn DistributionTree>, DistributionAdoption) {
    let (config, plain) = (config(&server.endpoint()), client(server));
    let prefix = format!("{}/", config.root_directory.trim_start_matches('/'));
    for (path, bytes) in (0..images).flat_map(files_of_image) {
        let put =
            plain.put_object().bucket(BUCKET).key(format!("{prefix}docker/registry/v2/{path}"));
        put.body(bytes.into()).send().await.unwrap();
    }
    let store = open(&config).await;
    let stores = SharedStores {
        metadata: Arc::<MemoryMetadata>::default(),
        blobs: Arc::new(store.clone()),
        sessions: Arc::new(MemorySessions::shared()),
        layouts: Arc::new(store.layouts()),
        dedupe: true,
        owner: Some(RepositoryOwner::new(|_| true)),
        format_check: None,
    };
    let (engine, _) = stores.open(&|_, _| {}).await.unwrap();
    let tree = store.distribution_tree(prefix);
    let adoption = DistributionAdoption::open(engine, Arc::clone(&tree), None).await.unwrap();
    (store, tree, adoption)
}

/// Adopts a repository with this many images. Returns the requests that it took.
async fn adopt(server: &S3, images: usize) -> RequestCounts {
    let (store, _, adoption) = prepare(server, images).await;
    let before = store.calls();
    let cx = AdoptionContext { serves: &|_| true, progress: &|_, _, _| {} };
    let report = adoption.adopt_at_start(cx).await.unwrap().unwrap();
    assert_eq!((report.added_tags, report.added_blobs), (images as u64, 2 * images as u64));
    store.calls().since(&before)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn each_tag_and_each_manifest_takes_one_request() {
    let server = shared().await;
    let (one, six) = (adopt(server, 1).await, adopt(server, 6).await);
    assert_eq!(six.since(&one), RequestCounts { get: 2 * 5, ..RequestCounts::default() });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn the_comparison_reports_blobs_that_distribution_has_collected() {
    let (_, tree, adoption) = prepare(shared().await, 1).await;
    let cx = AdoptionContext { serves: &|_| true, progress: &|_, _, _| {} };
    assert!(adoption.migrate(cx).await.unwrap().unwrap().is_complete());
    let blobs = files_of_image(0).into_iter().filter(|(path, _)| path.starts_with("blobs/"));
    let paths = blobs.map(|(path, _)| format!("docker/registry/v2/{path}"));
    tree.remove_files(paths.collect()).await.unwrap();
    let report = adoption.migrate(cx).await.unwrap().unwrap();
    let lost = report.findings.iter().filter(|finding| finding.detail.contains("`zot scrub`"));
    assert_eq!((lost.count(), report.is_complete()), (2, false), "{report:?}");
}
