//! An upstream with a `destination`, behind one without, as dockerd needs Docker Hub.

use zot_contract::{Manifests as _, RegistryAdministration as _, StoredManifest};

use super::{
    cooldown::{index, v1, waiting},
    there::There,
    *,
};

fn repository() -> RepositoryName {
    "other/app".parse().unwrap()
}

/// A cache in which the new image of `other/app:v1` waits.
struct BehindCatchAll {
    here: Here,
    records: Arc<RememberedCooldowns>,
    new: Digest,
    new_platform: Digest,
    _registries: [Scripted; 2],
}

impl BehindCatchAll {
    /// The first upstream has no images, and a cooldown for the names that match `cooled`.
    async fn start(cooled: &str) -> Self {
        let (there, records) = (There::default(), Arc::<RememberedCooldowns>::default());
        let (first, second) = (There::default().start().await, there.start().await);
        let mut section = waiting(&first, |content| content.prefix = cooled.to_owned());
        let rest = waiting(&first, |content| content.cooldown = None).registries.remove(0);
        section.registries[0].content.extend(rest.content);
        let below = waiting(&second, |content| content.destination = Some("/other".to_owned()));
        section.registries.extend(below.registries);
        let here = Here::with(&section, Arc::clone(&records));

        let former = there.image("app", Some("v1"), b"former");
        here.through.get_manifest(&cx(), &repository(), &v1()).await.unwrap();
        here.keeps_in(&repository(), &v1(), former).await;
        let new_platform = there.image("app", None, b"new");
        let new = index(&there, "v1", &[new_platform]);
        let cache = Self { here, records, new, new_platform, _registries: [first, second] };
        assert_eq!(cache.pull(v1()).await.unwrap().info.digest, former);
        cache
    }

    async fn pull(&self, reference: ManifestReference) -> Result<StoredManifest, RegistryError> {
        in_no_time(self.here.through.get_manifest(&cx(), &repository(), &reference)).await
    }
}

#[tokio::test]
async fn the_cooldown_ends_although_the_first_upstream_lacks_the_tag() {
    for cooled in ["**", "library/**"] {
        let cache = BehindCatchAll::start(cooled).await;
        let refused = cache.pull(cache.new_platform.into()).await;
        assert!(matches!(refused, Err(RegistryError::ImageTooNew { .. })), "{refused:?}");
        assert_eq!(cache.here.copying().held_tags(&|_| true).await.unwrap(), []);
        for hour in (6..=72).step_by(6) {
            cache.records.pass(6 * 60);
            cache.here.through.watch_held_tags(&|_| true).await.unwrap();
            let served = cache.pull(v1()).await.unwrap().info.digest;
            assert_eq!(served == cache.new, hour == 72, "{cooled}, hour {hour}");
        }
    }
}

#[tokio::test]
async fn an_image_is_accepted_although_the_first_upstream_has_no_cooldown_for_it() {
    let cache = BehindCatchAll::start("library/**").await;
    let through = &cache.here.through;
    through.accept_image(&cx(), &repository(), &cache.new).await.unwrap();
    through.watch_held_tags(&|_| true).await.unwrap();
    assert_eq!(cache.pull(v1()).await.unwrap().info.digest, cache.new);
}

#[tokio::test]
async fn a_private_upstream_stores_nothing_below_the_destination_of_another() {
    let there = There::default();
    for name in ["app", "other/app"] {
        there.image(name, Some("v1"), b"private");
    }
    let (private, public) = (there.start().await, There::default().start().await);
    let mut section = waiting(&private, |content| content.cooldown = None);
    section.registries[0].client_credentials = true;
    section.registries[0].poll_interval = Some(std::time::Duration::from_secs(3600));
    let below = waiting(&public, |content| content.destination = Some("/other".to_owned()));
    section.registries.extend(below.registries);
    let here = Here::before(&section);

    let (copied, failures) = here.copy().await;
    assert_eq!((copied.images, failures.len()), (1, 1), "{failures:?}");
    assert!(here.copying().copy_now(&repository(), None, &|_| {}).await.is_none());
    here.through.get_manifest(&CallContext::internal(), &repository(), &v1()).await.unwrap_err();
    assert!(here.tagged("other/app", "v1").await.is_none());
}
