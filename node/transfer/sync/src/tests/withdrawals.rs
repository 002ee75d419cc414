//! Images that are withdrawn during their cooldown, and tags that move more often than it lasts.

use std::collections::HashMap;

use zot_config::extensions::{CooldownNewTags, SyncContent};

use super::{
    cooldown::{index, v1, waiting},
    there::There,
    *,
};

/// A cache with a cooldown of three days, and its upstream.
struct Cooling {
    there: There,
    here: Here,
    records: Arc<RememberedCooldowns>,
    _registry: Scripted,
}

impl Cooling {
    async fn start(change: impl FnOnce(&mut SyncContent)) -> Self {
        let (there, records) = (There::default(), Arc::<RememberedCooldowns>::default());
        let registry = there.start().await;
        let here = Here::with(&waiting(&registry, change), Arc::clone(&records));
        Self { there, here, records, _registry: registry }
    }

    async fn pass_hours(&self, hours: u64) {
        for _ in 0..hours {
            self.records.pass(60);
            self.here.watch().await;
        }
    }

    /// Moves a tag upstream, and pulls it. Returns the upstream's image and the one that is served.
    async fn publish(&self, tag: &str, layer: &'static [u8]) -> (Digest, Digest) {
        let (image, tag) = (self.there.image("app", Some(tag), layer), tag.parse().unwrap());
        let served = self.here.pull(&tag).await.unwrap().info.digest;
        self.here.keeps(&tag, served).await;
        (image, served)
    }

    async fn is_refused(&self, reference: ManifestReference) -> bool {
        matches!(self.here.pull(&reference).await, Err(RegistryError::ImageTooNew { .. }))
    }

    async fn is_layer_refused(&self, layer: &[u8]) -> bool {
        match blob(&self.here, &Digest::sha256(layer), None).await {
            Err(RegistryError::ImageTooNew { .. }) => true,
            read => read.unwrap() != layer,
        }
    }
}

#[tokio::test]
async fn a_withdrawn_image_stays_refused_with_its_platforms_and_layers() {
    let cooling = Cooling::start(|_| {}).await;
    let Cooling { there, here, .. } = &cooling;
    let [shared, bad_platform] =
        [b"shared".as_slice(), b"bad"].map(|it| there.image("app", None, it));
    let good = index(there, "v1", &[shared]);
    here.pull(&v1()).await.unwrap();
    here.keeps(&v1(), good).await;
    let bad = index(there, "v1", &[shared, bad_platform]);
    assert_eq!(here.pull(&v1()).await.unwrap().info.digest, good);
    // Only the job sees that the tag moves back.
    index(there, "v1", &[shared]);
    cooling.pass_hours(100).await;
    // A later release arrives, and a month passes.
    let next = there.image("app", Some("v1"), b"next");
    here.pull(&v1()).await.unwrap();
    cooling.pass_hours(75).await;
    assert_eq!(here.pull(&v1()).await.unwrap().info.digest, next);
    here.keeps(&v1(), next).await;
    cooling.pass_hours(31 * 24).await;

    assert!(cooling.is_refused(bad.into()).await && cooling.is_refused(bad_platform.into()).await);
    assert!(cooling.is_layer_refused(b"bad").await && !cooling.is_layer_refused(b"{}").await);
    assert!(here.through.stat_blob(&cx(), &app(), &Digest::sha256(b"bad")).await.is_err());
    index(there, "again", &[shared, bad_platform]);
    assert!(cooling.is_refused("again".parse().unwrap()).await, "a new tag does not admit it");
    cooling.pass_hours(75).await;
    assert!(!cooling.is_refused(bad.into()).await, "unless it points to it for a whole cooldown");
}

#[tokio::test]
async fn accepting_a_fix_does_not_release_the_image_that_it_replaced() {
    let cooling = Cooling::start(|_| {}).await;
    cooling.publish("v1", b"former").await;
    let (bad, _) = cooling.publish("v1", b"bad").await;
    let (fix, _) = cooling.publish("v1", b"fix").await;
    cooling.here.copying().accept(&app(), &v1()).await.unwrap().unwrap();
    assert_eq!(cooling.publish("v1", b"fix").await.1, fix);
    cooling.pass_hours(70).await;
    assert!(cooling.is_refused(bad.into()).await && cooling.is_layer_refused(b"bad").await);
    cooling.pass_hours(5).await;
    assert!(!cooling.is_refused(bad.into()).await, "it was replaced, not withdrawn");
}

#[tokio::test]
async fn a_withdrawn_image_that_returns_briefly_stays_withdrawn() {
    let cooling = Cooling::start(|_| {}).await;
    for layer in [b"former".as_slice(), b"bad", b"former"] {
        cooling.publish("v1", layer).await;
    }
    let (bad, _) = cooling.publish("v1", b"bad").await;
    let (next, _) = cooling.publish("v1", b"next").await;
    cooling.pass_hours(100).await;
    assert!(cooling.is_refused(bad.into()).await && !cooling.is_refused(next.into()).await);
}

#[tokio::test]
async fn a_replaced_image_is_not_served_if_another_tag_has_withdrawn_it() {
    let cooling = Cooling::start(|content| content.cooldown_serve_replaced = true).await;
    cooling.publish("latest", b"release").await;
    let (former, _) = cooling.publish("nightly", b"former").await;
    for tag in ["latest", "nightly"] {
        cooling.publish(tag, b"bad").await;
    }
    cooling.publish("latest", b"release").await;
    cooling.pass_hours(24).await;
    cooling.publish("nightly", b"next").await;
    cooling.pass_hours(55).await;
    assert_eq!(cooling.publish("nightly", b"next").await.1, former);
}

#[tokio::test]
async fn a_layer_that_the_former_image_shares_is_served_without_its_manifest() {
    let cooling = Cooling::start(|_| {}).await;
    let Cooling { there, here, .. } = &cooling;
    let [shared, new] = [b"shared".as_slice(), b"new"].map(|it| there.image("app", None, it));
    let former = index(there, "v1", &[shared]);
    here.pull(&v1()).await.unwrap();
    here.keeps(&v1(), former).await;
    index(there, "v1", &[shared, new]);
    here.pull(&v1()).await.unwrap();
    assert!(cooling.is_layer_refused(b"new").await && !cooling.is_layer_refused(b"shared").await);
}

#[tokio::test]
async fn a_tag_that_is_deleted_just_before_the_end_is_noticed_by_a_pull_by_digest() {
    let cooling = Cooling::start(|content| content.cooldown_new_tags = CooldownNewTags::Wait).await;
    let bad = cooling.there.image("app", Some("v1"), b"bad");
    assert!(cooling.is_refused(v1()).await);
    cooling.pass_hours(70).await;
    cooling.there.0.lock().manifests.remove(&("app".to_owned(), "v1".to_owned()));
    cooling.records.pass(5 * 60);
    assert!(cooling.is_refused(bad.into()).await);
}

#[tokio::test]
async fn an_hourly_build_freezes_its_tag_unless_replaced_images_are_served() {
    for serves_replaced in [false, true] {
        let cooling =
            Cooling::start(|content| content.cooldown_serve_replaced = serves_replaced).await;
        let Cooling { there, here, records, .. } = &cooling;
        let (mut built_at, mut last) = (HashMap::new(), 0);
        for hour in 0..200_u64 {
            let build = there.image("app", Some("v1"), hour.to_string().leak().as_bytes());
            built_at.insert(build, hour);
            let served = here.pull(&v1()).await.unwrap().info;
            here.keeps(&v1(), served.digest).await;
            let (built, warning) = (built_at[&served.digest], served.warning.unwrap_or_default());
            assert!(built >= last, "the tag has moved to an older image at hour {hour}");
            if serves_replaced && hour >= 73 {
                assert!((72..=80).contains(&(hour - built)), "built at {built}, served at {hour}");
            } else {
                assert_eq!(built, 0);
            }
            assert_eq!(warning.contains("frozen"), !serves_replaced && hour >= 73, "{hour}");
            last = built;
            records.pass(60);
        }
    }
}

#[tokio::test]
async fn scheduled_sync_follows_replaced_images_too() {
    let (there, records) = (There::default(), Arc::<RememberedCooldowns>::default());
    let registry = there.start().await;
    let mut section = waiting(&registry, |content| content.cooldown_serve_replaced = true);
    section.registries[0].poll_interval = Some(std::time::Duration::from_secs(3600));
    let (here, mut builds) = (Here::with(&section, Arc::clone(&records)), Vec::new());
    for number in 0..12 {
        builds.push(there.image("app", Some("v1"), number.to_string().leak().as_bytes()));
        assert_eq!(here.copy().await.1, [""; 0]);
        records.pass(8 * 60);
    }
    assert_eq!(here.tagged("app", "v1").await.unwrap().info.digest, builds[11 - 9]);
}
