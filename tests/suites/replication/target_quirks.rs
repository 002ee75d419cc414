//! Pushes to targets that behave as hosted registries do.

use serde_json::{Value, json};
use zot_services::{MockTarget, TargetQuirk};
use zot_tests::{
    Client, Image, Manifest, Sandbox,
    cluster::merge,
    content::{bytes, descriptor},
    in_each_shape,
    shapes::{Registry, Settings, Shape},
    wait,
};

const SIGNATURE: &str = "application/vnd.example.signature";

/// A registry with one target.
struct MirroredRegistry {
    registry: Registry,
    here: Client,
    target: MockTarget,
}

impl MirroredRegistry {
    async fn start(shape: Shape, quirks: &[TargetQuirk], more: Value) -> Self {
        let target = MockTarget::start(quirks);
        let actions = ["create", "update", "delete"];
        let mut entry = json!({"name": "hosted", "url": target.url(), "actions": actions});
        merge(&mut entry, more);
        let settings = Settings::default().set("/extensions/replication/targets", json!([entry]));
        let registry = shape.start(settings).await;
        Self { here: registry.client(), registry, target }
    }

    async fn with(quirks: &[TargetQuirk]) -> Self {
        Self::start(Shape::AllInOne, quirks, json!({})).await
    }

    /// Pushes an image, and waits until the target has it.
    async fn replicate(&self, repository: &str, reference: &str, image: &Image) {
        self.here.push_image(repository, reference, image).await;
        self.has(repository, reference, Some(image.digest())).await;
    }

    /// Pushes a referrer of a manifest in `app`.
    async fn attach(&self, seed: u64, subject: &Manifest) -> Image {
        let referrer = Image::artifact(SIGNATURE, seed, Some(&subject.descriptor()));
        self.here.push_image("app", &referrer.digest(), &referrer).await;
        referrer
    }

    async fn delete(&self, reference: &str) {
        self.here.delete(&format!("/v2/app/manifests/{reference}")).await.expect(202);
    }

    async fn has(&self, repository: &str, reference: &str, digest: Option<String>) {
        let what = format!("{repository}:{reference} at the target is {digest:?}");
        wait::until(&what, async || self.target.digest(repository, reference) == digest).await;
    }

    async fn lists(&self, subject: &Manifest, referrers: &[&Image]) {
        let mut expected: Vec<_> = referrers.iter().map(|it| it.digest()).collect();
        expected.sort();
        let listed = async || self.target.referrers("app", &subject.digest()) == expected;
        wait::until("the fallback tag lists the referrers", listed).await;
    }

    async fn logs(&self, text: &str) {
        wait::until(text, async || self.registry.logs().contains(text)).await;
    }

    /// Tags a manifest of `app` at the target only.
    fn tag_there(&self, tag: &str, digest: String) {
        self.target.content().tags.insert(("app".to_owned(), tag.to_owned()), digest);
    }

    /// Pushes an index of two images as `app:TAG`.
    async fn push_index(&self, tag: &str) -> (Manifest, [Image; 2]) {
        let platforms = [Image::small(101), Image::small(102)];
        for platform in &platforms {
            self.here.push_image("app", &platform.digest(), platform).await;
        }
        let index = Manifest::index(&platforms.each_ref().map(|it| it.manifest.descriptor()));
        self.here.put_manifest("app", tag, &index).await.expect(201);
        (index, platforms)
    }
}

fn fallback_tag(subject: &Manifest) -> String {
    subject.digest().replace(':', "-")
}

async fn referrers_of_a_release_are_listed_after_a_failure(shape: Shape) {
    let outage = TargetQuirk::UnavailableOnce("PUT /v2/app/manifests/sha256-", 0);
    let quirks = [TargetQuirk::SubjectFirst, TargetQuirk::TagAsDigest, outage];
    let it = MirroredRegistry::start(shape, &quirks, json!({"tags": ["^v"]})).await;
    let (index, [platform, _]) = it.push_index("build").await;
    let (sbom, of_platform) = (it.attach(1, &index).await, it.attach(2, &platform.manifest).await);
    let of_sbom = it.attach(3, &sbom.manifest).await;
    it.here.put_manifest("app", "v1", &index).await.expect(201);
    it.lists(&index, &[&sbom]).await;
    it.lists(&platform.manifest, &[&of_platform]).await;
    it.lists(&sbom.manifest, &[&of_sbom]).await;
    assert_eq!(it.target.digest("app", "build"), None);
}

in_each_shape!(referrers_of_a_release, referrers_of_a_release_are_listed_after_a_failure);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_comparison_repairs_the_fallback_tag() {
    let it = MirroredRegistry::start(Shape::AllInOne, &[], json!({"compareInterval": "1s"})).await;
    let image = Image::small(1);
    it.replicate("app", "v1", &image).await;
    let (one, other) = (it.attach(1, &image.manifest).await, it.attach(2, &image.manifest).await);
    it.lists(&image.manifest, &[&one, &other]).await;
    it.target.content().tags.retain(|(_, tag), _| tag == "v1");
    it.lists(&image.manifest, &[&one, &other]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fallback_tag_from_here_does_not_replace_the_list_of_the_target() {
    let (it, image) = (MirroredRegistry::with(&[]).await, Image::small(1));
    it.replicate("app", "v1", &image).await;
    let (one, other) = (it.attach(1, &image.manifest).await, it.attach(2, &image.manifest).await);
    let (mut entry, tag) = (one.manifest.descriptor(), fallback_tag(&image.manifest));
    entry["artifactType"] = SIGNATURE.into();
    it.here.put_manifest("app", &tag, &Manifest::index(&[entry])).await.expect(201);
    it.replicate("app", "v2", &image).await;
    it.lists(&image.manifest, &[&one, &other]).await;
    it.delete(&tag).await;
    it.delete("v2").await;
    it.has("app", "v2", None).await;
    it.lists(&image.manifest, &[&one, &other]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fallback_tag_never_replaces_an_image() {
    let (it, image) = (MirroredRegistry::with(&[]).await, Image::small(1));
    let (index, _) = it.push_index("multi").await;
    it.replicate("app", "v1", &image).await;
    // Mirror tools tag an image with its own digest.
    for (subject, tagged) in [(&index, &index), (&image.manifest, &index)] {
        it.tag_there(&fallback_tag(subject), tagged.digest());
        let referrer = it.attach(1, subject).await;
        it.has("app", &referrer.digest(), Some(referrer.digest())).await;
        it.replicate("app", &referrer.digest()[7..], &image).await;
        assert_eq!(it.target.digest("app", &fallback_tag(subject)), Some(tagged.digest()));
    }
    it.logs("has an image under the tag").await;
}

async fn own_tags_of_the_target_keep_their_images(shape: Shape) {
    let it = MirroredRegistry::start(shape, &[TargetQuirk::KeepsTags], json!({})).await;
    let (index, platforms) = it.push_index("v1").await;
    let unused = Image::small(1);
    it.replicate("app", "v2", &unused).await;
    it.tag_there("prod", index.digest());
    for digest in [index.digest(), platforms[0].digest(), unused.digest()] {
        it.delete(&digest).await;
    }
    it.has("app", &unused.digest(), None).await;
    assert_eq!(it.target.digest("app", "v1"), None);
    assert_eq!(it.target.digest("app", "prod"), Some(index.digest()));
    assert_eq!(it.target.content().manifests.len(), 3);
}

in_each_shape!(own_tags_of_the_target, own_tags_of_the_target_keep_their_images);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_that_deletes_nothing_gets_no_placeholder() {
    let it = MirroredRegistry::with(&[TargetQuirk::DeletesNothing]).await;
    it.replicate("app", "v1", &Image::small(1)).await;
    it.delete("v1").await;
    it.logs("remove `delete` from its `actions`").await;
    assert_eq!(it.target.content().manifests.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletions_and_mounts_get_the_scopes_that_they_need() {
    use TargetQuirk::{ChallengesForDelete, ForbidsWithoutDelete, PushIncludesDelete};
    for quirk in [PushIncludesDelete, ChallengesForDelete, ForbidsWithoutDelete] {
        let it = MirroredRegistry::with(&[quirk]).await;
        let image = Image::with_layers(1, vec![bytes(1, 100_000)]);
        it.replicate("app", "v1", &image).await;
        it.replicate("other", "v1", &image).await;
        assert_eq!(
            it.target.content().uploaded_bytes,
            image.blobs().map(<[u8]>::len).sum::<usize>()
        );
        it.delete("v1").await;
        it.has("app", "v1", None).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_immutable_tag_blocks_no_other() {
    let (it, first) =
        (MirroredRegistry::with(&[TargetQuirk::ImmutableTags]).await, Image::small(1));
    it.replicate("app", "latest", &first).await;
    it.here.push_image("app", "latest", &Image::small(2)).await;
    it.logs("immutable tags").await;
    it.replicate("app", "v3", &Image::small(3)).await;
    assert_eq!(it.target.digest("app", "latest"), Some(first.digest()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_barred_image_is_replaced_only_if_updates_are_allowed() {
    let (barred, repaired) = (Image::small(1), Image::small(2));
    for (actions, expected) in
        [(json!(["create", "update"]), &repaired), (json!(["create"]), &barred)]
    {
        let quirks = [TargetQuirk::Bars(barred.digest())];
        let it =
            MirroredRegistry::start(Shape::AllInOne, &quirks, json!({"actions": actions})).await;
        it.replicate("app", "stable", &barred).await;
        it.here.push_image("app", "stable", &repaired).await;
        it.replicate("app", "next", &repaired).await;
        assert_eq!(it.target.digest("app", "stable"), Some(expected.digest()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploads_fall_back_to_chunks_and_resume() {
    let (it, size) = (MirroredRegistry::with(&[]).await, 2 << 20);
    let outage = TargetQuirk::UnavailableOnce("PATCH /v2/outage/", 2);
    for (seed, repository, quirks) in [
        (1, "broken", vec![TargetQuirk::BreaksAfterBytes(300_000)]),
        (2, "limited", vec![TargetQuirk::BodyBytesMax(600_000)]),
        (3, "outage", vec![TargetQuirk::BodyBytesMax(600_000), outage]),
    ] {
        it.target.content().quirks = quirks;
        it.target.content().uploaded_bytes = 0;
        let image = Image::with_layers(seed, vec![bytes(seed, size)]);
        it.replicate(repository, "v1", &image).await;
        assert_eq!(it.target.content().uploaded_bytes, size + image.config.len(), "{repository}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_of_blobs_arrives_with_them() {
    let (it, layer) = (MirroredRegistry::with(&[]).await, bytes(1, 100));
    it.here.push_blob("app", &layer).await;
    let cache = Manifest::index(&[descriptor("application/vnd.oci.image.layer.v1.tar", &layer)]);
    it.here.put_manifest("app", "cache", &cache).await.expect(201);
    it.has("app", "cache", Some(cache.digest())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nested_names_are_flattened_and_collisions_are_refused() {
    let names = json!({"destination": "acme", "replaceSlashWith": "_"});
    let it = MirroredRegistry::start(Shape::AllInOne, &[TargetQuirk::TwoComponents], names).await;
    let image = Image::small(1);
    it.here.push_image("products/my-app", "v1", &image).await;
    it.has("acme/products_my-app", "v1", Some(image.digest())).await;
    it.here.push_image("products_my-app", "v1", &Image::small(2)).await;
    it.logs("which is reserved for products/my-app").await;
    assert_eq!(it.target.digest("acme/products_my-app", "v1"), Some(image.digest()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_target_gets_tags_in_the_order_of_their_pushes() {
    let (mut registry, target) = (Sandbox::start().await, MockTarget::start(&[]));
    let tags = ["old", "1.9", "1.10", "0.1", "new"];
    for (seed, tag) in (0..4).zip(tags) {
        registry.client().push_image("app", tag, &Image::small(seed)).await;
    }
    registry.set("/extensions/replication/targets", json!([{"name": "new", "url": target.url()}]));
    registry.restart().await;
    registry.client().push_image("app", "new", &Image::small(4)).await;
    wait::until("all tags are there", async || target.content().tags.len() == tags.len()).await;
    let requests = target.content().requests.clone();
    let pushed = requests.iter().filter_map(|it| it.strip_prefix("PUT /v2/app/manifests/"));
    assert_eq!(pushed.filter(|it| !it.contains(':')).collect::<Vec<_>>(), tags);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tag_that_could_not_move_keeps_its_image() {
    let it = MirroredRegistry::with(&[TargetQuirk::ImmutableTags]).await;
    let first = Image::small(1);
    it.replicate("app", "latest", &first).await;
    it.here.push_image("app", "latest", &Image::small(2)).await;
    it.delete(&first.digest()).await;
    it.logs("a deleted manifest stays").await;
    assert_eq!(it.target.digest("app", "latest"), Some(first.digest()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_push_brings_the_layer_that_was_left_out() {
    let (it, layer) = (MirroredRegistry::with(&[]).await, bytes(1, 100));
    let foreign = descriptor("application/vnd.oci.image.layer.nondistributable.v1.tar", &layer);
    let key = ("app".to_owned(), foreign["digest"].as_str().unwrap().to_owned());
    let mut image = Image::small(1);
    let mut manifest: Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    manifest["layers"].as_array_mut().unwrap().push(foreign);
    image.manifest = Manifest::new(&manifest);
    // The mock accepts a manifest only with all its layers.
    it.target.content().blobs.insert(key.clone());
    it.replicate("app", "v1", &image).await;
    it.target.content().blobs.remove(&key);
    it.here.push_blob("app", &layer).await;
    it.here.put_manifest("app", "v1", &image.manifest).await.expect(201);
    wait::until("the layer is there", async || it.target.content().blobs.contains(&key)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_downloads_no_image_and_passes_a_barred_one() {
    let it = MirroredRegistry::with(&[]).await;
    let [barred, kept, unused] = [1, 2, 3].map(Image::small);
    for (tag, image) in [("v1", &barred), ("v2", &kept), ("v3", &unused)] {
        it.replicate("app", tag, image).await;
    }
    it.tag_there("old", barred.digest());
    it.tag_there("prod", kept.digest());
    it.target.content().quirks = vec![TargetQuirk::Bars(barred.digest())];
    it.delete(&unused.digest()).await;
    it.has("app", &unused.digest(), None).await;
    let requests = it.target.content().requests.clone();
    assert!(!requests.iter().any(|it| it.starts_with("GET /v2/app/manifests/")), "{requests:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_lookup_selects_no_attachment() {
    let excluded = Image::small(1);
    let quirks = [TargetQuirk::Refuses(excluded.digest(), 500)];
    let it = MirroredRegistry::start(Shape::AllInOne, &quirks, json!({"tags": ["^v"]})).await;
    it.here.push_image("app", "dev", &excluded).await;
    let sbom = it.attach(1, &excluded.manifest).await;
    it.logs("refuses to say whether it has").await;
    assert_eq!(it.target.digest("app", &sbom.digest()), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blob_that_was_stored_after_a_timeout_is_not_sent_again() {
    let (it, size) = (MirroredRegistry::with(&[TargetQuirk::CommitsSlowly]).await, 2 << 20);
    let image = Image::with_layers(1, vec![bytes(1, size)]);
    it.replicate("app", "v1", &image).await;
    assert_eq!(it.target.content().uploaded_bytes, size + image.config.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_target_gets_the_deletions_that_make_room() {
    let (it, old) = (MirroredRegistry::with(&[]).await, Image::small(1));
    it.replicate("app", "v1", &old).await;
    it.target.content().quirks = vec![TargetQuirk::Refuses("POST /v2/app/blobs/".to_owned(), 403)];
    it.here.push_image("app", "v2", &Image::small(2)).await;
    it.logs("immutable tags and quotas").await;
    it.delete(&old.digest()).await;
    it.has("app", &old.digest(), None).await;
}
