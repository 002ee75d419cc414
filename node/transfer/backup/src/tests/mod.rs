//! Tests of backups to a directory, and of restores from them.

mod formats;
mod records;
mod times;

use std::{
    collections::{HashMap, HashSet},
    fs,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tempfile::TempDir;
use tokio::sync::mpsc;
use zot_contract::{
    Registry, Users as _,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of, context, describe},
    },
};
use zot_local::BackupDirectory;
use zot_maintenance::{
    CollectionHold, GarbageCollectionResult, GarbageCollector, RetentionRules, UntaggedRules,
};
use zot_oci::{Digest, Manifest, RepositoryName};
use zot_ports::{Error, backups::BackupFiles};
use zot_runtime::telemetry::chain;
use zot_storage::{Engine, LocalEngine, LocalOptions};

use super::{part::decoded, record::media_type, *};

/// A registry on the disk, and a directory for its backups.
struct BackedUp {
    root: TempDir,
    target: TempDir,
    engine: Engine,
    _local: LocalEngine,
}

impl BackedUp {
    async fn new() -> Self {
        let (root, local) = local().await;
        Self {
            root,
            target: tempfile::tempdir().unwrap(),
            engine: local.engine.clone(),
            _local: local,
        }
    }

    fn client(&self, repository: &str) -> SuiteClient {
        client(&self.engine, repository)
    }

    async fn back_up(&self) -> (BackupName, BackupRecord, CopiedContent) {
        back_up(&self.engine, &self.files().await).await.unwrap()
    }

    async fn files(&self) -> Arc<dyn BackupFiles> {
        Arc::new(BackupDirectory::open_to_write(self.target.path()).await.unwrap())
    }

    /// The file with some content in the backups.
    fn copy_of(&self, digest: &Digest) -> PathBuf {
        self.target.path().join("blobs/sha256").join(digest.hex())
    }
}

async fn local() -> (TempDir, LocalEngine) {
    let root = tempfile::tempdir().unwrap();
    let options = LocalOptions { root: root.path().to_owned(), durable: false, dedupe: true };
    let local = LocalEngine::open(&options, &|_, _| {}).await.unwrap();
    (root, local)
}

fn client(engine: &Engine, repository: &str) -> SuiteClient {
    SuiteClient::new(&(Arc::new(engine.clone()) as Arc<dyn Registry>), repository)
}

async fn parts(engine: &Engine) -> Vec<ContentPart> {
    let (sender, mut receiver) = mpsc::channel(1);
    let mut parts = Vec::new();
    let listing = async {
        let sender = sender;
        list_content(&engine.content, &|_| true, &sender).await
    };
    let (listed, ()) = tokio::join!(listing, async {
        while let Some(part) = receiver.recv().await {
            // As it travels to the process that copies.
            let line = serde_json::to_string(&part).unwrap();
            assert_eq!(serde_json::from_str::<ContentPart>(&line).unwrap(), part);
            parts.push(part);
        }
    });
    listed.unwrap();
    parts
}

async fn back_up(
    engine: &Engine,
    files: &Arc<dyn BackupFiles>,
) -> zot_ports::Result<(BackupName, BackupRecord, CopiedContent)> {
    let listed = parts(engine).await;
    let writer = BackupWriter::begin(Arc::clone(files), "a test".into(), "1".into()).await?;
    let missing = writer.check_room(listed.iter().cloned().map(Ok)).await?;
    let blobs = Arc::clone(&engine.content.blobs);
    writer.copy(listed.into_iter().map(Ok), &|_| Arc::clone(&blobs), missing, &|_, _| {}).await
}

async fn restore(
    engine: &Engine,
    files: &dyn BackupFiles,
    options: RestoreOptions,
) -> RestoredContent {
    let (_, backup) = read_backups(files).await.unwrap().pop().unwrap();
    let mut restored = RestoredContent::default();
    for repository in &backup.repositories {
        let record = read_repository(files, repository).await.unwrap();
        restored +=
            restore_repository(engine, files, &repository.name, &record, options).await.unwrap();
    }
    restore_users(engine, files, &backup, options).await.unwrap();
    restored
}

#[tokio::test]
async fn everything_comes_back_with_its_times_and_users() {
    let source = BackedUp::new().await;
    let web = source.client("apps/web");
    let (image, large) = (web.push_image(1, &["v1", "latest"]).await, blob_of(7, 300_000));
    let untagged = web.push_image(2, &[]).await;
    web.push_blob(large.clone()).await;
    let with_layer =
        ManifestBuilder::image(&describe("c", &blob_of(1, 100)), &[describe("l", &large)])
            .push(&["large"]);
    web.put(with_layer.clone()).await.unwrap();
    let index = ManifestBuilder::index(&[
        describe(image.media_type.as_str(), &image.bytes),
        describe("absent", b"sparse"),
    ]);
    let nested = ManifestBuilder::index(&[index.descriptor()]);
    web.put(index.push(&[])).await.unwrap();
    web.put(nested.push(&["all"])).await.unwrap();
    let signature = web.image(3).await.subject(&index.descriptor()).push(&[]);
    web.put(signature.clone()).await.unwrap();
    source.client("apps/copy").push_image(1, &["v1"]).await;
    let alice = "alice".parse().unwrap();
    let record = zot_contract::UserRecord { groups: vec!["dev".to_owned()], ..Default::default() };
    source.engine.save_user(&context("alice"), &alice, None, &record).await.unwrap();
    source.back_up().await;

    let (_root, other) = local().await;
    let files = source.files().await;
    let planned = restore(
        &other.engine,
        files.as_ref(),
        RestoreOptions { is_dry_run: true, ..Default::default() },
    )
    .await;
    let restored = restore(&other.engine, files.as_ref(), RestoreOptions::default()).await;
    assert_eq!((planned.tags.len(), planned.manifests), (restored.tags.len(), restored.manifests));
    assert_eq!((restored.tags.len(), restored.failures.len(), restored.kept.len()), (5, 0, 0));
    let back = client(&other.engine, "apps/web");
    assert_eq!(back.resolve("latest").await, Some(image.digest));
    assert_eq!(back.resolve("all").await, Some(nested.descriptor().digest));
    assert_eq!(back.get(untagged.digest).await.unwrap().bytes, untagged.bytes);
    assert_eq!(back.read(&Digest::sha256(&large)).await.unwrap(), large);
    let cx = context("alice");
    let page = zot_contract::PageRequest::first(10);
    let referrers = back
        .registry
        .list_referrers(&cx, &back.repository, &index.descriptor().digest, &page)
        .await
        .unwrap();
    assert_eq!(
        referrers.entries.iter().map(|entry| entry.digest).collect::<Vec<_>>(),
        [signature.digest]
    );
    let page = zot_contract::PageRequest::first(10);
    let images = async |client: &SuiteClient| {
        client.registry.list_images(&cx, &client.repository, &page).await.unwrap().entries
    };
    let times = |images: Vec<zot_contract::TaggedImage>| -> Vec<_> {
        images
            .into_iter()
            .map(|image| (image.tag, image.digest, image.pushed_unix_ms, image.pushed_by))
            .collect()
    };
    assert_eq!(times(images(&back).await), times(images(&web).await));
    assert_eq!(other.engine.find_user(&cx, &alice).await.unwrap().unwrap().record.groups, ["dev"]);
    let again = restore(&other.engine, files.as_ref(), RestoreOptions::default()).await;
    assert_eq!(again, RestoredContent::default(), "nothing was missing");
}

#[tokio::test]
async fn a_child_of_an_index_that_is_stored_as_a_blob_comes_back() {
    let source = BackedUp::new().await;
    let (web, child) = (source.client("web"), ManifestBuilder::image(&describe("c", b"{}"), &[]));
    let bytes = child.push(&[]).bytes;
    let digest = web.push_blob(bytes.clone()).await;
    web.put(ManifestBuilder::index(&[child.descriptor()]).push(&["v1"])).await.unwrap();
    source.back_up().await;
    let (_root, other) = local().await;
    let restored =
        restore(&other.engine, source.files().await.as_ref(), RestoreOptions::default()).await;
    assert_eq!((restored.tags.len(), restored.blobs, restored.failures.len()), (1, 1, 0));
    assert_eq!(client(&other.engine, "web").read(&digest).await.unwrap(), bytes);
}

#[tokio::test]
async fn a_tag_that_was_pushed_since_stays_unless_it_is_to_be_replaced() {
    let source = BackedUp::new().await;
    let web = source.client("web");
    let before = web.push_image(1, &["moved", "deleted"]).await;
    source.back_up().await;
    let after = web.push_image(2, &["moved"]).await;
    web.delete("deleted").await.unwrap();
    let files = source.files().await;
    let restored = restore(&source.engine, files.as_ref(), RestoreOptions::default()).await;
    assert_eq!(
        (restored.tags, restored.kept),
        (vec!["deleted".parse().unwrap()], vec!["moved".parse().unwrap()])
    );
    assert_eq!(
        (web.resolve("moved").await, web.resolve("deleted").await),
        (Some(after.digest), Some(before.digest))
    );
    let restored = restore(
        &source.engine,
        files.as_ref(),
        RestoreOptions { replaces_tags: true, ..Default::default() },
    )
    .await;
    assert_eq!(restored.tags, ["moved".parse().unwrap()]);
    assert_eq!(web.resolve("moved").await, Some(before.digest));
}

#[tokio::test]
async fn a_backup_copies_what_is_new_and_old_ones_go_with_what_only_they_had() {
    let source = BackedUp::new().await;
    let (web, db) = (source.client("web"), source.client("db"));
    let first = web.push_image(1, &["v1"]).await;
    db.push_image(2, &["v1"]).await;
    let (_, _, copied) = source.back_up().await;
    assert_eq!(
        copied.files,
        6 + 2 + 1,
        "two images of three files, records of two repositories, and the users"
    );
    let (_, _, copied) = source.back_up().await;
    assert_eq!(copied, CopiedContent::default());
    web.push_image(3, &["v1"]).await;
    web.push_blob(blob_of(9, 1000)).await;
    web.delete(first.digest).await.unwrap();
    let (last, _, copied) = source.back_up().await;
    assert_eq!(
        copied.files,
        3 + 1,
        "an image and the record of its repository, but no blob that no image needs"
    );
    assert!(source.copy_of(&first.digest).exists());
    let files = source.files().await;
    let expired = ExpiredBackups::remove(files.as_ref(), "1", NonZeroUsize::MIN).await.unwrap();
    assert_eq!((expired.removed.len(), expired.kept.len()), (2, 0));
    assert!(!source.copy_of(&first.digest).exists() && expired.bytes > 1000);
    let left = read_backups(files.as_ref()).await.unwrap();
    assert_eq!(left.iter().map(|(name, _)| name).collect::<Vec<_>>(), [&last]);
    assert_eq!(CheckedBackups::read(files.as_ref(), &left, &|_, _| {}).await.unwrap().damaged, []);
}

#[tokio::test]
async fn backups_of_a_full_registry_stay_when_it_was_emptied() {
    let source = BackedUp::new().await;
    for seed in 0..3 {
        source.client("web").push_image(seed, &[&format!("v{seed}")]).await;
    }
    source.back_up().await;
    for seed in 0..2 {
        source.client("web").delete(format!("v{seed}")).await.unwrap();
    }
    source.back_up().await;
    let files = source.files().await;
    let expired = ExpiredBackups::remove(files.as_ref(), "1", NonZeroUsize::MIN).await.unwrap();
    assert_eq!((expired.removed.len(), expired.kept.len()), (0, 1));
}

#[tokio::test]
async fn damage_is_named_and_a_good_copy_is_kept() {
    let source = BackedUp::new().await;
    let web = source.client("web");
    let (config, layers) = (blob_of(1, 100), [2, 3].map(|seed| blob_of(seed, 100_000)));
    web.push_blob(config.clone()).await;
    let damage = |layer: &[u8]| {
        let key = zot_ports::BlobKey::shared(&Digest::sha256(layer));
        fs::write(source.root.path().join(key.as_str()), blob_of(0, layer.len())).unwrap();
    };
    for (layer, tag) in layers.iter().zip(["v2", "v3"]) {
        web.push_blob(layer.clone()).await;
        web.put(
            ManifestBuilder::image(&describe("c", &config), &[describe("l", layer)]).push(&[tag]),
        )
        .await
        .unwrap();
        if tag == "v2" {
            source.back_up().await;
        }
        damage(layer);
    }
    let (_, record, _) = source.back_up().await;
    let lost = Digest::sha256(&layers[1]);
    let named: Vec<_> =
        record.incomplete.iter().map(|image| (image.image.as_str(), image.lacks.clone())).collect();
    assert_eq!(
        named,
        [("web:v3", lost.to_string())],
        "the copy of the other damaged layer is good"
    );
    assert!(!source.copy_of(&lost).exists());
    assert_eq!(fs::read(source.copy_of(&Digest::sha256(&layers[0]))).unwrap(), layers[0]);
    let (_root, other) = local().await;
    let restored =
        restore(&other.engine, source.files().await.as_ref(), RestoreOptions::default()).await;
    assert_eq!((restored.tags, restored.failures.len()), (vec!["v2".parse().unwrap()], 1));
}

#[tokio::test]
async fn damaged_copies_are_found_and_copied_again() {
    let source = BackedUp::new().await;
    let (layer, image) = (blob_of(!1, 1000), source.client("web").push_image(1, &["v1"]).await);
    source.back_up().await;
    fs::write(source.copy_of(&Digest::sha256(&layer)), blob_of(0, 1000)).unwrap();
    fs::remove_file(source.copy_of(&image.digest)).unwrap();
    let files = source.files().await;
    let backups = read_backups(files.as_ref()).await.unwrap();
    let checked = CheckedBackups::read(files.as_ref(), &backups, &|_, _| {}).await.unwrap();
    assert_eq!(
        checked.damaged.iter().map(|damaged| damaged.of.as_str()).collect::<Vec<_>>(),
        ["web", "web:v1"]
    );
    checked.remove_damaged(files.as_ref()).await.unwrap();
    drop(files);
    assert_eq!(source.back_up().await.2.files, 2);
    let files = source.files().await;
    assert_eq!(
        CheckedBackups::read(files.as_ref(), &backups, &|_, _| {}).await.unwrap().damaged,
        []
    );
}

/// Without a snapshot, as in remote stores, every listed tag leads to a whole image while clients
/// move tags and delete images.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_listed_tag_has_its_image_while_tags_move() {
    let engine = Engine::in_memory();
    let tags: Vec<String> = (0..8).map(|number| format!("t{number}")).collect();
    for (seed, tag) in (0..).zip(&tags) {
        client(&engine, "a").push_image(seed, &[tag]).await;
    }
    let (moving, moved) = (client(&engine, "a"), tags.clone());
    let mover = tokio::spawn(async move {
        // The same images again and again, so that the lists stay short.
        for seed in (100..140).cycle() {
            let tag = &moved[seed as usize % moved.len()];
            let old = moving.resolve(tag).await;
            moving.push_image(seed, &[tag]).await;
            if let Some(old) = old {
                moving.delete(old).await.unwrap();
            }
        }
    });
    for _ in 0..20 {
        let (mut pointed, mut manifests, mut blobs) =
            (HashSet::new(), HashMap::new(), HashSet::new());
        for part in parts(&engine).await {
            match part {
                ContentPart::Tag { tag, manifest, .. } => assert!(pointed.insert((tag, manifest))),
                ContentPart::Manifest { content, bytes: KeptBytes::Here(bytes), .. } => {
                    let parsed = Manifest::parse_served(
                        &media_type(&content).unwrap(),
                        &decoded(&bytes).unwrap(),
                    )
                    .unwrap();
                    manifests.insert(content.digest, parsed);
                }
                ContentPart::Blob { content, .. } => assert!(blobs.insert(content.digest)),
                _ => {}
            }
        }
        assert_eq!(pointed.len(), tags.len());
        for (tag, manifest) in pointed {
            assert!(
                manifests[&manifest].blobs.iter().all(|blob| blobs.contains(&blob.digest)),
                "{tag}"
            );
        }
    }
    mover.abort();
}

#[tokio::test]
async fn only_an_empty_directory_or_one_with_backups_is_written_to() {
    let open = async |path: &Path| {
        BackupDirectory::open_to_write(path)
            .await
            .map(drop)
            .map_err(|error| chain(&error).to_string())
    };
    let target = tempfile::tempdir().unwrap();
    let refused = open(&target.path().join("absent")).await.unwrap_err();
    assert!(
        refused.contains("mount its disk") && !target.path().join("absent").exists(),
        "{refused}"
    );
    assert!(BackupDirectory::open(target.path()).await.is_err());
    fs::create_dir(target.path().join("lost+found")).unwrap();
    open(target.path()).await.unwrap();
    open(target.path()).await.unwrap();
    let held = BackupDirectory::open_to_write(target.path()).await.unwrap();
    assert!(matches!(
        BackupDirectory::open_to_write(target.path()).await,
        Err(Error::InUse { .. })
    ));
    BackupDirectory::open(target.path()).await.unwrap();
    drop(held);
    fs::write(target.path().join("zot-backup.json"), r#"{"version":5}"#).unwrap();
    assert!(open(target.path()).await.unwrap_err().contains("newer release"));
    let (root, _local) = local().await;
    assert!(open(root.path()).await.unwrap_err().contains("root directory of a registry"));
    let photos = tempfile::tempdir().unwrap();
    fs::write(photos.path().join("cat.jpg"), "").unwrap();
    assert!(open(photos.path()).await.unwrap_err().contains("cat.jpg"));
    assert_eq!(fs::read_dir(photos.path()).unwrap().count(), 1);
}

/// Removes all that has no tag.
#[derive(Debug)]
struct NothingUntagged;

impl RetentionRules for NothingUntagged {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: true, kept_for: Duration::ZERO }
    }
}

#[tokio::test]
async fn garbage_stays_while_a_backup_holds_it() {
    let (_root, local) = local().await;
    let engine = local.engine.clone().with_collection(Duration::ZERO);
    let image = client(&engine, "a").push_image(1, &["v1"]).await;
    client(&engine, "a").delete(image.digest).await.unwrap();
    tokio::time::sleep(Duration::from_millis(2)).await;
    let collect = async || {
        GarbageCollector::new(&engine)
            .collect(&NothingUntagged, &|_| true, &|_, _| {})
            .await
            .unwrap()
    };
    let hold = CollectionHold::take(&engine.content).await.unwrap();
    assert_eq!(collect().await, GarbageCollectionResult::default());
    drop(hold);
    let released = async {
        while CollectionHold::exists(&engine.content).await.unwrap() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), released).await.unwrap();
    assert_eq!(collect().await.manifests, 1);
}
