//! Thousands of pushes, moves and deletions at three sites, while their lines come and go and one
//! clock is wrong. The changes, the cuts and the clocks follow from a seed.

use std::{env, sync::atomic::Ordering, time::Duration};

use futures::future::join_all;
use tokio::time::sleep;
use zot_contract::{
    Images as _, RegistryError,
    suite::{SuiteClient, content},
};
use zot_oci::{Digest, Manifest};
use zot_services::SeededRandom;

use crate::{
    model::RepositoryModel,
    world::{AGREED_WITHIN, SimulatedSite, SiteWorld},
};

/// The number of changes, and the number with `ZOT_TEST_FULL=1`.
const CHANGES: u64 = 1600;
const CHANGES_IN_FULL: u64 = 10_000;
/// Changes while all lines work, and then while some are cut.
const CONNECTED: u64 = 200;
const APART: u64 = 200;
const CUT_FOR: Duration = Duration::from_secs(10 * 60);
/// The time between two changes. It is more than the sites can be wrong about each other's clocks.
const PAUSE: Duration = Duration::from_millis(250);
const REPOSITORIES: usize = 16;
const TAGS: u64 = 8;

struct ChangeStorm {
    world: SiteWorld,
    sites: [SimulatedSite; 3],
    random: SeededRandom,
    models: Vec<RepositoryModel>,
    /// The acknowledged pushes, moves and deletions.
    counts: [u64; 3],
    /// The images since the last check, with their repositories.
    images: Vec<(usize, Digest)>,
}

#[tokio::test(start_paused = true)]
async fn three_sites_agree_whatever_happens() {
    let seed = env::var("ZOT_FAULTS_SEED").map(|seed| seed.parse().unwrap());
    let seed = seed.unwrap_or_else(|_| SeededRandom::fresh_seed() % 1_000_000_000);
    println!("ZOT_FAULTS_SEED={seed} cargo test --test sites three_sites_agree");
    let random = SeededRandom::new(seed);
    let world = SiteWorld::new(random.fork());
    let sites = world.mesh(["a", "b", "c"]).await;
    let models = (0..REPOSITORIES).map(|_| RepositoryModel::default()).collect();
    let mut storm =
        ChangeStorm { world, sites, random, models, counts: [0; 3], images: Vec::new() };
    storm.set_a_clock_wrong().await;
    let is_full = env::var("ZOT_TEST_FULL").is_ok_and(|value| value == "1");
    let changes = if is_full { CHANGES_IN_FULL } else { CHANGES };
    while storm.made() < changes {
        storm.changes(CONNECTED, PAUSE).await;
        storm.cut();
        storm.changes(APART, CUT_FOR / APART as u32).await;
        storm.world.lines.heal();
        sleep(AGREED_WITHIN).await;
        storm.check().await;
    }
    let statuses = join_all(storm.sites.iter().map(|site| site.replicator.status())).await;
    let conflicts: u64 = statuses.iter().flatten().map(|site| site.conflicts).sum();
    println!("pushes, moves, deletions: {:?}; {conflicts} conflicts", storm.counts);
    assert!(conflicts > 0 && storm.counts.iter().all(|count| *count > changes / 20));
}

fn repository(number: usize) -> String {
    format!("team/app{number}")
}

impl ChangeStorm {
    fn made(&self) -> u64 {
        self.counts.iter().sum()
    }

    async fn set_a_clock_wrong(&self) {
        let error = *self.random.pick(&[-365 * 86_400, -3600, 3600, 365 * 86_400]).unwrap();
        self.random.pick(&self.sites).unwrap().clock_error.store(error, Ordering::Relaxed);
        for (seed, site) in (1..).zip(&self.sites) {
            site.client("first").push_image(seed, &["v1"]).await;
        }
        sleep(AGREED_WITHIN).await;
    }

    /// Cuts one line, two, or all three.
    fn cut(&self) {
        let first = self.random.place(3);
        for line in (first..).take(1 + self.random.place(3)) {
            self.world.lines.cut(&self.sites[line % 3].name, &self.sites[(line + 1) % 3].name);
        }
    }

    async fn changes(&mut self, count: u64, pause: Duration) {
        let end = self.made() + count;
        while self.made() < end {
            let (site, number) = (self.random.place(3), self.random.place(REPOSITORIES));
            let [tag, from] = [(); 2].map(|()| format!("v{}", self.random.within(0..TAGS)));
            let client = self.sites[site].client(&repository(number));
            let client = client.user(&format!("user{}", self.made()));
            let is_made = match self.random.within(0..10) {
                0..6 => self.push(site, number, &client, &tag).await,
                6..8 => self.point(site, number, &client, [&from, &tag]).await,
                kind => self.delete(site, number, &client, &tag, kind == 9).await,
            };
            if is_made {
                sleep(pause).await;
            }
        }
    }

    async fn push(&mut self, site: usize, number: usize, client: &SuiteClient, tag: &str) -> bool {
        let digest = client.push_image(100 + self.made(), &[tag]).await.digest;
        self.counts[0] += 1;
        self.images.push((number, digest));
        self.pushed(site, number, tag, digest).await;
        true
    }

    /// Points a tag to the image of another one.
    async fn point(
        &mut self,
        site: usize,
        number: usize,
        client: &SuiteClient,
        [from, tag]: [&str; 2],
    ) -> bool {
        let Ok(image) = self.sites[site].store(&repository(number)).get(from).await else {
            return false;
        };
        let digest = image.info.digest;
        if self.models[number].tags_of(&digest).iter().any(|known| known == tag) {
            return false;
        }
        client.put(content::push_of(&image.info.media_type, image.bytes, &[tag])).await.unwrap();
        self.counts[1] += 1;
        self.pushed(site, number, tag, digest).await;
        true
    }

    /// Pulls a push at every site that is connected to its site, with the next request.
    async fn pushed(&mut self, site: usize, number: usize, tag: &str, digest: Digest) {
        self.models[number].push(tag, digest);
        let is_connected =
            |other: &&SimulatedSite| !self.world.lines.is_cut(&self.sites[site].name, &other.name);
        let pulls = self.sites.iter().filter(is_connected).map(|other| async move {
            let pulled = pull(&other.client(&repository(number)), tag).await;
            assert_eq!(pulled, digest, "{}:{tag} at {}", repository(number), other.name);
        });
        join_all(pulls).await;
    }

    async fn delete(
        &mut self,
        site: usize,
        number: usize,
        client: &SuiteClient,
        tag: &str,
        by_digest: bool,
    ) -> bool {
        let site = &self.sites[site];
        let Some(digest) = site.store(&repository(number)).resolve(tag).await else { return false };
        match client.delete(if by_digest { digest.to_string() } else { tag.to_owned() }).await {
            Err(RegistryError::ManifestUnknown { .. }) => return false,
            deleted => deleted.unwrap(),
        }
        let model = &mut self.models[number];
        model.deleted.extend(by_digest.then_some(digest));
        // A change of another site may have come in between. The history knows what was deleted.
        for tag in if by_digest { model.tags_of(&digest) } else { vec![tag.to_owned()] } {
            let name = content::tag(&tag);
            let history =
                site.engine.list_past_tags(&client.cx, &client.repository, Some(&name)).await;
            let by_client = history
                .unwrap()
                .into_iter()
                .filter(|past| past.replaced_by == client.cx.subject.name());
            by_client.for_each(|past| model.delete(&tag, past.digest));
        }
        self.counts[2] += 1;
        true
    }

    /// Each site has the tags of the model, and every image that was not deleted.
    async fn check(&mut self) {
        for site in &self.sites {
            for (number, model) in self.models.iter().enumerate() {
                let name = repository(number);
                assert_eq!(
                    site.tags(&name).await,
                    model.tags(),
                    "{name} at {} after {} changes",
                    site.name,
                    self.made()
                );
            }
            for (number, digest) in &self.images {
                if !self.models[*number].deleted.contains(digest) {
                    pull(&site.store(&repository(*number)), &digest.to_string()).await;
                }
            }
        }
        self.images.clear();
    }
}

/// Pulls an image with its blobs, and returns its digest.
pub(crate) async fn pull(client: &SuiteClient, reference: &str) -> Digest {
    let image = client.get(reference).await.unwrap();
    for blob in Manifest::parse(&image.info.media_type, &image.bytes).unwrap().blobs {
        assert_eq!(Digest::sha256(&client.read(&blob.digest).await.unwrap()), blob.digest);
    }
    image.info.digest
}
