//! New upstream images wait, and clients get the former ones meanwhile. The tests control the
//! clock.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::json;
use tokio::{runtime::Handle, sync::watch, task::block_in_place};
use zot_config::extensions::{CooldownNewTags, SyncContent};
use zot_contract::{Manifests as _, PageRequest, RegistryCall, RegistryMethod, StoredManifest};
use zot_macros::boxed;
use zot_oci::{Manifest, Tag};

use super::{
    there::{INDEX, There, entry},
    *,
};
use crate::{CooldownRecords, HeldTag, StoredCooldown};

const HOUR: u64 = 3_600_000;
type RecordKey = (RepositoryName, String);

/// The records in memory, with a clock that the test sets.
pub(super) struct RememberedCooldowns {
    now_unix_ms: AtomicU64,
    records: Mutex<BTreeMap<RecordKey, (ManifestReference, StoredCooldown, u64)>>,
    pub(super) registry: Mutex<Option<Arc<dyn Registry>>>,
}

impl Default for RememberedCooldowns {
    fn default() -> Self {
        Self {
            now_unix_ms: AtomicU64::new(500_000 * HOUR),
            records: Mutex::default(),
            registry: Mutex::default(),
        }
    }
}

impl RememberedCooldowns {
    pub(super) fn pass(&self, minutes: u64) {
        self.now_unix_ms.fetch_add(minutes * 60_000, Ordering::Relaxed);
    }
}

#[boxed]
impl CooldownRecords for RememberedCooldowns {
    fn now_unix_ms(&self) -> u64 {
        self.now_unix_ms.load(Ordering::Relaxed)
    }

    async fn read(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<(StoredCooldown, u64)>, RegistryError> {
        let records = self.records.lock();
        let found = records.get(&(repository.clone(), reference.to_string()));
        Ok(found.map(|(_, stored, version)| (stored.clone(), *version)))
    }

    async fn write(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        record: Option<StoredCooldown>,
        expected: Option<u64>,
        _: Option<&HeldTag>,
    ) -> Result<bool, RegistryError> {
        let (mut records, key) = (self.records.lock(), (repository.clone(), reference.to_string()));
        if records.get(&key).map(|(.., version)| *version) != expected {
            return Ok(false);
        }
        match record {
            Some(record) => {
                let version = expected.unwrap_or_default() + 1;
                records.insert(key, (reference.clone(), record, version));
            }
            None => drop(records.remove(&key)),
        }
        Ok(true)
    }

    async fn list(
        &self,
        repository: Option<&RepositoryName>,
    ) -> Result<Vec<(RepositoryName, ManifestReference, Bytes)>, RegistryError> {
        let records = self.records.lock();
        let wanted =
            records.iter().filter(|((name, _), _)| repository.is_none_or(|wanted| wanted == name));
        let listed = wanted.map(|((name, _), (reference, stored, _))| {
            (name.clone(), reference.clone(), stored.record.clone())
        });
        Ok(listed.collect())
    }

    async fn is_listed(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        let registry = self.registry.lock().clone().unwrap();
        let tags = match registry.list_tags(&cx(), repository, &PageRequest::first(100)).await {
            Err(RegistryError::NameUnknown { .. }) => return Ok(false),
            listed => listed?,
        };
        for tag in tags.entries {
            let index = registry.get_manifest(&cx(), repository, &tag.into()).await?;
            let parsed = Manifest::parse_served(&index.info.media_type, &index.bytes).unwrap();
            if parsed.children.iter().any(|child| child.digest == *digest) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) fn v1() -> ManifestReference {
    ManifestReference::Tag("v1".parse().unwrap())
}

/// The section of a cache whose new images wait for three days.
pub(super) fn waiting(there: &Scripted, change: impl FnOnce(&mut SyncContent)) -> SyncConfig {
    let mut section = there.section();
    let mut content = SyncContent {
        prefix: "**".to_owned(),
        cooldown: Some(Duration::from_secs(72 * 3600)),
        ..SyncContent::default()
    };
    change(&mut content);
    section.registries[0].content = vec![content];
    section
}

impl Here {
    pub(super) async fn pull(
        &self,
        reference: &ManifestReference,
    ) -> Result<StoredManifest, RegistryError> {
        in_no_time(self.through.get_manifest(&cx(), &app(), reference)).await
    }

    /// Waits until a manifest is stored under a reference.
    pub(super) async fn keeps(&self, reference: &ManifestReference, digest: Digest) {
        self.keeps_in(&app(), reference, digest).await;
    }

    pub(super) async fn keeps_in(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: Digest,
    ) {
        let stat = async || self.memory.stat_manifest(&cx(), repository, reference).await;
        while !matches!(stat().await, Ok(info) if info.digest == digest) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    pub(super) async fn watch(&self) -> usize {
        self.copying().watch_held_tags(&|_| true).await.unwrap()
    }
}

/// Adds an image with these platforms, and returns its digest.
pub(super) fn index(there: &There, tag: &str, platforms: &[Digest]) -> Digest {
    let platforms: Vec<_> = platforms.iter().map(entry).collect();
    there.add(
        "app",
        Some(tag),
        &json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": platforms}),
    )
}

#[tokio::test]
async fn a_bad_image_that_is_there_for_three_hours_reaches_nobody_and_nobody_fails() {
    let there = There::default();
    let [amd, arm, bad_amd, good_amd] =
        [b"amd".as_slice(), b"arm", b"bad", b"good"].map(|layer| there.image("app", None, layer));
    let former = index(&there, "v1", &[amd, arm]);
    let registry = there.start().await;
    let (section, records) = (waiting(&registry, |_| {}), Arc::<RememberedCooldowns>::default());
    let mut here = Here::with(&section, Arc::clone(&records));
    assert_eq!(here.pull(&v1()).await.unwrap().info.warning, None);
    here.pull(&amd.into()).await.unwrap();
    here.keeps(&v1(), former).await;
    here.keeps(&amd.into(), amd).await;

    let bad = index(&there, "v1", &[bad_amd, arm]);
    let refused = async |here: &Here, image: Digest| match here.pull(&image.into()).await {
        Err(RegistryError::ImageTooNew { until_unix_ms: Some(until), .. }) => until,
        other => panic!("{other:?}"),
    };
    let start = records.now_unix_ms();
    let all = [v1(), former.into(), amd.into(), arm.into()];
    // 10,000 pulls in three hours.
    for minute in 0..18 {
        while here.pull(&v1()).await.unwrap().info.warning.is_none() {}
        let (cx, app) = (cx(), app());
        let pulls =
            (0..556).map(|pull| here.through.get_manifest(&cx, &app, &all[pull % all.len()]));
        for (pull, manifest) in in_no_time(join_all(pulls)).await.into_iter().enumerate() {
            let info = manifest.unwrap().info;
            assert_eq!(info.digest, [former, former, amd, arm][pull % all.len()]);
            let is_told = info.warning.is_some_and(|text| text.contains("this is the former one"));
            assert_eq!(is_told, pull % all.len() == 0);
        }
        for image in [bad, bad_amd] {
            assert_eq!(refused(&here, image).await, start + 72 * HOUR);
        }
        if minute == 9 {
            // Another process takes over.
            here = here.restarted(&section, &records);
        }
        records.pass(10);
    }

    let good = index(&there, "v1", &[good_amd, arm]);
    let mut hours = 0;
    while here.pull(&v1()).await.unwrap().info.digest != good {
        assert_eq!(here.watch().await, 1);
        records.pass(60);
        hours += 1;
    }
    assert_eq!(hours, 72);
    here.keeps(&v1(), good).await;
    here.pull(&good_amd.into()).await.unwrap();
    assert_eq!(here.pull(&v1()).await.unwrap().info.warning, None);
    records.pass(24 * 60);
    assert_eq!((here.watch().await, records.records.lock().len()), (0, 0));
}

/// A registry whose next read of a manifest, once it `is_late`, misses an image that is stored
/// while the result is on its way.
#[derive(Debug)]
struct LateRead {
    now: Arc<dyn Registry>,
    before: MemoryRegistry,
    is_late: Arc<AtomicBool>,
    /// The upstream holds the layer of the image until this is dropped.
    holding: Mutex<Option<watch::Sender<()>>>,
}

impl zot_contract::RegistryGate for LateRead {
    fn admit(
        &self,
        _: &CallContext,
        call: RegistryCall<'_>,
    ) -> Result<&dyn Registry, RegistryError> {
        let is_read = matches!(call.method, RegistryMethod::GetManifest);
        if !is_read || !self.is_late.load(Ordering::Relaxed) || self.holding.lock().take().is_none()
        {
            return Ok(&*self.now);
        }
        let storing = async {
            while self.now.stat_manifest(&cx(), &app(), &v1()).await.is_err() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        block_in_place(|| Handle::current().block_on(storing));
        Ok(&self.before)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_image_waits_also_if_the_former_one_is_stored_during_its_lookup() {
    let there = There::default();
    let former = there.image("app", Some("v1"), b"former");
    let (holding, held_by) = watch::channel(());
    let (is_late, layer) = (Arc::<AtomicBool>::default(), Digest::sha256(b"former").to_string());
    let registry = Scripted::start({
        let (there, is_late) = (there.clone(), Arc::clone(&is_late));
        move |asked| {
            let answer = there.answer(asked);
            if asked.path.ends_with("/manifests/v1") {
                let tagged = there.0.lock().manifests[&("app".to_owned(), "v1".to_owned())].clone();
                is_late.store(Digest::sha256(&tagged) != former, Ordering::Relaxed);
            }
            if asked.path.ends_with(&layer) { answer.held_by(held_by.clone()) } else { answer }
        }
    })
    .await;
    let (section, records) = (waiting(&registry, |_| {}), Arc::<RememberedCooldowns>::default());
    let here = Here::with(&section, Arc::clone(&records));
    let (now, holding) = (Arc::clone(&here.memory), Mutex::new(Some(holding)));
    let memory = Arc::new(LateRead { now, before: MemoryRegistry::default(), is_late, holding });
    let here = Here { memory, ..here }.restarted(&section, &records);
    let pull = async || here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap().info.digest;
    assert_eq!(pull().await, former);
    there.image("app", Some("v1"), b"new");
    assert_eq!(pull().await, former);
}

impl Here {
    /// Starts the cache again, over the same images.
    fn restarted(self, section: &SyncConfig, records: &Arc<RememberedCooldowns>) -> Self {
        let through = PullThrough::new(
            Arc::clone(&self.memory),
            Arc::new(NothingDeleted),
            HeldBackImages::new(Arc::clone(records) as _, None),
            section,
            self.directory.path(),
            &BackgroundTasks::new(),
        );
        Self { through: through.unwrap(), ..self }
    }
}

#[tokio::test]
async fn a_tag_that_moves_back_never_moved_and_an_accepted_image_comes_at_once() {
    let there = There::default();
    let former = there.image("app", Some("v1"), b"former");
    let registry = there.start().await;
    let records = Arc::<RememberedCooldowns>::default();
    let here = Here::with(&waiting(&registry, |_| {}), Arc::clone(&records));
    here.pull(&v1()).await.unwrap();
    here.keeps(&v1(), former).await;

    let new = there.image("app", Some("v1"), b"new");
    let pulled = async || here.pull(&v1()).await.unwrap().info;
    assert_eq!(pulled().await.digest, former);
    let held = here.copying().held_tags(&|_| true).await.unwrap();
    let tag: Tag = "v1".parse().unwrap();
    assert_eq!(
        held.iter().map(|held| (&held.tag, held.digest, held.until_unix_ms)).collect::<Vec<_>>(),
        [(&tag, new, Some(records.now_unix_ms() + 72 * HOUR))]
    );
    there.image("app", Some("v1"), b"former");
    assert_eq!((pulled().await.warning, pulled().await.digest), (None, former));
    assert_eq!(here.copying().held_tags(&|_| true).await.unwrap(), []);
    // The time until it comes back does not count.
    records.pass(200 * 60);
    there.image("app", Some("v1"), b"new");
    assert_eq!(pulled().await.digest, former);

    let accepted = here.copying().accept(&app(), &v1()).await.unwrap().unwrap();
    assert_eq!((accepted.digest, accepted.tags), (new, vec![tag]));
    assert_eq!((pulled().await.digest, pulled().await.warning), (new, None));
    here.keeps(&v1(), new).await;
}

#[tokio::test]
async fn the_configuration_says_what_happens_to_new_tags_and_to_exceptions() {
    let there = There::default();
    let image = there.image("app", Some("v1"), b"an image");
    let signature = there.signature("app", &image);
    let registry = there.start().await;
    for (new_tags, except, is_dry_run, expected) in [
        (CooldownNewTags::Serve, "", false, [true, true]),
        (CooldownNewTags::Wait, "", false, [false, true]),
        (CooldownNewTags::Refuse, "", false, [false, false]),
        (CooldownNewTags::Refuse, "app:v*", false, [true, true]),
        (CooldownNewTags::Refuse, "app:w*", false, [false, false]),
        (CooldownNewTags::Refuse, "", true, [true, true]),
    ] {
        let records = Arc::<RememberedCooldowns>::default();
        let section = waiting(&registry, |content| {
            (content.cooldown_new_tags, content.cooldown_dry_run) = (new_tags, is_dry_run);
            content.cooldown_except = vec![except.to_owned()];
        });
        let here = Here::with(&section, Arc::clone(&records));
        let attached = ManifestReference::Tag(signature.parse().unwrap());
        here.pull(&attached).await.unwrap();
        let first = here.pull(&v1()).await;
        if let Err(RegistryError::ImageTooNew { until_unix_ms, .. }) = &first {
            assert_eq!(until_unix_ms.is_some(), new_tags == CooldownNewTags::Wait);
        }
        for _ in 0..72 {
            records.pass(60);
            here.watch().await;
        }
        let last = here.pull(&v1()).await;
        assert_eq!([first.is_ok(), last.is_ok()], expected, "{new_tags:?} {except} {is_dry_run}");
    }
}

#[tokio::test]
async fn scheduled_copies_wait_too() {
    let there = There::default();
    let former = there.image("app", Some("v1"), b"former");
    let registry = there.start().await;
    let records = Arc::<RememberedCooldowns>::default();
    let mut section = waiting(&registry, |_| {});
    section.registries[0].on_demand = false;
    section.registries[0].poll_interval = Some(Duration::from_secs(3600));
    let here = Here::with(&section, Arc::clone(&records));
    assert_eq!(here.copy().await.0.images, 1);
    let new = there.image("app", Some("v1"), b"new");
    let mut copies = 0;
    loop {
        let (copied, failures) = here.copy().await;
        assert_eq!(failures, [""; 0]);
        if copied.images == 1 {
            break;
        }
        assert_eq!(
            (copied.waiting, here.tagged("app", "v1").await.unwrap().info.digest),
            (1, former)
        );
        records.pass(6 * 60);
        copies += 1;
    }
    assert_eq!((copies, here.tagged("app", "v1").await.unwrap().info.digest), (12, new));
}
