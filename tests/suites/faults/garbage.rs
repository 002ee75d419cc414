//! Garbage collection while clients push, mount, delete and pull the same content, with a delay of
//! a second. No acknowledged image loses anything, and everything that is deleted goes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use serde_json::Value;
use tokio::sync::watch;
use zot_tests::{
    Client, Cluster, Image, Sandbox, cluster::Services, content::bytes, digest_of, in_both_shapes,
    print_note, sandbox::Signal, wait,
};

use zot_services::SeededRandom;

/// How long clients work while nothing else happens. Collections run every second.
const LOAD: Duration = Duration::from_secs(8);

/// How long garbage collection may take to remove everything. On a busy machine a run takes long,
/// and one that fails is repeated after up to 30 s.
const COLLECTED_WITHIN: Duration = Duration::from_secs(180);

const WRITERS: u64 = 6;
const IMAGES: u64 = 5;
const LAYERS: u64 = 4;

/// The settings with which a registry collects garbage after a second.
const SETTINGS: [(&str, &str); 2] = [("/storage/gcDelay", "1s"), ("/storage/gcInterval", "1s")];

/// A client that knows which images its repository must have.
struct Writer {
    client: Client,
    /// For deletions, whose retries must be counted. A patient client hides its own.
    impatient: Client,
    repository: String,
    /// The repositories of all writers, from which blobs are mounted.
    others: Vec<String>,
    images: Arc<Vec<Image>>,
    random: SeededRandom,
    /// The images by tag.
    held: BTreeMap<String, Image>,
    tally: Tally,
}

#[derive(Debug, Default, Clone, Copy)]
struct Tally {
    pushed: usize,
    deleted: usize,
    pulled: usize,
    /// Pushes that had to send blobs again, which they had been told were there.
    repeated: usize,
}

/// Images that share some of their layers.
fn images() -> Arc<Vec<Image>> {
    let layer = |number: u64| bytes(number % LAYERS, 40_000 + (number % LAYERS) as usize);
    Arc::new(
        (0..IMAGES)
            .map(|image| {
                Image::with_layers(
                    image,
                    vec![layer(image), layer(image + 1), bytes(100 + image, 500)],
                )
            })
            .collect(),
    )
}

/// Runs all writers until `stop` says so. Returns them for the checks.
async fn work(client: &Client, seed: u64, stop: &watch::Receiver<bool>) -> Vec<Writer> {
    let (images, random) = (images(), SeededRandom::new(seed));
    let repositories: Vec<String> =
        (0..WRITERS).map(|writer| format!("garbage/w{writer}")).collect();
    let writers = repositories.iter().map(|repository| {
        let writer = Writer {
            client: client.patient(),
            impatient: Client::new(client.base()),
            repository: repository.clone(),
            others: repositories.clone(),
            images: Arc::clone(&images),
            random: random.fork(),
            held: BTreeMap::new(),
            tally: Tally::default(),
        };
        let stop = stop.clone();
        tokio::spawn(async move {
            let mut writer = writer;
            while !*stop.borrow() {
                writer.turn().await;
            }
            writer
        })
    });
    join_all(writers)
        .await
        .into_iter()
        .map(|writer| writer.expect("no acknowledged image lacks anything"))
        .collect()
}

impl Writer {
    async fn turn(&mut self) {
        let tag = format!("t{}", self.random.within(0..3));
        match self.random.within(0..10) {
            0..5 => {
                let image = self.images[self.random.within(0..IMAGES) as usize].clone();
                self.push(&tag, &image).await;
                self.pull(&tag, &image).await;
                self.held.insert(tag, image);
            }
            5..8 => self.delete(&tag).await,
            _ => {
                let held: Vec<_> = self.held.clone().into_iter().collect();
                if let Some((tag, image)) = self.random.pick(&held) {
                    self.pull(tag, image).await;
                }
            }
        }
    }

    async fn push(&mut self, tag: &str, image: &Image) {
        loop {
            for blob in image.blobs() {
                self.provide(blob).await;
            }
            let pushed = self
                .client
                .retry(|client| client.put_manifest(&self.repository, tag, &image.manifest))
                .await
                .reply;
            if pushed.status == 201 {
                self.tally.pushed += 1;
                return;
            }
            assert_eq!(pushed.error_code(), "MANIFEST_BLOB_UNKNOWN", "{}", pushed.text());
            self.tally.repeated += 1;
        }
    }

    /// Makes sure that the repository has a blob, in one of the ways in which clients do.
    async fn provide(&mut self, blob: &[u8]) {
        let (digest, repository) = (digest_of(blob), self.repository.clone());
        match self.random.within(0..3) {
            0 => {
                let found = self
                    .client
                    .retry(|client| client.head(&format!("/v2/{repository}/blobs/{digest}")))
                    .await
                    .reply;
                if found.status == 200 {
                    return;
                }
            }
            1 => {
                let from = self.random.pick(&self.others).expect("a repository").clone();
                let path = format!("/v2/{repository}/blobs/uploads/?mount={digest}&from={from}");
                if self.client.retry(|client| client.post(&path)).await.reply.status == 201 {
                    return;
                }
            }
            _ => {}
        }
        loop {
            let opened = self
                .client
                .retry(|client| client.post(&format!("/v2/{repository}/blobs/uploads/")))
                .await
                .reply;
            let finished = self
                .client
                .finish_upload(&opened.expect(202).location(), &digest, blob)
                .try_send()
                .await;
            if finished.is_ok_and(|reply| reply.status == 201) {
                return;
            }
        }
    }

    async fn delete(&mut self, tag: &str) {
        let Some(image) = self.held.remove(tag) else { return };
        let by_digest = self.random.once_in(3);
        let reference = if by_digest { image.digest() } else { tag.to_owned() };
        if by_digest {
            self.held.retain(|_, held| held.digest() != reference);
        }
        // An attempt without an answer may have deleted it already.
        let deleted = self
            .impatient
            .retry(|client| {
                client.delete(&format!("/v2/{}/manifests/{reference}", self.repository))
            })
            .await;
        assert!(
            deleted.reply.status == 202 || deleted.failures > 0 && deleted.reply.status == 404,
            "{}",
            deleted.reply.text()
        );
        self.tally.deleted += 1;
    }

    async fn pull(&mut self, reference: &str, image: &Image) {
        let manifest = self
            .client
            .retry(|client| client.get_manifest(&self.repository, reference))
            .await
            .reply
            .expect(200);
        assert_eq!(digest_of(&manifest.body), image.digest(), "{reference} of {}", self.repository);
        for blob in image.blobs() {
            let digest = digest_of(blob);
            let found =
                self.client.retry(|client| client.get_blob(&self.repository, &digest)).await.reply;
            assert!(
                found.status == 200 && found.body == blob,
                "{digest} of {}:{reference}: {}",
                self.repository,
                found.status
            );
        }
        self.tally.pulled += 1;
    }

    /// Pulls every image that must be there, deletes all, and waits until the repository has
    /// nothing left.
    async fn end(&mut self) {
        for (tag, image) in self.held.clone() {
            self.pull(&tag, &image).await;
        }
        while let Some(tag) = self.held.keys().next().cloned() {
            self.delete(&tag).await;
        }
        let digests: BTreeSet<String> =
            self.images.iter().flat_map(Image::blobs).map(digest_of).collect();
        let is_empty = async || {
            for digest in &digests {
                if self
                    .client
                    .retry(|client| client.get_blob(&self.repository, digest))
                    .await
                    .reply
                    .status
                    != 404
                {
                    return false;
                }
            }
            true
        };
        assert!(
            wait::within(COLLECTED_WITHIN, is_empty).await,
            "garbage collection leaves blobs in {}",
            self.repository
        );
    }
}

async fn all_end(writers: &mut [Writer]) {
    join_all(writers.iter_mut().map(Writer::end)).await;
    let tallies: Vec<Tally> = writers.iter().map(|writer| writer.tally).collect();
    print_note(&format!("{tallies:?}"));
    assert!(tallies.iter().all(|tally| tally.pushed > 0 && tally.deleted > 0));
}

/// Works for some time, or for as long as the nemesis needs.
async fn work_during(client: &Client, nemesis: impl Future<Output = ()>) -> Vec<Writer> {
    let seed = SeededRandom::fresh_seed();
    print_note(&format!("seed {seed}"));
    let (stop, stopped) = watch::channel(false);
    let (writers, ()) = tokio::join!(work(client, seed, &stopped), async {
        nemesis.await;
        stop.send_replace(true);
    });
    writers
}

in_both_shapes!(
    shared: what_is_pushed_during_garbage_collection_stays_and_what_is_deleted_goes,
    |settings| SETTINGS
        .into_iter()
        .fold(settings.shared(), |settings, (path, value)| settings.set(path, value)),
    |registry| async move {
        let mut writers = work_during(&registry.client(), tokio::time::sleep(LOAD)).await;
        all_end(&mut writers).await;
    }
);

/// The files of blobs below a root directory.
fn files(directory: &Path) -> usize {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    entries
        .flatten()
        .map(|entry| if entry.path().is_dir() { files(&entry.path()) } else { 1 })
        .sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registry_that_is_killed_during_collections_loses_nothing_and_leaves_nothing() {
    let builder = SETTINGS
        .into_iter()
        .fold(Sandbox::builder(), |builder, (path, value)| builder.set(path, value));
    let mut sandbox = builder.start().await;
    let client = sandbox.client();
    let begun = Instant::now();
    let random = SeededRandom::new(SeededRandom::fresh_seed());
    let mut writers = work_during(&client, async {
        while begun.elapsed() < LOAD {
            // The kill may come at any time, so there is no condition to wait for.
            tokio::time::sleep(random.milliseconds(500..2500)).await;
            sandbox.kill9();
            sandbox.restart().await;
        }
    })
    .await;
    all_end(&mut writers).await;
    // A sweep at the next start finds what the kills left.
    sandbox.restart().await;
    let blobs = sandbox.root().join("_blobs");
    wait::until("no blob is left on the disk", async || files(&blobs) == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn nodes_that_freeze_during_collections_take_nothing_from_others_when_they_wake_up() {
    let services = Services::shared().await;
    let builder = Cluster::builder().shared(&services.endpoints());
    let mut cluster = SETTINGS
        .into_iter()
        .fold(builder, |builder, (path, value)| builder.set(path, Value::from(value)))
        .start()
        .await;
    let front = cluster.front().await;
    let random = SeededRandom::new(SeededRandom::fresh_seed());
    let mut writers = work_during(&front.client(), async {
        for _ in 0..2 {
            tokio::time::sleep(random.milliseconds(1000..2000)).await;
            let node = random.within(0..cluster.nodes().len() as u64) as usize;
            let name = cluster.nodes()[node].name().to_owned();
            cluster.node(node).signal(Signal::STOP);
            cluster
                .status_in_which("the node is down", |status| {
                    status.states.get(&name).is_some_and(|state| state == "down")
                })
                .await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            cluster.node(node).signal(Signal::CONT);
            cluster.all_nodes_up().await;
        }
    })
    .await;
    all_end(&mut writers).await;
}
