//! Finds the images that need a scan, and scans them one at a time.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{Instant, sleep, sleep_until};
use zot_contract::{CallContext, DESCRIBED_MAX, DescribedImage, Images as _, RegistryChanges};
use zot_oci::{Digest, Manifest, ManifestKind, RepositoryName, Tag};
use zot_runtime::{fairness::RequestFlow, tasks::BackgroundTasks, telemetry::chain};
use zot_storage::Engine;
use zot_timing::unix_ms;

use super::{
    BoxError, ImageScanner, PendingScan, SCAN_AGAIN,
    database::VulnerabilityDatabase,
    queue::ScanQueue,
    waiting::{WaitingImage, WaitingImages},
};
use crate::StorageNode;

/// How often all repositories are examined, because another node may have been lost that had some
/// of them.
const POLL_EVERY: Duration = Duration::from_secs(15 * 60);

/// How often the results of all images are read again. A failed scan may be due by then, and
/// garbage collection may have removed the result of an image that another repository still has.
/// DynamoDB bills such a read by the size of the findings, so the checks in between read the
/// results of new images only.
const READ_AGAIN_EVERY: Duration = SCAN_AGAIN;

/// The pause after the repositories could not be listed.
const LIST_AGAIN: Duration = Duration::from_secs(10);

/// How long an untagged image waits before it joins the queue. Clients push the images of an index
/// by digest just before the index, and the events of their scans should name its tag. An image that
/// another process has claimed is checked again after the same time.
const QUEUE_DELAY: Duration = Duration::from_secs(3);

/// Images of a repository whose results are read at a time.
const IMAGES_AT_A_TIME: usize = 1000;

/// The name of this work among the jobs.
const NAME: &str = "scan-images";

/// An image with the time at which its tag was pushed. After garbage collection has removed an
/// image, the next push has another time.
type PushedImage = (Digest, u64);

/// Starts to scan, if the configuration asks for it.
pub(crate) fn start(node: &Arc<StorageNode>, tasks: &BackgroundTasks) {
    let Some(scans) = node.scans() else { return };
    let (node, scans, stop) = (Arc::clone(node), Arc::clone(scans), tasks.stop());
    tasks.spawn(NAME, async move {
        let scanning = async { ScanRounds::new(&node, &scans).await.run().await };
        stop.run_until_cancelled(RequestFlow::BACKGROUND.scope(scanning)).await;
    });
}

/// The repositories to examine, and the images to scan.
struct ScanRounds<'n> {
    node: &'n StorageNode,
    scans: &'n ImageScanner,
    database: VulnerabilityDatabase,
    due: ScanQueue,
    is_all_due: bool,
    next_poll: Instant,
    waiting: WaitingImages,
    /// Images with a result, and those that wait, by store.
    known: HashMap<&'n str, HashSet<PushedImage>>,
    read_again_at: Instant,
    /// The repositories whose manifests were all listed. That costs more than listing tags, so
    /// afterwards only the `pushed` ones are read.
    listed: HashSet<RepositoryName>,
    /// The manifests that changed since their repository was last read.
    pushed: HashMap<RepositoryName, BTreeSet<Digest>>,
    /// Untagged and claimed images, each with the time at which it joins the queue.
    delayed: VecDeque<(Instant, WaitingImage)>,
}

/// The next step of the scans. They need a version of the database.
enum ScanStep {
    UpdateDatabase,
    WaitForDatabase,
    ListRepositories,
    FindImages(RepositoryName, String),
    Scan(WaitingImage, String),
    Wait,
}

impl<'n> ScanRounds<'n> {
    async fn new(node: &'n StorageNode, scans: &'n ImageScanner) -> Self {
        let now = Instant::now();
        Self {
            node,
            scans,
            database: VulnerabilityDatabase::find(scans).await,
            due: ScanQueue::default(),
            is_all_due: true,
            next_poll: now + POLL_EVERY,
            waiting: WaitingImages::default(),
            known: HashMap::new(),
            read_again_at: now + READ_AGAIN_EVERY,
            listed: HashSet::new(),
            pushed: HashMap::new(),
            delayed: VecDeque::new(),
        }
    }

    async fn run(mut self) {
        let mut changes = self.node.changes()();
        loop {
            while let Some(Some(changed)) = changes.next().now_or_never() {
                self.hear(changed);
            }
            match self.next_step() {
                ScanStep::UpdateDatabase => self.update_database().await,
                ScanStep::WaitForDatabase => sleep_until(self.database.next_update).await,
                ScanStep::ListRepositories => self.list().await,
                ScanStep::FindImages(name, database) => self.find_images(&name, &database).await,
                ScanStep::Scan(image, database) => {
                    self.report_activity(Some(&image));
                    self.scan(&image, &database).await;
                }
                ScanStep::Wait => {
                    self.report_activity(None);
                    let delayed_until = self.delayed.front().map(|(until, _)| *until);
                    tokio::select! {
                        Some(changed) = changes.next() => self.hear(changed),
                        () = sleep_until(self.database.next_update) => {}
                        () = sleep_until(delayed_until.unwrap_or(self.next_poll)), if delayed_until.is_some() => {}
                        () = sleep_until(self.next_poll) => {
                            (self.next_poll, self.is_all_due) = (Instant::now() + POLL_EVERY, true);
                        }
                    }
                }
            }
        }
    }

    fn next_step(&mut self) -> ScanStep {
        if Instant::now() >= self.database.next_update {
            return ScanStep::UpdateDatabase;
        }
        let Some(database) = self.database.version.clone() else {
            return ScanStep::WaitForDatabase;
        };
        if self.is_all_due {
            return ScanStep::ListRepositories;
        }
        let due = self.delayed.partition_point(|(until, _)| *until <= Instant::now());
        self.delayed.drain(..due).for_each(|(_, image)| self.waiting.add(image));
        // The order of scans needs all images, but a new one does not wait until they are known.
        let now = unix_ms(SystemTime::now());
        if !self.waiting.is_new_next(now)
            && let Some(name) = self.due.take()
        {
            return ScanStep::FindImages(name, database);
        }
        self.waiting.take(now).map_or(ScanStep::Wait, |image| ScanStep::Scan(image, database))
    }

    fn hear(&mut self, changed: RegistryChanges) {
        self.is_all_due |= changed.others;
        if changed.others {
            self.listed.clear();
        }
        self.due.add_changed(changed.repositories.keys().cloned());
        for (name, manifests) in changed.repositories {
            self.pushed.entry(name).or_default().extend(manifests);
        }
    }

    /// Reports to administrators how many images wait.
    fn report_activity(&self, next: Option<&WaitingImage>) {
        let state = match next.map(WaitingImage::name) {
            None => "no image waits".to_owned(),
            Some(image) => match self.waiting.count() {
                0 => format!("scans {image}"),
                1 => format!("scans {image}, 1 more image waits"),
                count => format!("scans {image}, {count} more images wait"),
            },
        };
        self.node.journal().note(NAME, next.is_some(), state);
    }

    /// Updates the database. After a change, all images are due.
    async fn update_database(&mut self) {
        if self.database.update(self.scans).await {
            (self.is_all_due, self.read_again_at) = (true, Instant::now());
        }
    }

    /// Lists the repositories of this node, which are all due. If that fails, pauses before the
    /// next attempt.
    async fn list(&mut self) {
        match self.node.repositories().await {
            Ok(all) => {
                self.is_all_due = false;
                // Another node hears of the pushes to a repository while it owns it.
                self.listed.retain(|name| self.node.owns(name));
                self.due.add_all(all);
                if Instant::now() >= self.read_again_at {
                    self.known.clear();
                    self.listed.clear();
                    self.read_again_at = Instant::now() + READ_AGAIN_EVERY;
                }
            }
            Err(error) => {
                tracing::warn!(error = %chain(&*error), "could not list the repositories to scan, trying again");
                sleep(LIST_AGAIN).await;
            }
        }
    }

    async fn find_images(&mut self, name: &RepositoryName, database: &str) {
        let (pushed, is_listed) = (self.pushed.remove(name), self.listed.remove(name));
        if !self.node.owns(name) {
            return;
        }
        let store = self.node.store_of(name);
        let known = self.known.entry(store.location()).or_default();
        let candidates = is_listed.then(|| pushed.unwrap_or_default());
        let images = match find_unscanned(&store.engine, name, candidates, database, known).await {
            Ok(images) => images,
            Err(error) => return not_scanned(name, &*error),
        };
        self.listed.insert(name.clone());
        for image in images {
            if image.tag.is_empty() {
                self.delayed.push_back((Instant::now() + QUEUE_DELAY, image));
            } else {
                self.waiting.add(image);
            }
        }
    }

    async fn scan(&mut self, image: &WaitingImage, database: &str) {
        let WaitingImage { repository: name, digest, pushed_unix_ms, .. } = image;
        if !self.node.owns(name) {
            return;
        }
        let store = self.node.store_of(name);
        let scanned = async {
            // Most untagged images were scanned with their index meanwhile.
            if store.engine.scan_results().unscanned(&[*digest], database).await?.is_empty() {
                return Ok(Vec::new());
            }
            let reference = image.reference();
            let images =
                scan_all(self.scans, &store.engine, name, *digest, &reference, database).await?;
            Ok::<_, BoxError>(store.engine.scan_results().unscanned(&images, database).await?)
        };
        let left = scanned.await;
        // Another process has claimed these. It may have died, and then its claim expires.
        if left.as_ref().is_ok_and(|left| !left.is_empty()) {
            self.delayed.push_back((Instant::now() + QUEUE_DELAY, image.clone()));
        }
        if let Err(error) = left {
            not_scanned(name, &*error);
            self.listed.remove(name);
            // The others of this repository would probably fail too.
            let forgotten = self.waiting.forget(name);
            let known = self.known.entry(store.location()).or_default();
            for image in forgotten.into_iter().chain([(*digest, *pushed_unix_ms)]) {
                known.remove(&image);
            }
        }
    }
}

fn not_scanned(name: &RepositoryName, error: &(dyn std::error::Error + 'static)) {
    tracing::warn!(repository = %name, error = %chain(error), "could not scan the images of a repository; the next round tries again");
}

/// Returns the images of a repository that need a scan. Skips those that are `known`, and adds all
/// others to them. Untagged images are searched among the `candidates`, or else among all manifests.
async fn find_unscanned(
    engine: &Engine,
    name: &RepositoryName,
    candidates: Option<BTreeSet<Digest>>,
    database: &str,
    known: &mut HashSet<PushedImage>,
) -> Result<Vec<WaitingImage>, BoxError> {
    // Without pull statistics, which cost more to read than the tags.
    let mut images = engine.content.tag_times(name).await?;
    // Signatures and other attachments are no images.
    engine.content.take_attached(name, &mut images).await?;
    let tagged: HashSet<Digest> = images.iter().map(|image| image.digest).collect();
    let untagged =
        engine.content.untagged_manifests(name, candidates, &tagged, zot_scan::is_scannable);
    images.extend(untagged.await?);
    images.retain(|image| !known.contains(&(image.digest, image.pushed_unix_ms)));
    let mut waiting = BTreeMap::<Digest, WaitingImage>::new();
    for images in images.chunks(IMAGES_AT_A_TIME) {
        let new: BTreeSet<Digest> = images.iter().map(|image| image.digest).collect();
        let unscanned = engine.scan_results().unscanned(&Vec::from_iter(new), database).await?;
        for image in images.iter().filter(|image| unscanned.contains(&image.digest)) {
            let tag = image.tag.as_ref();
            let is_release = tag.is_some_and(Tag::is_release);
            let found = waiting.entry(image.digest).or_insert_with(|| WaitingImage {
                repository: name.clone(),
                digest: image.digest,
                tag: tag.map(Tag::to_string).unwrap_or_default(),
                pushed_unix_ms: image.pushed_unix_ms,
                is_release,
            });
            found.is_release |= is_release;
            found.pushed_unix_ms = found.pushed_unix_ms.max(image.pushed_unix_ms);
        }
    }
    known.extend(images.iter().map(|image| (image.digest, image.pushed_unix_ms)));
    Ok(waiting.into_values().collect())
}

/// Scans an image, or the images that an index lists. Returns the digests of those whose layers can
/// be scanned, which leaves out attestations.
pub(crate) async fn scan_all(
    scans: &ImageScanner,
    engine: &Engine,
    name: &RepositoryName,
    digest: Digest,
    reference: &str,
    database: &str,
) -> Result<Vec<Digest>, BoxError> {
    let Some(images) = images_of(engine, name, digest).await? else { return Ok(Vec::new()) };
    let digests: Vec<Digest> = images.iter().map(|(digest, _)| *digest).collect();
    let scannable = images
        .iter()
        .filter(|(_, described)| zot_scan::scannable(described).is_ok())
        .map(|(digest, _)| *digest)
        .collect();
    let unscanned = engine.scan_results().unscanned(&digests, database).await?;
    for (digest, described) in images.into_iter().filter(|(digest, _)| unscanned.contains(digest)) {
        scans
            .scan(
                engine,
                &PendingScan {
                    repository: name,
                    reference: reference.to_owned(),
                    digest,
                    described,
                },
                database,
            )
            .await?;
    }
    if !digests.contains(&digest) {
        engine.scan_results().note_scanned(&digest, &digests, database).await?;
    }
    Ok(scannable)
}

/// The image with a digest, or those that an index lists and the repository has. It is `None` if
/// the image was deleted meanwhile, or is too large to describe.
async fn images_of(
    engine: &Engine,
    name: &RepositoryName,
    digest: Digest,
) -> Result<Option<Vec<(Digest, DescribedImage)>>, BoxError> {
    let cx = CallContext::internal();
    let Some(described) = engine.describe_images(&cx, name, &[digest]).await?.pop().flatten()
    else {
        return Ok(None);
    };
    if ManifestKind::of(&described.media_type) != Some(ManifestKind::Index) {
        return Ok(Some(vec![(digest, described)]));
    }
    let Ok(index) = Manifest::parse_served(&described.media_type, &described.manifest) else {
        return Ok(Some(Vec::new()));
    };
    let mut images = Vec::new();
    // The further images of a larger index are scanned as untagged ones.
    for child in index.children.iter().take(DESCRIBED_MAX) {
        let found = engine.describe_images(&cx, name, &[child.digest]).await?.pop().flatten();
        let found =
            found.filter(|found| ManifestKind::of(&found.media_type) == Some(ManifestKind::Image));
        images.extend(found.map(|found| (child.digest, found)));
    }
    Ok(Some(images))
}

#[cfg(test)]
mod tests {
    use zot_contract::{
        ManifestOrigin, ManifestPush, Registry,
        suite::{
            SuiteClient,
            content::{CONFIG, LAYER, ManifestBuilder, describe},
        },
    };
    use zot_oci::Descriptor;

    use super::*;
    use crate::scans::tests::process;

    #[tokio::test]
    async fn the_result_of_an_image_is_read_again_when_it_is_pushed_again() {
        let (root, engine) = (tempfile::tempdir().unwrap(), Engine::in_memory());
        let client = SuiteClient::new(&(Arc::new(engine.clone()) as Arc<dyn Registry>), "app");
        let image = client.push_image(1, &["v1"]).await;
        let (scans, mut known) = (process(root.path()), HashSet::new());
        // The scanner prints nothing, and a failure is a result too.
        let mut is_scanned = async |database: &str| {
            let found =
                find_unscanned(&engine, &client.repository, None, database, &mut known).await;
            for WaitingImage { repository, digest, tag, .. } in found.unwrap() {
                scan_all(&scans, &engine, &repository, digest, &tag, database).await.unwrap();
            }
            engine.scan_results().unscanned(&[image.digest], database).await.unwrap().is_empty()
        };
        assert!(is_scanned("1").await && is_scanned("1").await);
        assert!(!is_scanned("2").await, "the result was read, although the image is known");
        client.push_image(1, &["v2"]).await;
        assert!(is_scanned("2").await);
    }

    #[tokio::test]
    async fn untagged_images_need_a_scan_and_their_signatures_do_not() {
        let engine = Engine::in_memory();
        let client = SuiteClient::new(&(Arc::new(engine.clone()) as Arc<dyn Registry>), "app");
        let (first, second) = (client.push_image(1, &[]).await, client.push_image(2, &[]).await);
        let signature = ManifestBuilder::index(&[]).subject(&client.image(1).await.descriptor());
        client.put(signature.push(&[])).await.unwrap();
        let find = async |candidates| {
            let known = &mut HashSet::new();
            let found = find_unscanned(&engine, &client.repository, candidates, "1", known).await;
            found.unwrap().iter().map(|image| image.digest).collect::<BTreeSet<_>>()
        };
        assert_eq!(find(None).await, [first.digest, second.digest].into());
        let candidates = [second.digest, signature.descriptor().digest, Digest::sha256(b"absent")];
        assert_eq!(find(Some(candidates.into())).await, [second.digest].into());
    }

    #[tokio::test]
    async fn a_descriptor_with_a_huge_size_does_not_prevent_a_scan() {
        let (directory, engine) = (tempfile::tempdir().unwrap(), Engine::in_memory());
        let client = SuiteClient::new(&(Arc::new(engine.clone()) as Arc<dyn Registry>), "app");
        client.push_blob(&b"{}"[..]).await;
        client.push_blob(&b"layer"[..]).await;
        let layer = Descriptor { size: 1 << 60, ..describe(LAYER, b"layer") };
        let push = ManifestBuilder::image(&describe(CONFIG, b"{}"), &[layer]).push(&[]);
        let (name, digest) = (&client.repository, push.digest);
        client.put(ManifestPush { origin: ManifestOrigin::Registry, ..push }).await.unwrap();
        let (_, image) = images_of(&engine, name, digest).await.unwrap().unwrap().remove(0);
        zot_scan::write(&engine, &client.cx, name, &digest, &image, directory.path())
            .await
            .unwrap();
    }
}
